//! The `replicate` job: scans all blobs for work that the work index does not list, caused by a changed replication
//! factor or failure domain, a backend outage or recovery, or a drain.
//!
//! The scan wraps around and plans each page under the current policy. A change during a pass therefore needs one
//! more pass but no restart, and a flapping backend cannot keep the scan from reaching the end of the table.
//!
//! After a pass without work, a [`Baseline`] replaces further passes until it finds a reason for one.
//!
//! Non-urgent work is paced (ADR 39). Under-replicated blobs do not queue behind it.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use node_common::names;
use node_planner::repair::{Batch, Goals, Lane, Obstacle};
use raft_time::{Age as _, ExponentialBackoff};
use raft_types::BlobId;
use tokio::sync::watch;

use super::baseline::Baseline;
use super::claims::BlobClaims;
use super::forecast::Forecast;
use super::safety_stop;
use super::scan::{Scan, show_held};
use super::worker_pool::WorkerPool;
use crate::jobs::next_tick;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, JobId, Pass, Shared};

/// Ticks between two savings of the cursor. A pass that is shorter writes nothing into the log.
const SAVE_EVERY: u32 = 30;

/// Ticks between two passes at most during a drain: uploads that began before it still add copies.
const DRAIN_PAUSE: u32 = 4;

/// With storage classes, the pause between rounds is at most twice this many ticks, so new blobs are encoded soon.
const CLASS_PAUSE: u32 = 4;

/// After a pass that found no work, the scan's minimum pause is multiplied by this, so it uses a hundredth of one
/// CPU.
const IDLE_REST: u32 = 11;

/// Walks at once when the policy changes, and then at pauses that double while it finds nothing to do.
#[derive(Debug)]
pub(crate) struct ReplicateJob {
    shared: Shared,
    pool: WorkerPool,
    pause: Duration,
    due: Instant,
    /// The policy under which all blobs at risk were last taken in hand, and when those that failed get another turn.
    rescued: Option<(Goals, Instant)>,
    baseline: Option<Baseline>,
}

impl Job for ReplicateJob {
    const SCOPE: Scope = Scope::Controlled(JobId::Replicate);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Limited;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        if let Err(error) = self.turn(turn.requested).await {
            self.shared.begin_pass(JobId::Replicate, None).fail(&error);
        }
        Ok(())
    }

    /// A turn resets the worker pool and the gauge when it may not run.
    async fn stand_by(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        self.step(turn).await
    }

    fn successor(&mut self) -> Option<Self> {
        Some(Self {
            shared: self.shared.clone(),
            pool: self.pool.successor(),
            pause: Duration::ZERO,
            due: raft_time::monotonic(),
            rescued: None,
            baseline: self.baseline.take(),
        })
    }

    async fn finish(mut self) {
        self.pool.finish().await;
    }
}

impl ReplicateJob {
    pub(crate) fn new(shared: &Shared, claims: &BlobClaims, stopped: &watch::Receiver<bool>) -> Self {
        Self {
            shared: shared.clone(),
            pool: WorkerPool::new(JobId::Replicate, shared, claims, stopped),
            pause: Duration::ZERO,
            due: raft_time::monotonic(),
            rescued: None,
            baseline: None,
        }
    }

    /// Makes a pass if one is due.
    pub(crate) async fn turn(&mut self, requested: bool) -> Result<(), JobError> {
        if !self.pool.context.may_run() {
            self.pool.stand_by();
            self.baseline = None;
            metrics::gauge!(names::BLOBS_HELD, "job" => JobId::Replicate.name()).set(0.0);
            if self.shared.may_run(JobId::Replicate)
                && safety_stop::has_paused(&self.shared.metadata.local())?
            {
                self.shared
                    .begin_pass(JobId::Replicate, None)
                    .hold(safety_stop::ADVICE, 0);
            }
            return Ok(());
        }
        if self.pool.take_news(requested)? {
            (self.pause, self.due, self.rescued) = (Duration::ZERO, raft_time::monotonic(), None);
            self.baseline = None;
        }
        if self.due <= raft_time::monotonic() {
            let rest = self.round().await?;
            self.due = raft_time::monotonic() + rest.max(self.pool.end_pass());
        }
        self.catch_up().await
    }

    /// Keeps the baseline valid between rounds.
    pub(crate) async fn catch_up(&mut self) -> Result<(), JobError> {
        Baseline::catch_up(&mut self.baseline, &self.pool.context).await
    }

    /// Confirms the baseline, or else makes a full pass. Returns how long to rest.
    pub(crate) async fn round(&mut self) -> Result<Duration, JobError> {
        if let Some(mut baseline) = self.baseline.take()
            && let Some(confirmed) = baseline.confirm(&self.pool.context).await?
        {
            self.baseline = Some(baseline);
            let mut held = confirmed.awaiting_repair;
            let mut due = 0;
            let pass = Arc::new(self.shared.begin_pass(JobId::Replicate, None));
            pass.set_remaining(held);
            if held > 0 {
                pass.hold(Obstacle::AwaitsRepair, held);
            }
            if let Some(mut work) = confirmed.work {
                pass.set_remaining(held + (work.due.len() + work.waiting.len()) as u64);
                due = self.dispatch_watched(&mut work, &pass).await?;
                held += show_held(&work, &pass);
                self.pause = self.pause.min(self.shared.times.repair_tick * CLASS_PAUSE);
            }
            return Ok(self.end_round(due, held, confirmed.rest));
        }
        self.pass().await
    }

