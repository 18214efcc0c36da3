//! Worker pool for repair tasks: concurrency limit, backoff per blob and backend.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use node_backend::meter::housekeeping;
use node_common::ReplicationSettings;
use node_planner::RoutingStrategy;
use node_planner::repair::{Batch, Findings, Goals, Hold, Lane, Move, Obstacle, Policy};
use parking_lot::Mutex;
use raft::StatePosition;
use raft::View;
use raft_machine::Fault;
use raft_machine::RecoveryHold;
use raft_time::Age as _;
use raft_trace::Instrument;
use raft_types::{BackendId, BlobId};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};

use super::backoff::KeyedBackoff;
use super::claims::BlobClaims;
use super::goals::goals_for;
use super::safety_stop;
use super::share::ShareReservations;
use super::slots::{SLOT, TransferSlots, WeightedSlots};
use super::task::{LastQuarter, RepairTask};
use super::urgent::UrgentWork;
use crate::jobs::holds_drain;
use crate::jobs::{JobId, Pass, Shared};
use crate::replicas::BackendView;
use crate::replicas::disk_weights::DiskWeights;

/// Repair tasks per permitted transfer. The extra tasks wait for their commands, which share log syncs.
const TASKS_PER_TRANSFER: usize = 4;

/// Each node disk adds tasks for its own slots, up to this many disks. That bounds the commands in flight.
const MOST_DISKS: usize = 16;

/// So few disks are all busy during a repair, as its sources or its target.
const FEW_DISKS: usize = 3;

/// Maximum backoff for a blob, in ticks: an hour by default. Each failed try may read a gigabyte.
const BLOB_REST: u32 = 3_600;

/// Maximum backoff for a backend that rejects replicas, in ticks: a minute by default. All blobs may be waiting for
/// it.
const TARGET_REST: u32 = 60;

/// Consecutive failures tolerated before a backend is backed off, since providers fail occasionally.
const TARGET_FAILURES: u32 = 2;

/// How long tasks for small replicas may share one reading of the backends' health: less than a command takes.
const POLICY_REUSE: Duration = Duration::from_millis(5);

/// What a job shares with its visits.
#[derive(Debug)]
pub(super) struct RepairContext {
    pub(super) shared: Shared,
    pub(super) urgent: UrgentWork,
    /// Backends that refuse copies. Their breakers stay closed where they answer that they are full or forbid it.
    pub(super) targets: Mutex<KeyedBackoff<BackendId>>,
    blobs: Mutex<KeyedBackoff<(Lane, BlobId)>>,
    /// The stored size of each blob that a task is encoding or decoding.
    pub(super) converting: Mutex<BTreeMap<BlobId, u64>>,
    /// The applied index at which each lane of work rows was last found empty.
    pub(super) empty_lanes: Mutex<BTreeMap<Lane, u64>>,
    pub(super) share: ShareReservations,
    recent: Mutex<Option<(StatePosition, Instant, Arc<Goals>)>>,
    /// As of the last reading of the policies.
    disk_weights: Mutex<DiskWeights>,
    job: JobId,
    stopped: watch::Receiver<bool>,
}

impl RepairContext {
    pub(super) fn may_run(&self) -> bool {
        // The alarm holds the walk too: that removes copies, and its reads make further suspects. A row that cannot
        // be read is reported by the turn of `repair`.
        !self.is_stopping()
            && self.shared.may_run(self.job)
            && matches!(safety_stop::has_paused(&self.shared.metadata.local()), Ok(false))
    }

    pub(super) fn is_stopping(&self) -> bool {
        *self.stopped.borrow()
    }

    pub(super) fn settings(&self) -> ReplicationSettings {
        let policy = self.shared.backends.policy();
        match self.job {
            JobId::Rebalance => ReplicationSettings {
                concurrency: policy.maintenance.rebalance.concurrency,
                ..policy.replication
            },
            _ => policy.replication,
        }
    }

