//! The backends at which nothing is deleted yet, because this cluster may be a copy of one that still runs.
//!
//! A copy of an idle cluster finds nothing wrong at its start: it looks like a move. It writes its own marker, and only
//! the original can then tell the two apart. So deletions wait until the original has had time to read that marker and
//! to block it. [`MarkerGuard`](super::MarkerGuard) enforces the wait. Jobs ask first, so that they show it as held work.

use prost::Message;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::BackendId;
use raft_types::records::BackendRecord;
use raft_types::rules::JobRow;

use super::object::Stamp;
use super::{MarkerError, rows};
use crate::metadata::Metadata;
use crate::replicas::{Backends, StoragePolicy};

/// The reason that jobs give for the work that waits.
pub(crate) const HELD_AFTER_START: &str = "deletions wait after a cold start; see `holdfast admin jobs held`";

/// The backends at which deletions wait.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct DeletionWait {
    /// In ascending order.
    #[prost(uint32, repeated, tag = "1")]
    backends: Vec<u32>,
}

impl DeletionWait {
    pub fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        rows::read(tables, JobRow::DeletionWait, rows::current_incarnation(tables)?)
    }

    /// The backends that an original would share with this cluster: the providers and shared directories at which this
    /// incarnation has had a marker. A cluster that was just founded or recovered has none.
    pub fn after_start(tables: &impl ReadTables, policy: &StoragePolicy) -> Result<Self, Fault> {
        let mut backends = Vec::new();
        for (id, row) in queries::backends(tables)? {
            if policy.outlives_machines(&row.name)
                && Self::applies_to(&row)
                && Stamp::committed(tables, id)?.counter > 0
            {
                backends.push(id.0);
            }
        }
        Ok(Self { backends })
    }

    /// Whether the leader still writes the backend's marker, without which no wait could end.
    pub fn applies_to(row: &BackendRecord) -> bool {
        row.state.takes_replicas() && !row.is_past_return() && !row.is_abandoned()
    }

    /// Adds these backends to the stored wait.
    pub async fn begin(&self, metadata: &Metadata) -> Result<(), MarkerError> {
        let add = |stored: &mut Self| {
            stored.backends.extend(&self.backends);
            stored.backends.sort_unstable();
            stored.backends.dedup();
        };
        rows::update(metadata, JobRow::DeletionWait, add).await.map(drop)
    }

    /// Ends the stored wait at each backend for which `is_over` holds.
    pub async fn end(metadata: &Metadata, is_over: impl Fn(BackendId) -> bool) -> Result<(), MarkerError> {
        let remove = |stored: &mut Self| stored.retain(|backend| !is_over(backend));
        rows::update(metadata, JobRow::DeletionWait, remove)
            .await
            .map(drop)
    }

    pub fn retain(&mut self, keeps: impl Fn(BackendId) -> bool) {
        self.backends.retain(|id| keeps(BackendId(*id)));
    }

    pub fn is_empty(&self) -> bool {
        self.backends.is_empty()
    }

    pub fn contains(&self, backend: BackendId) -> bool {
        self.backends.contains(&backend.0)
    }

    pub fn backends(&self) -> impl Iterator<Item = BackendId> {
        self.backends.iter().copied().map(BackendId)
    }
}

impl Backends {
    /// Like [`DeletionWait::read`], but costs no lookup in a cluster that has only disks.
    pub fn deletion_wait(&self, tables: &impl ReadTables) -> Result<DeletionWait, Fault> {
        let policy = self.policy();
        if policy.backends.iter().any(|listed| listed.outlives_machines) {
            DeletionWait::read(tables)
        } else {
            Ok(DeletionWait::default())
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_types::IncarnationCounter;

    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let kind = JobRow::DeletionWait;
        let tables = raft_machine::MemoryTables::with_job_value(kind, &[8, 3, 18, 4, 10, 2, 1, 5]);
        let wait: DeletionWait = rows::read(&tables, kind, IncarnationCounter(3)).unwrap();
        assert_eq!(wait.backends, [1, 5]);
    }

    #[test]
    fn a_damaged_row_does_not_end_the_wait() {
        let tables = raft_machine::MemoryTables::with_job_value(JobRow::DeletionWait, &[0xff]);
        assert!(DeletionWait::read(&tables).is_err());
    }
}
