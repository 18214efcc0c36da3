//! The progress of the automatic backups, which lets a new leader go on without a gap.

use node_server::lifecycle::AssembleError as Error;
use node_storage::metadata::Metadata;
use prost::Message;
use raft_machine::{Fault, ReadTables, job_rows, queries};
use raft_types::BackendId;
use raft_types::rules::JobRow;

use super::archive::{Kind, Name};

/// The name of the backup job, whose row holds the [`Position`].
pub const JOB: &str = JobRow::BACKUP_JOB;

/// More would not fit the row.
const LOST_SNAPSHOTS: usize = 32;

/// The state of the backups stored on the backends.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Position {
    /// The cluster incarnation that the backups belong to.
    #[prost(uint32, tag = "1")]
    pub incarnation: u32,
    /// The index after the last entry that is backed up; 0 before the first snapshot.
    #[prost(uint64, tag = "2")]
    pub next: u64,
    /// When the last file was written, in milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    pub written_ms: u64,
    /// When the newest snapshot was written, in milliseconds since 1970.
    #[prost(uint64, tag = "4")]
    pub snapshot_ms: u64,
    /// The size of that snapshot.
    #[prost(uint64, tag = "5")]
    pub snapshot_bytes: u64,
    /// Size of the log since the snapshot, in bytes.
    #[prost(uint64, tag = "6")]
    pub(crate) log_bytes: u64,
    /// The backends that hold the snapshot or that log.
    #[prost(uint32, repeated, tag = "7")]
    pub holders: Vec<u32>,
    /// Whether one of those files has fewer copies than it should.
    #[prost(bool, tag = "8")]
    pub is_short: bool,
    /// Snapshots in a row that were taken to get more copies.
    #[prost(uint32, tag = "9")]
    pub retries: u32,
    /// The time of the oldest snapshot from which the log is complete; 0 if there is none.
    #[prost(uint64, tag = "10")]
    pub since_ms: u64,
    /// The backends that were active and reachable when the files were last listed; empty after a snapshot.
    #[prost(uint32, repeated, tag = "11")]
    pub(crate) surveyed: Vec<u32>,
    /// The time from which the request budgets allow the next log file.
    #[prost(uint64, tag = "12")]
    pub affordable_ms: u64,
    /// How many requests of `holdfast admin jobs run backup` have been served.
    #[prost(uint64, tag = "13")]
    pub runs: u64,
    /// When the files were last listed.
    #[prost(uint64, tag = "14")]
    pub(crate) surveyed_ms: u64,
    /// When every copy was last read back.
    #[prost(uint64, tag = "15")]
    pub(crate) scrubbed_ms: u64,
    /// The log up to this index does not count, because one of its files has no intact copy.
    #[prost(uint64, tag = "16")]
    pub(crate) log_lost_until: u64,
    /// The indexes of the snapshots that have no intact copy, in ascending order.
    #[prost(uint64, repeated, tag = "17")]
    pub(crate) lost_snapshots: Vec<u64>,
    /// Whether there are snapshots from before `since_ms`, which damaged or missing files cut off.
    #[prost(bool, tag = "18")]
    pub has_gap: bool,
    /// The log index of the last rewind of cluster time that the snapshot includes. A later one needs a new snapshot,
    /// because a replay up to a time stops at the first entry from the future.
    #[prost(uint64, tag = "40")]
    pub(crate) rewind_index: u64,
    /// The value of `since_ms` after it last rose because older backups made room.
    #[prost(uint64, tag = "19")]
    pub pruned_until_ms: u64,
    /// The index after the last entry in an interim file.
    #[prost(uint64, tag = "20")]
    pub(crate) interim_next: u64,
    /// When that file was written.
    #[prost(uint64, tag = "21")]
    pub(crate) interim_ms: u64,
    /// How many files of the newest backup the last full scrub could not read. It is stored with `scrubbed_ms`, because
    /// that keeps a new leader from repeating the scrub.
    #[prost(uint64, tag = "22")]
    pub(crate) unread_files: u64,
    /// The fewest copies at providers of any file of the newest backup. `None` if an earlier release wrote its snapshot.
    #[prost(uint32, optional, tag = "23")]
    pub(crate) provider_copies: Option<u32>,
    /// The first log index that too few providers have, if objects are stored only at providers.
    #[prost(uint64, optional, tag = "24")]
    pub(crate) providers_behind_from: Option<u64>,
}

