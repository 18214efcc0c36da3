//! Breaks the deadlock between a backup that waits for space and garbage that waits for the backup.
//!
//! While every backup target serves reads but refuses writes, their oldest garbage goes in small batches, and the backup
//! is retried after each. The total is bounded, because a 403 need not mean that the provider is full.

use prost::Message;
use raft_machine::{Fault, ReadTables, job_rows, queries};
use raft_types::BackendId;
use raft_types::keys::GarbageKey;
use raft_types::records::{DeathCause, GarbageRecord};
use raft_types::rules::JobRow;

use crate::jobs::{JobError, Pass, Shared};
use crate::replicas::Capacity;

/// Each later batch is as large as all earlier ones together.
const FIRST_BATCH_BYTES: u64 = 1 << 20;
/// A backup that succeeds this soon after a deletion shows that the backend was full.
const PROMPT_MS: u64 = 5_000;

/// The garbage that was deleted early since the automatic backup last advanced.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct BackupOutage {
    #[prost(uint32, tag = "1")]
    incarnation: u32,
    /// The first log index that is not backed up.
    #[prost(uint64, tag = "2")]
    next: u64,
    /// Charged before each deletion, so failed ones count too.
    #[prost(uint64, tag = "3")]
    pub bytes: u64,
    /// Whether the newest backup may refer to some of it.
    #[prost(bool, tag = "4")]
    pub is_backup_incomplete: bool,
    #[prost(uint64, tag = "5")]
    charged_ms: u64,
}

impl BackupOutage {
    /// The most bytes that one outage deletes early, on all backends together.
    pub const LIMIT: u64 = 256 << 20;

    /// The outage of the backup that ends before the log index `next`.
    pub fn read(tables: &impl ReadTables, next: u64) -> Result<Self, Fault> {
        let incarnation = queries::identity(tables)?.map_or(0, |identity| identity.incarnation.counter.0);
        let last = Self::last(tables)?;
        if last.incarnation == incarnation && last.next == next {
            return Ok(last);
        }
        Ok(Self {
            incarnation,
            next,
            ..Self::default()
        })
    }

    fn last(tables: &impl ReadTables) -> Result<Self, Fault> {
        Ok(job_rows::read(tables, JobRow::BackupOutage, Self::decode)?.unwrap_or_default())
    }

    /// Charges the next batch, out of the log index and size of each garbage row. Returns which rows are in it.
    fn charge(&mut self, rows: &[(u64, u64)]) -> Vec<bool> {
        let goal = self.bytes + self.bytes.max(FIRST_BATCH_BYTES);
        let mut has_backed_up = false;
        let mut chosen = Vec::new();
        for &(died, size) in rows {
            let is_backed_up = died < self.next;
            let fits = self.bytes < goal && self.bytes.saturating_add(size) <= Self::LIMIT;
            // The rows that are backed up come first, and may free enough.
            let is_chosen = fits && (is_backed_up || !has_backed_up);
            if is_chosen {
                self.bytes += size;
                self.is_backup_incomplete |= !is_backed_up;
                has_backed_up |= is_backed_up;
            }
            chosen.push(is_chosen);
        }
        chosen
    }
}

impl Shared {
    /// The backup targets, if all of them refuse writes.
    pub(crate) fn refusing_backups(&self) -> Vec<BackendId> {
        self.backups
            .as_ref()
            .map(|backups| backups.refusing_targets())
            .unwrap_or_default()
    }

