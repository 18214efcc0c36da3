//! What a backend could hold once its garbage is deleted. A write decides from it whether to wait, and the leader how
//! much history to evict.

use raft::View;
use raft_machine::{Fault, RecoveryHold, queries};
use raft_types::BackendId;
use raft_types::limits::CONFIRM_ROWS;
use raft_types::records::DeathCause;

use super::demand::max_headroom;
use super::view::BackendView;
use crate::replicas::markers::Conflict;

/// The jobs that free space, by the names of their rows.
const COLLECT_JOB: &str = "collect";
pub(super) const HISTORY_JOB: &str = "history";

/// More than a few crashed nodes leave reserved.
const MAX_STRANDED: u64 = 1 << 30;

#[derive(Clone, Copy, Debug)]
pub(crate) struct Space {
    pub(crate) backend: BackendId,
    pub(crate) capacity: u64,
    pub(crate) used: u64,
    /// The garbage that may be deleted.
    pub(crate) garbage: u64,
}

impl Space {
    pub(crate) fn of(backend: &BackendView, tables: &View) -> Result<Self, Fault> {
        let capacity = backend.capacity().unwrap_or(u64::MAX);
        Ok(Self {
            backend: backend.id,
            capacity: capacity.saturating_sub(stranded(backend, tables, u64::MAX)?),
            used: backend.used(),
            garbage: collectable(backend, tables)?,
        })
    }

    pub(crate) fn free(&self) -> u64 {
        self.capacity.saturating_sub(self.used)
    }

    /// Whether garbage can be collected that is not just the record of failed puts. Samples the oldest rows.
    pub(crate) fn has_written_garbage(&self, tables: &View) -> Result<bool, Fault> {
        if self.garbage == 0 {
            return Ok(false);
        }
        let page = queries::garbage(tables, self.backend, u64::MAX, None, CONFIRM_ROWS)?;
        Ok(page
            .iter()
            .any(|(_, row)| !matches!(row.cause, DeathCause::GivenUp | DeathCause::Cancelled)))
    }

    /// The history that must go so that `bytes` fit.
    pub(crate) fn shortfall(&self, bytes: u64) -> u64 {
        let kept = self.used.saturating_sub(self.garbage);
        kept.saturating_add(bytes).saturating_sub(self.capacity)
    }
}

/// Whether evicted history would be deleted from the backends.
pub(super) fn collects(tables: &View) -> Result<bool, Fault> {
    Ok(!queries::job(tables, COLLECT_JOB)?.paused && Conflict::read(tables)?.is_none())
}

/// The quota that crashed or unresponsive nodes have reserved. Reads no row if it cannot matter to a write of `bytes`.
pub(super) fn stranded(backend: &BackendView, tables: &View, bytes: u64) -> Result<u64, Fault> {
    let margin = MAX_STRANDED + backend.quota.map_or(0, max_headroom);
    if !backend.is_near_quota(bytes.saturating_add(margin)) {
        return Ok(0);
    }
    let occupancy = tables.occupancy(backend.id)?;
    let mut stranded = occupancy.reserved;
    for (_, row) in &occupancy.held {
        let unanswered = if row.recalled.is_some() { row.idle() } else { 0 };
        stranded = stranded.saturating_sub(row.reserved().saturating_sub(unanswered));
    }
    Ok(stranded)
}

fn collectable(backend: &BackendView, tables: &View) -> Result<u64, Fault> {
    if backend.reclaimable() == 0 || !collects(tables)? {
        return Ok(0);
    }
    let held_until = RecoveryHold::on(tables, COLLECT_JOB)?.map(|hold| hold.index);
    let mut bytes = backend.reclaimable();
    let mut after = None;
    loop {
        let mut page = queries::garbage(tables, backend.id, u64::MAX, after.as_ref(), CONFIRM_ROWS)?;
        for (key, row) in &page {
            // A put that failed counts against a quota, but has left nothing on a disk.
            let is_unwritten =
                backend.quota.is_none() && matches!(row.cause, DeathCause::GivenUp | DeathCause::Cancelled);
            if is_unwritten || Some(key.died) <= held_until {
                bytes = bytes.saturating_sub(row.stored);
            }
        }
        match page.pop() {
            Some((key, _)) if Some(key.died) <= held_until => after = Some(key),
            _ => return Ok(bytes),
        }
    }
}