    pub(super) fn policies(&self, view: &View) -> Result<Goals, Fault> {
        let survey = self.shared.backends.survey(view)?;
        *self.disk_weights.lock() = DiskWeights::new(&survey);
        self.policies_for(view, survey)
    }

    /// A policy that orders the disks by a draw for `blob`, so that concurrent tasks do not all copy to the emptiest.
    pub(super) fn with_drawn_order(&self, policy: &Policy, blob: BlobId) -> Option<Policy> {
        let writable = policy.backends.iter().filter(|candidate| candidate.takes(0));
        if !policy.strategy.is_by_load(&policy.backends) || writable.count() <= FEW_DISKS {
            return None;
        }
        let seed = u128::from_be_bytes(blob.0) as u64;
        let order = self.disk_weights.lock().draw(&policy.backends, &[], seed)?;
        let mut drawn = policy.clone();
        drawn.strategy = RoutingStrategy::Pack;
        drawn.backends = order.rank(&policy.backends);
        Some(drawn)
    }

    /// Like [`policies`](Self::policies), but shared by the tasks that one batch of commands wakes.
    pub(super) fn recent_policies(&self, view: &View) -> Result<Arc<Goals>, Fault> {
        if let Some((position, at, goals)) = &*self.recent.lock()
            && *position == view.position()
            && at.age() < POLICY_REUSE
        {
            return Ok(Arc::clone(goals));
        }
        let at = raft_time::monotonic();
        let goals = Arc::new(self.policies(view)?);
        *self.recent.lock() = Some((view.position(), at, Arc::clone(&goals)));
        Ok(goals)
    }

    /// The policies without the free space of disks and the size of backups, so that a write does not count as a change
    /// of policy.
    pub(super) fn comparable_policies(&self) -> Result<Goals, Fault> {
        let view = self.shared.metadata.local();
        let mut survey = self.shared.backends.survey(&view)?;
        for backend in &mut survey {
            backend.disk = None;
            backend.quota = self.shared.backends.quotas().limit(&backend.row.name);
        }
        self.policies_for(&view, survey)
    }

    fn policies_for(&self, view: &View, survey: Vec<BackendView>) -> Result<Goals, Fault> {
        let backends = &self.shared.backends;
        let now = raft_time::monotonic();
        let is_backed_off = |backend| self.targets.lock().obstacle(backend, now).is_some();
        // One hold covers every job that repairs or moves replicas, because they share the planner.
        let drained = RecoveryHold::on(view, JobId::Replicate.name())?.map(|hold| {
            let drained = survey.iter().filter(|backend| !holds_drain(&hold, &backend.row));
            drained.map(|backend| backend.id).collect()
        });
        let mut goals = goals_for(backends, view, &backends.policy(), survey, is_backed_off)?;
        if let Some(drained) = drained {
            goals.keep_files_except_on(drained);
        }
        Ok(goals)
    }
}

/// Owns a job's repair tasks. They outlive the pass that started them, so a slow one does not block the others.
#[derive(Debug)]
pub(super) struct WorkerPool {
    pub(super) context: Arc<RepairContext>,
    claims: BlobClaims,
    tasks: JoinSet<()>,
    task_slots: WeightedSlots,
    transfers: TransferSlots,
    concurrency: usize,
    disks: usize,
    /// The policy at the last look.
    policy: Option<Goals>,
}

impl WorkerPool {
    pub(super) fn new(
        job: JobId,
        shared: &Shared,
        claims: &BlobClaims,
        stopped: &watch::Receiver<bool>,
    ) -> Self {
        let tick = shared.times.repair_tick;
        let context = RepairContext {
            shared: shared.clone(),
            urgent: UrgentWork::default(),
            empty_lanes: Mutex::default(),
            converting: Mutex::default(),
            share: ShareReservations::default(),
            recent: Mutex::default(),
            disk_weights: Mutex::default(),
            targets: Mutex::new(KeyedBackoff::new(tick, tick * TARGET_REST, TARGET_FAILURES)),
            blobs: Mutex::new(KeyedBackoff::new(tick, tick * BLOB_REST, 0)),
            job,
            stopped: stopped.clone(),
        };
        Self {
            context: Arc::new(context),
            claims: claims.clone(),
            tasks: JoinSet::new(),
            task_slots: WeightedSlots::new(0),
            transfers: TransferSlots::default(),
            concurrency: 0,
            disks: 0,
            policy: None,
        }
    }

