//! The size of the automatic backups on each backend. The leader lists them, and a row in `jobs` tells the other nodes.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use prost::Message;
use raft_machine::{Fault, ReadTables, job_rows, queries};
use raft_types::limits::JOB_FIELD;
use raft_types::rules::JobRow;
use raft_types::{BackendId, Command};

/// The longest encoding of one backend's entry.
const ENTRY_BYTES: usize = 19;

/// At most one part in this many of a quota is kept free for the growth of the backups.
const GROWTH_SHARE: u64 = 20;

#[derive(Clone, PartialEq, Eq, Message)]
pub struct BackupSizes {
    #[prost(btree_map = "uint32, uint64", tag = "1")]
    by_backend: BTreeMap<u32, u64>,
}

impl BackupSizes {
    pub fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        Ok(job_rows::read(tables, JobRow::BackupSizes, Self::decode)?.unwrap_or_default())
    }

    pub fn on(&self, backend: BackendId) -> u64 {
        self.by_backend.get(&backend.0).copied().unwrap_or(0)
    }

    /// The part of a backend's quota that replicas may take. The backups keep their size, and room to double.
    pub(crate) fn quota_for_replicas(&self, backend: BackendId, quota: u64) -> u64 {
        let size = self.on(backend);
        quota
            .saturating_sub(size)
            .saturating_sub(size.min(quota / GROWTH_SHARE))
    }

    /// The command that records these sizes, unless they are known. Other backends keep theirs. If the row cannot hold
    /// all sizes, the smallest are left out.
    pub fn update(
        tables: &impl ReadTables,
        listed: &BTreeMap<BackendId, u64>,
    ) -> Result<Option<Command>, Fault> {
        let known = Self::read(tables)?;
        let mut sizes = Vec::new();
        for (id, row) in queries::backends(tables)? {
            let size = listed.get(&id).copied().unwrap_or_else(|| known.on(id));
            if size > 0 && row.state.takes_replicas() {
                sizes.push((id.0, size));
            }
        }
        sizes.sort_by_key(|(_, size)| Reverse(*size));
        let updated = Self {
            by_backend: sizes.into_iter().take(JOB_FIELD / ENTRY_BYTES).collect(),
        };
        if updated == known {
            return Ok(None);
        }
        job_rows::replace(tables, JobRow::BackupSizes, updated.encode_to_vec()).map(Some)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let value = BackupSizes {
            by_backend: BTreeMap::from([(2, 3)]),
        };
        assert_eq!(value.encode_to_vec(), [10, 4, 8, 2, 16, 3]);
    }

    #[test]
    fn a_damaged_row_has_no_sizes() {
        let tables = raft_machine::MemoryTables::with_job_value(JobRow::BackupSizes, &[0xff]);
        assert_eq!(BackupSizes::read(&tables).unwrap(), BackupSizes::default());
    }
}