    /// Starts the tasks of watched blobs, those at risk first, and returns their number. Stops at a change of policy,
    /// which may put other blobs at risk.
    async fn dispatch_watched(&mut self, work: &mut Batch, pass: &Arc<Pass>) -> Result<usize, JobError> {
        let mut due = std::mem::take(&mut work.due);
        work.at_risk.sort_unstable();
        due.sort_by_key(|blob| work.at_risk.binary_search(blob).is_err());
        let mut started = 0;
        for blobs in due.chunks(self.pool.context.settings().batch_size.max(1)) {
            work.due = blobs.to_vec();
            self.pool.dispatch(Lane::Walk, work, pass).await;
            started += work.due.len();
            if !self.pool.context.may_run() || self.pool.has_news()? {
                break;
            }
        }
        Ok(started)
    }

    /// Walks from the replicated cursor to the end of the table. Returns how long to rest.
    async fn pass(&mut self) -> Result<Duration, JobError> {
        let pass = Arc::new(self.shared.begin_pass(JobId::Replicate, None));
        let cursor = self.shared.job_record(JobId::Replicate)?.cursor;
        let resumed = cursor.as_ref().try_into().ok().map(BlobId);
        let mut scan = Scan::new(&self.pool.context, Lane::Walk, resumed);
        let mut due = 0;
        let mut held = 0;
        let mut baseline = Some(Baseline::begin(&self.pool.context));
        let mut forecast = Forecast::new(resumed);
        let mut saved = raft_time::monotonic();
        while let Some(mut page) = scan.next().await? {
            if !self.pool.context.may_run() {
                self.pool.stand_by();
                return Ok(Duration::ZERO);
            }
            baseline.take_if(|baseline| !baseline.accepts(&mut scan, &page));
            Baseline::catch_up(&mut baseline, &self.pool.context).await?;
            let found = page.due.len() as u64 + page.held.values().sum::<u64>();
            pass.set_remaining(forecast.after_page(found, page.next).saturating_add(held + found));
            if page.due.len() > page.at_risk.len() {
                self.rescue(&pass).await?;
            }
            self.pool.dispatch(Lane::Walk, &mut page, &pass).await;
            due += page.due.len();
            held += show_held(&page, &pass);
            if page.next.is_none() || saved.age() >= self.shared.times.repair_tick * SAVE_EVERY {
                self.save(page.next).await?;
                saved = raft_time::monotonic();
            }
        }
        if resumed.is_some() {
            // Nothing is known of what lies before the cursor.
            return Ok(Duration::ZERO);
        }
        self.baseline = baseline;
        Ok(self.end_round(due, held, scan.rest()))
    }

    /// Returns how long to rest.
    fn end_round(&mut self, due: usize, held: u64, scan_rest: Duration) -> Duration {
        metrics::gauge!(names::BLOBS_HELD, "job" => JobId::Replicate.name()).set(held as f64);
        self.pause = if due > 0 {
            Duration::ZERO
        } else {
            self.longer_pause()
        };
        let is_idle = due == 0 && held == 0 && !self.pool.sees_drain();
        self.pause.max(scan_rest * if is_idle { IDLE_REST } else { 1 })
    }

    /// Begins the visits of all blobs at risk, wherever the cursor stands: under each new policy, and at intervals.
    async fn rescue(&mut self, pass: &Arc<Pass>) -> Result<(), JobError> {
        let policy = self.pool.context.comparable_policies()?;
        if let Some((earlier, again)) = &self.rescued
            && !policy.differs_from(earlier)
            && raft_time::monotonic() < *again
        {
            return Ok(());
        }
        let mut scan = Scan::new(&self.pool.context, Lane::Walk, None);
        while let Some(mut page) = scan.next().await? {
            if !self.pool.context.may_run() {
                return Ok(());
            }
            page.due = std::mem::take(&mut page.at_risk);
            self.pool.dispatch(Lane::Walk, &mut page, pass).await;
        }
        let rest = scan.rest().max(self.pool.context.settings().worker_interval);
        self.rescued = Some((policy, raft_time::monotonic() + rest));
        Ok(())
    }

    fn longer_pause(&self) -> Duration {
        let tick = self.shared.times.repair_tick;
        let longest = if self.pool.sees_drain() {
            tick * DRAIN_PAUSE
        } else {
            self.pool.context.settings().worker_interval
        };
        ExponentialBackoff::new(tick, longest).after(self.pause)
    }

    async fn save(&self, after: Option<BlobId>) -> Result<(), JobError> {
        let from = self.shared.job_record(JobId::Replicate)?.cursor;
        let to = after.map_or_else(Bytes::new, |blob| Bytes::copy_from_slice(&blob.0));
        if from != to {
            // If another leader has moved the cursor meanwhile, its position is equally valid because the scan wraps
            // around.
            self.shared.save_cursor(JobId::Replicate, from, to).await?;
        }
        Ok(())
    }
}