    /// Leaves in `batch` the garbage that goes before the backup is retried. `is_urgent` means that the backend is known
    /// to need its space, so that the limit applies only to rows that are not backed up.
    pub(crate) async fn ration_garbage(
        &self,
        batch: &mut Vec<(GarbageKey, GarbageRecord)>,
        next: u64,
        is_urgent: bool,
        pass: &Pass,
    ) -> Result<(), JobError> {
        let is_exempt = |(key, row): &(GarbageKey, GarbageRecord)| match row.cause {
            DeathCause::GivenUp | DeathCause::Rejected | DeathCause::Cancelled => true,
            DeathCause::Removed => key.died < next,
            DeathCause::Unreferenced => key.died < next && is_urgent,
        };
        let due = batch.len();
        // A removed replica may be the only one that the backup knows of a live object.
        batch.retain(|garbage| is_exempt(garbage) || garbage.1.cause == DeathCause::Unreferenced);
        // The pass resumes after the batch, so the batch must not skip rows that may go later.
        let leading = batch.iter().take_while(|garbage| is_exempt(garbage)).count();
        if leading > 0 {
            batch.truncate(leading);
            return Ok(());
        }
        let exempt: Vec<_> = batch.extract_if(.., |garbage| is_exempt(&*garbage)).collect();
        let rows: Vec<_> = batch.iter().map(|(key, row)| (key.died, row.stored)).collect();
        let view = self.metadata.local();
        let mut outage = BackupOutage::read(&view, next)?;
        let mut chosen = outage.charge(&rows).into_iter();
        batch.retain(|_| chosen.next() == Some(true));
        if batch.is_empty() {
            let reason = format!(
                "waiting for the next automatic backup; only {} MiB of deleted objects may go before it",
                BackupOutage::LIMIT >> 20
            );
            pass.hold(reason, (due - exempt.len()) as u64);
            *batch = exempt;
            return Ok(());
        }
        outage.charged_ms = self.metadata.agreed_now().0;
        let command = job_rows::replace(&view, JobRow::BackupOutage, outage.encode_to_vec())?;
        if !self.compare_and_set(command).await? {
            // Another backend's batch goes first.
            batch.clear();
        }
        Ok(())
    }

    /// If a deletion has ended the outage, the backend is full, whatever its quota says. Its other garbage then goes too.
    pub(crate) fn end_backup_outage(&self, backend: BackendId, next: u64) -> Result<(), Fault> {
        let outage = BackupOutage::last(&self.metadata.local())?;
        let now = self.metadata.agreed_now();
        if outage.next < next && now.0.abs_diff(outage.charged_ms) < PROMPT_MS {
            self.backends.capacity.rcu(|capacity| {
                let mut capacity = Capacity::clone(capacity);
                capacity.put_under_pressure(backend);
                capacity
            });
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn batches_double_up_to_the_limit() {
        let mut outage = BackupOutage::default();
        for expected in [1, 1, 2, 4, 8, 16, 32, 64, 128, 0] {
            let chosen = outage.charge(&[(5, MIB); 300]);
            assert_eq!(chosen.iter().filter(|is_chosen| **is_chosen).count(), expected);
        }
    }

    #[test]
    fn backed_up_rows_go_first_and_oversized_ones_stay() {
        let mut outage = BackupOutage {
            next: 5,
            ..BackupOutage::default()
        };
        assert_eq!(
            outage.charge(&[(3, 257 * MIB), (4, 1), (5, 1)]),
            [false, true, false]
        );
        assert!(!outage.is_backup_incomplete);
        assert_eq!(outage.charge(&[(3, 257 * MIB), (5, 1)]), [false, true]);
        assert!(outage.is_backup_incomplete);
    }

    #[test]
    fn stored_bytes_are_pinned() {
        let value = BackupOutage {
            incarnation: 1,
            next: 2,
            bytes: 3,
            is_backup_incomplete: true,
            charged_ms: 5,
        };
        assert_eq!(value.encode_to_vec(), [8, 1, 16, 2, 24, 3, 32, 1, 40, 5]);
    }

    #[test]
    fn a_damaged_row_does_not_renew_the_limit() {
        let tables = raft_machine::MemoryTables::with_job_value(JobRow::BackupOutage, &[0xff]);
        assert!(BackupOutage::read(&tables, 1).is_err());
    }
}
