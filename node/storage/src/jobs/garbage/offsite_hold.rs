//! Keeps the old versions on an off-site backend that cannot take the new ones.
//!
//! Deletions are free, so they go on after an upload budget is spent, and an overwritten object would be left with
//! neither version. No row links a version to the one that replaced it, so all garbage there stays. Lack of space is the
//! exception, because only deletions can end it.

use node_backend::Operation;
use node_backend::meter::cost;
use node_planner::Availability;
use raft_machine::{Fault, queries};
use raft_types::BackendId;
use tokio::sync::watch;

use crate::jobs::{JobError, JobId, Shared, goals};
use crate::replicas::{AttachedBackend, BackendView};

pub(super) const HELD_FOR_OFFSITE: &str = "kept until the off-site backend can take the copies that it lacks";

/// The blobs that lack their off-site copy.
#[derive(Clone, Copy, Default)]
struct Backlog {
    blobs: u64,
    /// An upper bound, because it counts all their replicas.
    bytes: u64,
}

impl Shared {
    /// Whether the backend is the off-site one, lacks copies, and cannot take them for another reason than space.
    pub(super) async fn is_offsite_blocked(
        &self,
        attached: &AttachedBackend,
        stopped: &watch::Receiver<bool>,
    ) -> Result<bool, JobError> {
        let name = attached.backend.name();
        if !self.backends.policy().is_offsite(name) {
            return Ok(false);
        }
        let survey = self.backends.survey(&self.metadata.local())?;
        let Some(own) = survey
            .into_iter()
            .find(|view| view.id == attached.id && view.counters.garbage > 0)
        else {
            return Ok(false);
        };
        let is_closed = self.is_closed_to_copies(&own)?;
        let account = self.backends.usage().account(name);
        if !is_closed && account.settings().budgets.is_empty() {
            return Ok(false);
        }
        let Some(backlog) = self.offsite_backlog(own.id, stopped).await? else {
            return Ok(true);
        };
        if backlog.blobs == 0 {
            return Ok(false);
        }

        // The budget is the obstacle if it runs out before both the backlog and the free space do.
        let mean = backlog.bytes.div_ceil(backlog.blobs).max(1);
        let free = if own.condition.refuses_writes {
            0
        } else {
            own.room().unwrap_or(u64::MAX)
        };
        let bytes = backlog.bytes.min(free.saturating_add(mean));
        let mut needed = cost(Operation::Put, bytes);
        needed.put = bytes.div_ceil(mean);
        Ok(is_closed || account.is_spent_for(needed))
    }

    /// Whether the backend gets no copy of any size. A provider that refuses writes counts as full, because a storage cap
    /// looks like a missing permission.
    fn is_closed_to_copies(&self, own: &BackendView) -> Result<bool, Fault> {
        let is_full = own.condition.refuses_writes || own.is_under_pressure;
        let fails_writes = match own.condition.writes {
            Availability::Up => false,
            Availability::Doubted => !own.condition.is_slow,
            Availability::Down => true,
        };
        Ok(own.row.cordoned
            || (fails_writes && !is_full)
            || !self.backends.affords_copy(own.id, 1)
            || queries::job(&self.metadata.local(), JobId::Replicate.name())?.paused)
    }

    /// `None` if the node stops while it counts.
    async fn offsite_backlog(
        &self,
        offsite: BackendId,
        stopped: &watch::Receiver<bool>,
    ) -> Result<Option<Backlog>, JobError> {
        let goals = goals(&self.backends, &self.metadata.local(), &self.backends.policy())?;
        let handle = self.metadata.handle().clone();
        let stopped = stopped.clone();
        let count = move || -> Result<Option<Backlog>, Fault> {
            let Some((census, _)) = handle.census(|| !*stopped.borrow())? else {
                return Ok(None);
            };
            let mut backlog = Backlog::default();
            for (placement, totals) in &census.placements {
                let goal = goals.of_classes(placement.bucket, placement.classes, 0);
                if goal.policy.offsite().is_some() && !placement.layout.has_replica_on(offsite) {
                    backlog.blobs += totals.blobs;
                    backlog.bytes += totals.stored_bytes;
                }
            }
            Ok(Some(backlog))
        };
        Ok(raft_time::spawn_blocking(count).await??)
    }
}
