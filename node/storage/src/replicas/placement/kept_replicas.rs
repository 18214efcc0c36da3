//! The count of the finished replicas without a row that sweeps have kept on one backend. A row in `jobs` holds it.
//!
//! An epoch is listed more than once, and a leader may stop between storing the count and recording the sweep. So each
//! epoch has an entry that the next listing replaces, and joins the total only once its last sweep is recorded.
//!
//! No command reads the row, and earlier releases ignore it. It is therefore written at every level that has such rows,
//! so that replicas kept before an upgrade is finalized are counted too.

use prost::Message;
use raft_machine::{Fault, ReadTables, job_rows, queries};
use raft_types::rules::JobRow;
use raft_types::{BackendId, Command, EpochId, Feature};

/// The number of entries that always fit in the row.
const MAX_ENTRIES: usize = 24;

/// A number of replicas or shards, and their size.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct ReplicaCount {
    #[prost(uint64, tag = "1")]
    pub replicas: u64,
    #[prost(uint64, tag = "2")]
    pub bytes: u64,
}

impl ReplicaCount {
    #[must_use]
    pub(crate) fn plus(self, other: Self) -> Self {
        Self {
            replicas: self.replicas.saturating_add(other.replicas),
            bytes: self.bytes.saturating_add(other.bytes),
        }
    }
}

/// The result of the latest listing of an epoch.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct EpochCount {
    #[prost(uint64, tag = "1")]
    pub(crate) epoch: u64,
    #[prost(message, required, tag = "2")]
    pub(crate) count: ReplicaCount,
    /// Whether the listing was that of the last sweep, which releases the epoch's reservation.
    #[prost(bool, tag = "3")]
    pub(crate) is_last: bool,
}

#[derive(Clone, PartialEq, Eq, Message)]
pub struct KeptReplicas {
    /// The row counts only in this incarnation.
    #[prost(uint32, tag = "1")]
    incarnation: u32,
    /// The sum over the epochs without an entry.
    #[prost(message, required, tag = "2")]
    earlier: ReplicaCount,
    #[prost(message, repeated, tag = "3")]
    entries: Vec<EpochCount>,
}

impl KeptReplicas {
    pub fn read(tables: &impl ReadTables, backend: BackendId) -> Result<Self, Fault> {
        match job_rows::read(tables, JobRow::KeptReplicas(backend), Self::decode)? {
            Some(kept) if kept.incarnation == current_incarnation(tables)? => Ok(kept),
            _ => Ok(Self::default()),
        }
    }

    pub fn total(&self) -> ReplicaCount {
        let counts = self.entries.iter().map(|entry| entry.count);
        counts.fold(self.earlier, ReplicaCount::plus)
    }

    /// The sum over all backends that are in use.
    pub fn in_cluster(tables: &impl ReadTables) -> Result<ReplicaCount, Fault> {
        let mut sum = ReplicaCount::default();
        for (backend, row) in queries::backends(tables)? {
            if row.state.takes_replicas() {
                sum = sum.plus(Self::read(tables, backend)?.total());
            }
        }
        Ok(sum)
    }

    /// The bytes to deduct from a backend's quota. Until an epoch's last sweep, its reservation covers its replicas.
    pub(crate) fn charged_bytes(tables: &impl ReadTables, backend: BackendId) -> Result<u64, Fault> {
        let kept = Self::read(tables, backend)?;
        let released = kept.entries.iter().filter(|entry| entry.is_last);
        let charged = released.fold(kept.earlier, |sum, entry| sum.plus(entry.count));
        if charged.bytes == 0 || !queries::has_feature(tables, Feature::KeptReplicas)? {
            return Ok(0);
        }
        Ok(charged.bytes)
    }

