//! What jobs may do under a [`RecoveryHold`].
//!
//! Work that the recovered state asks for waits. Work that a client or an operator has caused since then goes on.

use raft_machine::{Fault, ReadTables, RecoveryHold, queries};
use raft_types::keys::GarbageKey;
use raft_types::records::{BackendRecord, BackendState, TransferRecord};
use raft_types::{Attempt, BackendId, BlobId, EpochId, IncarnationCounter};

use crate::jobs::{JobId, Shared};
use crate::replicas::markers::Conflict;

pub const HELD_AFTER_RECOVERY: &str = "held since a recovery; see `holdfast admin jobs held`";

/// What a job does between a recovery and the operator's consent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AfterRecovery {
    /// Nothing. The runner enforces this.
    Held,
    /// Only work that dates from after the recovery, or that adds redundancy. The job checks each item.
    Limited,
    /// Everything, because it deletes no data, overwrites nothing elsewhere and lowers no redundancy.
    Harmless,
}

/// Whether no operator has begun a new run of the transfer since the recovery.
pub fn holds_transfer(hold: &RecoveryHold, row: &TransferRecord) -> bool {
    row.progress.saved <= hold.time
}

/// Whether the backend must keep its data: no operator has started or resumed its drain since the recovery. An abandoned
/// backend has nothing left to lose.
pub fn holds_drain(hold: &RecoveryHold, row: &BackendRecord) -> bool {
    let is_requested = row.state == BackendState::Draining
        && (row.state_index > hold.index || !hold.holds(JobId::Drain.name()));
    !is_requested && !row.is_abandoned()
}

/// Whether the quarantine of an incarnation ended before the recovery. A later rebuild may have adopted its leftovers.
pub fn holds_sweep(
    hold: &RecoveryHold,
    tables: &impl ReadTables,
    incarnation: IncarnationCounter,
) -> Result<bool, Fault> {
    let ended = queries::incarnation(tables, incarnation)?.and_then(|row| row.quarantine_ended);
    Ok(ended.is_some_and(|ended| ended <= hold.time))
}

impl Shared {
    /// Whether a job must do nothing at all. During a [`Conflict`], new work can destroy the other history's data too.
    pub(crate) fn is_held(&self, job: &str, rule: AfterRecovery) -> Result<bool, Fault> {
        Ok(match rule {
            AfterRecovery::Harmless => false,
            _ if Conflict::read(&self.metadata.local())?.is_some() => true,
            AfterRecovery::Limited => false,
            AfterRecovery::Held => self.recovery_hold(job)?.is_some(),
        })
    }

    pub(crate) fn recovery_hold(&self, job: &str) -> Result<Option<RecoveryHold>, Fault> {
        RecoveryHold::on(&self.metadata.local(), job)
    }

    /// A key after all garbage of a backend that is held, if any is.
    pub(crate) fn end_of_held_garbage(&self, backend: BackendId) -> Result<Option<GarbageKey>, Fault> {
        let Some(hold) = self.recovery_hold(JobId::Collect.name())? else {
            return Ok(None);
        };
        let view = self.metadata.local();
        let is_held = queries::backend(&view, backend)?.is_some_and(|row| holds_drain(&hold, &row))
            && !queries::garbage(&view, backend, hold.index, None, 1)?.is_empty();
        Ok(is_held.then_some(GarbageKey {
            backend,
            died: hold.index,
            blob: BlobId([u8::MAX; 16]),
            epoch: EpochId(u64::MAX),
            attempt: Attempt(u32::MAX),
        }))
    }
}