impl Position {
    /// The default until this incarnation has a snapshot.
    pub fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        let stored = job_rows::read(tables, JobRow::BackupPosition, Self::decode)?;
        let incarnation = queries::identity(tables)?.map(|identity| identity.incarnation.counter.0);
        Ok(stored
            .filter(|stored| Some(stored.incarnation) == incarnation)
            .unwrap_or_default())
    }

    /// When the last file was written, including interim files.
    pub fn newest_ms(&self) -> u64 {
        if self.interim_next > self.next {
            self.interim_ms
        } else {
            self.written_ms
        }
    }

    /// Whether the backend may hold files that no other has.
    pub fn needs(&self, BackendId(id): BackendId) -> bool {
        self.since_ms == 0
            || self.surveyed.is_empty()
            || self.surveyed.contains(&id)
            || self.holders.contains(&id)
    }

    /// Records that a file of this incarnation has no intact copy.
    pub(super) fn record_loss(&mut self, name: &Name) {
        if name.kind == Kind::Log {
            self.log_lost_until = self.log_lost_until.max(name.end);
        } else if let Err(place) = self.lost_snapshots.binary_search(&name.index) {
            self.lost_snapshots.insert(place, name.index);
        }
        if self.lost_snapshots.len() > LOST_SNAPSHOTS {
            self.log_lost_until = self.log_lost_until.max(self.lost_snapshots.remove(0) + 1);
        }
    }

    pub(super) fn is_lost(&self, name: &Name) -> bool {
        name.incarnation == self.incarnation
            && match name.kind {
                Kind::Log | Kind::Interim => name.end <= self.log_lost_until,
                _ => name.index < self.log_lost_until || self.lost_snapshots.contains(&name.index),
            }
    }

    /// If another leader has saved its position meanwhile, the next step resumes from there.
    pub async fn save(&self, metadata: &Metadata) -> Result<(), Error> {
        let command = job_rows::replace(&metadata.local(), JobRow::BackupPosition, self.encode_to_vec())?;
        metadata.execute(command).await?;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let value = Position {
            incarnation: 1,
            next: 2,
            written_ms: 3,
            snapshot_ms: 4,
            snapshot_bytes: 5,
            log_bytes: 6,
            holders: vec![7],
            is_short: true,
            retries: 9,
            since_ms: 10,
            surveyed: vec![11],
            affordable_ms: 12,
            runs: 13,
            surveyed_ms: 14,
            scrubbed_ms: 15,
            log_lost_until: 16,
            lost_snapshots: vec![17],
            has_gap: true,
            pruned_until_ms: 19,
            interim_next: 20,
            interim_ms: 21,
            unread_files: 22,
            provider_copies: Some(23),
            providers_behind_from: Some(24),
            rewind_index: 40,
        };
        assert_eq!(
            value.encode_to_vec(),
            [
                8, 1, 16, 2, 24, 3, 32, 4, 40, 5, 48, 6, 58, 1, 7, 64, 1, 72, 9, 80, 10, 90, 1, 11, 96, 12,
                104, 13, 112, 14, 120, 15, 128, 1, 16, 138, 1, 1, 17, 144, 1, 1, 152, 1, 19, 160, 1, 20, 168,
                1, 21, 176, 1, 22, 184, 1, 23, 192, 1, 24, 192, 2, 40
            ]
        );
    }

    #[test]
    fn a_damaged_row_does_not_forget_lost_snapshots() {
        let tables = raft_machine::MemoryTables::with_job_value(JobRow::BackupPosition, &[0xff]);
        assert!(Position::read(&tables).is_err());
    }
}
