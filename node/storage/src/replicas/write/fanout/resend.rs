//! Second attempts for a replica whose provider has not failed: its put is late, or met the close of an idle
//! connection.
//!
//! # States of a small put to a provider
//! 1. Watched: its lane has a `hedge_delay`.
//! 2. Late: a hedge races it, at a spare provider or else at the same one. A hedge is never hedged. If there is no
//!    budget or quota for one, the delay doubles.
//! 3. Decided: the put that loses leaves the lanes. Its task keeps the ticket until the response, and the attempt is
//!    then garbage.
//!
//! # Invariant
//! A backend is in `holders` once, however many of its attempts run, and at most one of them is counted or committed.
//! The first that is verified abandons the other. One that fails leaves the backend to the other.

use std::sync::Arc;

use node_backend::Operation;
use node_backend::meter::cost;
use node_common::names;
use raft_types::BackendId;
use tokio::time::Instant;

use super::{FanOut, PutLane};
use crate::replicas::attached::AttachedBackend;
use crate::replicas::write::destination::UnsentAttempt;

impl FanOut<'_> {
    /// Watches the running puts that may be hedged.
    pub(super) fn watch_small_puts(&mut self) {
        for lane in &mut self.lanes {
            if lane.put.clock.is_some() && self.route.backends().allows_extra(lane.put.backend.id) {
                lane.hedge_delay = lane.put.backend.put_hedging.delay();
            }
        }
    }

    /// When the next watched put is late.
    pub(super) fn next_hedge_at(&self) -> Option<Instant> {
        self.lanes.iter().filter_map(PutLane::late_at).min()
    }

    /// Hedges a late put, if there is one and the quorum needs it.
    pub(super) async fn hedge_late_put(&mut self) {
        let is_late = |lane: &PutLane| lane.late_at().is_some_and(|at| at <= Instant::now());
        let Some(index) = self.lanes.iter().position(is_late) else {
            return;
        };
        let delay = self.lanes[index].hedge_delay.take();
        let late = Arc::clone(&self.lanes[index].put.backend);

        // A put in this node's queue is not the provider's delay, and its hedge would lengthen the queue.
        let is_covered = |id| self.is_verified(id) || self.has_hedge_on(id);
        if self.lanes[index].put.has_queued() || self.route.is_quorum(&self.holders, is_covered) {
            return;
        }
        let Some(hedge) = self.begin_hedge(&late).await else {
            self.lanes[index].hedge_delay = delay.map(|delay| delay * 2);
            return;
        };

        metrics::counter!(names::WRITE_HEDGES, "backend" => late.backend.name().to_string()).increment(1);
        if hedge.backend.id != late.id {
            self.holders.push(hedge.backend.id);
        }
        self.unstarted.0.push(hedge);
        self.start_puts();
        if let Some(lane) = self.lanes.last_mut() {
            lane.is_hedge = true;
        }
    }

    /// Begins the hedge of a put to `late`, and pays for it. Uses only quota that this node has reserved already,
    /// because reserving more could outlast the late put, or take it from another node's write.
    async fn begin_hedge(&mut self, late: &Arc<AttachedBackend>) -> Option<UnsentAttempt> {
        let backends = self.route.backends();
        let spare = self.route.spare_for_late(&self.holders, late.id);
        let mut targets = spare.into_iter().chain([Arc::clone(late)]);
        let (target, mut claim) = targets.find_map(|target| {
            let claim = self.epochs.claim_held(target.id, self.stored)?;
            backends.allows_extra(target.id).then_some((target, claim))
        })?;
        let put_and_delete = cost(Operation::Put, self.stored) + cost(Operation::Delete, 0);
        if !late.put_hedging.withdraw() || !backends.admit_extra(target.id, put_and_delete) {
            return None;
        }
        let begun = self.epochs.begin_within(&mut claim, self.blob, self.stored).await;
        let (ticket, physical) = begun.ok()?;
        UnsentAttempt::of(target, ticket, &physical, self.stored).ok()
    }

    fn has_hedge_on(&self, backend: BackendId) -> bool {
        self.lanes
            .iter()
            .any(|lane| lane.is_hedge && lane.put.backend.id == backend)
    }

    pub(super) fn has_lane_on(&self, backend: BackendId) -> bool {
        self.lanes.iter().any(|lane| lane.put.backend.id == backend)
    }

    /// Abandons each put that has an earlier one to the same backend.
    pub(super) fn keep_one_lane_per_backend(&mut self) {
        let mut seen = Vec::new();
        self.lanes.retain(|lane| {
            let is_first = !seen.contains(&lane.put.backend.id);
            seen.push(lane.put.backend.id);
            is_first
        });
    }

    /// Starts a new attempt on `backend` if its put, the last that has failed, met the close of an idle connection.
    /// That takes no backoff and no retry budget, so it is done only once. Returns whether it was.
    pub(super) async fn repeat_after_idle_close(&mut self, backend: &Arc<AttachedBackend>) -> bool {
        let causes = self.finished.failed.iter().map(|failed| &failed.cause);
        let closes =
            causes.filter(|cause| cause.is_idle_close() && cause.backend() == backend.backend.name());
        if closes.count() > 1 || !self.can_replay() {
            return false;
        }
        let begun = self
            .route
            .begin(self.epochs, Arc::clone(backend), self.blob, self.stored);
        let Ok(attempt) = begun.await else {
            return false;
        };
        self.unstarted.0.push(attempt);
        self.start_puts();
        true
    }
}

impl PutLane {
    fn late_at(&self) -> Option<Instant> {
        Some(self.put.clock.as_ref()?.late_at(self.hedge_delay?))
    }
}