    /// A pool without tasks or backoff that has seen the same policy.
    pub(super) fn successor(&self) -> Self {
        let context = &self.context;
        Self {
            policy: self.policy.clone(),
            ..Self::new(context.job, &context.shared, &self.claims, &context.stopped)
        }
    }

    /// Whether the policy has changed since the last call, or an operator has `requested` a run. Either resets all
    /// backoffs.
    pub(super) fn take_news(&mut self, requested: bool) -> Result<bool, Fault> {
        let RepairContext { blobs, targets, .. } = &*self.context;
        let policy = self.context.comparable_policies()?;
        let has_changed = self
            .policy
            .as_ref()
            .is_none_or(|earlier| policy.differs_from(earlier));
        self.policy = Some(policy);
        if !requested && !has_changed {
            return Ok(false);
        }
        blobs.lock().clear();
        targets.lock().clear();
        Ok(true)
    }

    /// Whether [`take_news`](Self::take_news) would find a changed policy.
    pub(super) fn has_news(&self) -> Result<bool, Fault> {
        let policy = self.context.comparable_policies()?;
        Ok(self
            .policy
            .as_ref()
            .is_none_or(|earlier| policy.differs_from(earlier)))
    }

    /// Marks the job as not running. When it resumes, the policy counts as changed.
    pub(super) fn stand_by(&mut self) {
        self.policy = None;
    }

    pub(super) fn sees_drain(&self) -> bool {
        self.policy
            .as_ref()
            .is_some_and(|goals| goals.policies.default.has_drain())
    }

    /// Starts a repair task for each due blob of the page, waiting for a free slot. Blobs in backoff are counted as
    /// held.
    pub(super) async fn dispatch(&mut self, lane: Lane, page: &mut Batch, pass: &Arc<Pass>) {
        let now = raft_time::monotonic();
        page.due.retain(|blob| {
            let obstacle = self.context.blobs.lock().obstacle((lane, *blob), now);
            if let Some(obstacle) = obstacle {
                *page.held.entry(obstacle).or_default() += 1;
            }
            obstacle.is_none()
        });
        for blob in &page.due {
            self.begin(lane, *blob, None, pass).await;
        }
    }

    /// Starts a task that moves one replica, waiting for a free slot.
    pub(super) async fn start_move(&mut self, blob: BlobId, step: Move, pass: &Arc<Pass>) {
        self.begin(Lane::Walk, blob, Some(step), pass).await;
    }

    /// Ends a pass and returns the job's minimum pause. If more blobs fail than per-blob backoff can track, the
    /// whole job backs off.
    pub(super) fn end_pass(&self) -> Duration {
        let mut blobs = self.context.blobs.lock();
        blobs.prune(raft_time::monotonic());
        if blobs.is_full() {
            self.context.settings().worker_interval
        } else {
            Duration::ZERO
        }
    }

    /// Waits for all visits.
    pub(super) async fn finish(&mut self) {
        while let Some(ended) = self.tasks.join_next().await {
            note_end(ended);
        }
    }

    /// Visits that are under way end under the bound with which they began.
    fn follow_settings(&mut self) {
        let concurrency = self.context.settings().concurrency.max(1);
        let policy = self.context.shared.backends.policy();
        let disks = policy.backends.iter().filter(|listed| listed.node.is_some());
        let disks = match self.context.job {
            JobId::Rebalance => 0,
            _ => disks.count().min(MOST_DISKS),
        };
        if concurrency != self.concurrency || disks != self.disks {
            self.disks = disks;
            self.concurrency = concurrency;
            self.task_slots = WeightedSlots::new(concurrency.saturating_mul(TASKS_PER_TRANSFER + disks));
            self.transfers = TransferSlots::new(concurrency);
        }
    }