    /// The command that stores the result of listing an epoch, unless that changes nothing.
    pub(crate) fn record(
        tables: &impl ReadTables,
        backend: BackendId,
        listed: EpochCount,
    ) -> Result<Option<Command>, Fault> {
        if !awaits_sweep(tables, backend, EpochId(listed.epoch))? {
            return Ok(None);
        }
        let mut kept = Self::read(tables, backend)?;
        let known = kept.entries.iter().find(|entry| entry.epoch == listed.epoch);
        if known.map_or(listed.count.replicas == 0, |known| *known == listed) {
            return Ok(None);
        }
        for entry in std::mem::take(&mut kept.entries) {
            if entry.epoch == listed.epoch {
                continue;
            }
            if awaits_sweep(tables, backend, EpochId(entry.epoch))? {
                kept.entries.push(entry);
            } else if entry.is_last {
                kept.earlier = kept.earlier.plus(entry.count);
            }
        }
        if kept.entries.len() < MAX_ENTRIES {
            kept.entries.extend((listed.count.replicas > 0).then_some(listed));
        } else if listed.is_last {
            // A repeated sweep would count these twice, which only lowers the quota.
            kept.earlier = kept.earlier.plus(listed.count);
        }
        kept.store(tables, backend)
    }

    /// The command that replaces the count with what a sweep of all ended epochs has `left`, unless that is stored.
    pub(crate) fn reset(
        tables: &impl ReadTables,
        backend: BackendId,
        left: ReplicaCount,
    ) -> Result<Option<Command>, Fault> {
        let known = Self::read(tables, backend)?;
        if known.entries.is_empty() && known.earlier == left {
            return Ok(None);
        }
        let kept = Self {
            earlier: left,
            ..Self::default()
        };
        kept.store(tables, backend)
    }

    fn store(mut self, tables: &impl ReadTables, backend: BackendId) -> Result<Option<Command>, Fault> {
        if !queries::has_feature(tables, Feature::JobControl)? {
            return Ok(None);
        }
        self.incarnation = current_incarnation(tables)?;
        job_rows::replace(tables, JobRow::KeptReplicas(backend), self.encode_to_vec()).map(Some)
    }
}

fn current_incarnation(tables: &impl ReadTables) -> Result<u32, Fault> {
    Ok(queries::identity(tables)?.map_or(0, |identity| identity.incarnation.counter.0))
}

fn awaits_sweep(tables: &impl ReadTables, backend: BackendId, epoch: EpochId) -> Result<bool, Fault> {
    let Some(record) = queries::epoch(tables, epoch)? else {
        return Ok(false);
    };
    let targets = queries::sweep_targets(tables, &record)?;
    Ok(targets.iter().any(|(target, _)| *target == backend))
}

#[cfg(test)]
mod tests {
    use raft_machine::MemoryTables;

    use super::*;

    fn row(number: u64, entries: usize) -> KeptReplicas {
        let count = ReplicaCount {
            replicas: number,
            bytes: number,
        };
        let entry = EpochCount {
            epoch: number,
            count,
            is_last: true,
        };
        KeptReplicas {
            incarnation: number as u32,
            earlier: count,
            entries: vec![entry; entries],
        }
    }

    #[test]
    fn stored_bytes_are_pinned() {
        assert_eq!(
            row(3, 1).encode_to_vec(),
            [8, 3, 18, 4, 8, 3, 16, 3, 26, 10, 8, 3, 18, 4, 8, 3, 16, 3, 24, 1]
        );
    }

    #[test]
    fn the_longest_value_fits_in_a_row() {
        assert!(row(u64::MAX, MAX_ENTRIES).encoded_len() <= raft_types::limits::JOB_FIELD);
    }

    #[test]
    fn a_row_of_another_incarnation_counts_nothing() {
        let backend = BackendId(1);
        let tables = MemoryTables::with_job_value(JobRow::KeptReplicas(backend), &[8, 3, 18, 4, 8, 3, 16, 3]);
        let kept = KeptReplicas::read(&tables, backend).unwrap();
        assert_eq!(kept.total(), ReplicaCount::default());
    }
}