    async fn begin(&mut self, lane: Lane, blob: BlobId, moving: Option<Move>, pass: &Arc<Pass>) {
        self.follow_settings();
        let task_slot = self.task_slots.acquire(SLOT).await;
        while let Some(ended) = self.tasks.try_join_next() {
            note_end(ended);
        }
        let Some(claim) = self.claims.claim(blob) else {
            return;
        };
        let context = Arc::clone(&self.context);
        let visit = RepairTask {
            context: Arc::clone(&context),
            pass: Arc::clone(pass),
            transfers: self.transfers.clone(),
            task_slot,
            lane,
            blob,
            moving,
            findings: Findings::default(),
            permit: None,
            has_disk_permit: false,
            small: None,
            extra_slot: None,
            urgent: None,
            may_delegate: true,
            lacks_headroom: false,
            last_quarter: LastQuarter::default(),
        };
        let span = raft_trace::span!("repair", s3o.blob = %blob);
        self.tasks.spawn(async move {
            match housekeeping(Box::pin(visit.run())).instrument(span).await {
                // A blob that waits for an upload costs no requests, and is due as soon as the upload's attempt is
                // abandoned.
                None | Some(Hold::Obstacle(Obstacle::Pending)) => context.blobs.lock().succeed((lane, blob)),
                // A failed move is tried again by the next run.
                Some(_) if moving.is_some() => {}
                Some(obstacle) => context
                    .blobs
                    .lock()
                    .fail((lane, blob), obstacle, raft_time::monotonic()),
            }
            context.converting.lock().remove(&blob);
            drop(claim);
        });
    }
}

fn note_end(ended: Result<(), JoinError>) {
    if let Err(error) = ended {
        tracing::error!(%error, "repair task panicked");
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::replicas::BackupSizes;
    use crate::testing::{World, bytes};

    #[tokio::test]
    async fn a_backup_file_is_no_change_of_policy() {
        let world = World::new().await;
        let name = raft_types::BackendName::new("memory-1").unwrap();
        let quota = |limit: u64| BTreeMap::from([(name.clone(), limit)]);
        world.attached.quotas().adopt(10, quota(1 << 20));
        let (_stop, stopped) = watch::channel(false);
        let mut pool = WorkerPool::new(
            JobId::Repair,
            &world.jobs.shared,
            &BlobClaims::default(),
            &stopped,
        );
        assert!(pool.take_news(false).unwrap());

        let sizes = [(world.backends[0].id, 700)].into();
        let command = BackupSizes::update(&world.metadata.local(), &sizes).unwrap();
        world.metadata.execute(command.unwrap()).await.unwrap();
        assert!(!pool.take_news(false).unwrap());

        world.attached.quotas().adopt(11, quota(2 << 20));
        assert!(pool.take_news(false).unwrap());
        drop(pool);
        world.finish().await;
    }

    #[tokio::test]
    async fn a_policy_is_reused_until_it_expires_or_the_state_changes() {
        let world = World::new().await;
        let before = world.metadata.local();
        world.put("key", &bytes(1, 100)).await.unwrap();
        let (_stop, stopped) = watch::channel(false);
        let pool = WorkerPool::new(
            JobId::Repair,
            &world.jobs.shared,
            &BlobClaims::default(),
            &stopped,
        );
        let is_reused = |read_at: Instant, view: &View| {
            let first = pool.context.recent_policies(&before).unwrap();
            pool.context.recent.lock().as_mut().unwrap().1 = read_at;
            Arc::ptr_eq(&first, &pool.context.recent_policies(view).unwrap())
        };
        // A time in the future stays fresh however slowly the test runs.
        let fresh = Instant::now() + Duration::from_hours(1);
        let expired = Instant::now().checked_sub(POLICY_REUSE).unwrap();
        assert!(is_reused(fresh, &before));
        assert!(!is_reused(expired, &before));
        assert!(!is_reused(fresh, &world.metadata.local()));
        drop((pool, before));
        world.finish().await;
    }
}
