//! Sweeps fenced epochs: lists their prefix, deletes unfinished files and uploads, and counts the finished replicas that
//! no row refers to.
//!
//! Such a replica may be an acknowledged write: a rollback past one PUT leaves the same as a crash just before its commit.
//! That holds in a cleanly ended epoch too, because the lost history has used the same epoch numbers, and for a blob that
//! has a row, because that history may have moved its only replica. So only a [`DeletingSweep`] deletes them.
//!
//! An epoch's first pass deletes nothing, and starts the wait for the second, which finds late writes. If the epoch was
//! interrupted, the first pass lists it, so that status shows a rollback soon after the start.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node_backend::{KeyPrefix, Listing};
use node_planner::{SealedEpochs, SecondSweeps, SweepReach, SweepTask};
use parking_lot::Mutex;
use raft::View;
use raft_machine::Fault;
use raft_types::commands::{RecordSweep, SweepMark};
use raft_types::records::SweepPass;
use raft_types::{BackendId, Command, EpochId, Outcome, Rejection};
use tokio::sync::{Mutex as AsyncMutex, OwnedMutexGuard, watch};

use super::leftovers::{DeletingSweep, LeftoverPages, Leftovers};
use super::rollback_proof::{LatestReplicas, interruption};
use crate::jobs::scheduling::per_backend::PerBackend;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, JobId, Shared, millis};
use crate::replicas::markers::HELD_AFTER_START;
use crate::replicas::{AttachedBackend, EpochCount, KeptReplicas, ReplicaCount};

/// Sweeps that are carried out on one view.
const SWEEPS_PER_LOOK: usize = 16;

/// What a sweep came to.
#[derive(Debug)]
pub(crate) enum Swept {
    /// There was nothing to delete.
    Clean,
    /// Nothing is left to delete.
    Wholly,
    /// Something could not be deleted, for the last of these reasons. It is tried again.
    Partly(node_backend::Error),
    /// The node stops, or the sweep has found a conflict.
    Stopped,
}

/// The entries without a row that a sweep deletes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Deletes {
    Nothing,
    /// Unfinished files and uploads, and a provider's delete markers.
    Debris,
    /// Finished replicas too.
    Everything,
}

/// The result of listing the range of a sweep.
struct SweepReport {
    swept: Swept,
    /// The finished replicas without a row that are still there.
    left: ReplicaCount,
    latest: LatestReplicas,
}

/// What the sweeps of one node share.
#[derive(Debug, Default)]
pub(crate) struct SweepState {
    /// The epochs that this node has swept before their time, with the backend.
    early: Mutex<BTreeSet<(BackendId, EpochId)>>,
    /// The backends on which a requested sweep waits after a cold start.
    delayed: Mutex<BTreeSet<BackendId>>,
    locks: Mutex<BTreeMap<BackendId, Arc<AsyncMutex<()>>>>,
}

impl SweepState {
    /// Keeps a scheduled sweep from counting the replicas that a requested one is deleting.
    async fn lock(&self, backend: BackendId) -> OwnedMutexGuard<()> {
        let lock = Arc::clone(self.locks.lock().entry(backend).or_default());
        lock.lock_owned().await
    }
}

pub(crate) struct Sweep {
    /// Sweeps of whole backends, which an operator requests. They have tasks of their own because they can take hours.
    thorough: PerBackend,
    /// The count of run requests at the last turn. Requests from before this node led are ignored, or every election
    /// would list every backend.
    requests: Option<u64>,
}

impl Sweep {
    pub(crate) fn new(shared: &Shared) -> Self {
        let mut sweep = Self {
            thorough: PerBackend::default(),
            requests: None,
        };
        sweep.has_new_request(shared);
        sweep
    }

    fn has_new_request(&mut self, shared: &Shared) -> bool {
        let now = shared
            .job_record(JobId::Sweep)
            .ok()
            .map(|record| record.runs_requested);
        let before = std::mem::replace(&mut self.requests, now);
        before.is_some() && now > before
    }
}

impl Job for Sweep {
    const SCOPE: Scope = Scope::Controlled(JobId::Sweep);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Limited;

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        let is_requested = self.has_new_request(&turn.shared);
        let sealed = Arc::new(SealedEpochs::read(&turn.shared.metadata.local())?);
        for backend in turn.shared.backends_where(JobId::Sweep, |row| {
            row.state.takes_replicas() && !row.is_abandoned()
        }) {
            if is_requested && let Some(attached) = turn.shared.usable_for(JobId::Sweep, backend) {
                let shared = turn.shared.clone();
                let stopped = turn.stopped.clone();
                self.thorough.start(
                    backend,
                    async move { shared.sweep_ended(&attached, &stopped).await },
                );
            }
            let sealed = Arc::clone(&sealed);
            turn.on_backend(JobId::Sweep, backend, |shared, stopped| async move {
                if let Some(attached) = shared.usable_for(JobId::Sweep, backend) {
                    shared.sweep_on(&attached, &sealed, &stopped).await;
                }
            });
        }
        turn.shared.forget_due(&sealed).await
    }

    async fn stand_by(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        self.has_new_request(&turn.shared);
        Ok(())
    }

    fn successor(&mut self) -> Option<Self> {
        Some(Self {
            thorough: PerBackend::default(),
            requests: self.requests,
        })
    }

    async fn finish(self) {
        self.thorough.finish().await;
    }
}

impl Shared {
    /// The sweeps that are due on a backend. What cannot be swept wholly holds up no other epoch; where
    /// the backend fails as a whole, all wait for the next turn.
    pub(crate) async fn sweep_on(
        &self,
        attached: &AttachedBackend,
        sealed: &SealedEpochs,
        stopped: &watch::Receiver<bool>,
    ) {
        let _only_one = self.sweeps.lock(attached.id).await;
        let pass = self.begin_pass(JobId::Sweep, Some(attached.id));
        let due = self.plan_sweeps(attached.id, sealed);
        let outstanding = sealed.outstanding(attached.id).count();
        pass.set_remaining(outstanding as u64);
        if outstanding > due.len() {
            pass.hold(
                "the second sweep is waiting for sessions.second_sweep_after",
                (outstanding - due.len()) as u64,
            );
        }
        if self.sweeps.delayed.lock().contains(&attached.id) {
            pass.hold(
                format!("the requested sweep has not started: {HELD_AFTER_START}"),
                0,
            );
        }
        // Only those count that succeed, so that epochs which cannot be swept do not starve later ones.
        let mut done = 0;
        for task in &due {
            if done == SWEEPS_PER_LOOK || !self.may_run(JobId::Sweep) {
                return;
            }
            match self.is_sweep_held(task) {
                Ok(false) => {}
                Ok(true) => {
                    pass.hold(crate::jobs::HELD_AFTER_RECOVERY, 1);
                    continue;
                }
                Err(fault) => return pass.fail(&fault.into()),
            }
            let swept = if task.pass == SweepPass::First && task.reach == SweepReach::Epoch {
                self.inspect_if_interrupted(attached, task, stopped).await
            } else if self.delays_deletions(attached) {
                pass.hold(HELD_AFTER_START, 1);
                continue;
            } else {
                self.sweep_due(attached, task, true, stopped).await
            };
            let swept = match swept {
                Ok(Swept::Clean | Swept::Wholly) => self.record(attached, task).await,
                Ok(Swept::Partly(error)) => {
                    pass.fail(&error.into());
                    continue;
                }
                Ok(Swept::Stopped) => return,
                // Counts as a failure, so that the job backs off instead of listing the backend at every turn.
                Err(error @ JobError::Unconfirmed(_)) => {
                    pass.fail(&error);
                    continue;
                }
                Err(error) => Err(error),
            };
            match swept {
                Ok(()) => {
                    done += 1;
                    pass.advance(1, 0);
                }
                Err(error) => return pass.fail(&error),
            }
        }
        if let Err(error) = self.sweep_early(attached, sealed, &due, stopped).await {
            pass.fail(&error);
        }
    }

    /// On a backend that is short of space, sweeps each waiting epoch once. Its second pass still follows, for writes that
    /// arrive late.
    async fn sweep_early(
        &self,
        attached: &AttachedBackend,
        sealed: &SealedEpochs,
        due: &[SweepTask],
        stopped: &watch::Receiver<bool>,
    ) -> Result<(), JobError> {
        if !self.is_short_of_space(attached.id) || self.delays_deletions(attached) {
            return Ok(());
        }
        let mut waiting: Vec<_> = sealed.outstanding(attached.id).collect();
        {
            let outstanding: BTreeSet<_> = waiting.iter().map(|task| task.epoch).collect();
            let mut swept = self.sweeps.early.lock();
            swept.retain(|(backend, epoch)| *backend != attached.id || outstanding.contains(epoch));
            waiting.retain(|task| {
                task.reach == SweepReach::Epoch && !swept.contains(&(attached.id, task.epoch))
            });
        }
        for task in waiting
            .iter()
            .filter(|task| !due.contains(task))
            .take(SWEEPS_PER_LOOK)
        {
            if self.may_run(JobId::Sweep) && !self.is_sweep_held(task)? {
                self.sweep_due(attached, task, false, stopped).await?;
                self.sweeps.early.lock().insert((attached.id, task.epoch));
            }
        }
        Ok(())
    }

    /// The sweep that an operator requests. Tried once, because each try lists the whole backend.
    pub(crate) async fn sweep_ended(&self, attached: &AttachedBackend, stopped: &watch::Receiver<bool>) {
        while self.delays_deletions(attached) && !*stopped.borrow() {
            self.sweeps.delayed.lock().insert(attached.id);
            tokio::time::sleep(self.times.tick).await;
        }
        self.sweeps.delayed.lock().remove(&attached.id);
        let _only_one = self.sweeps.lock(attached.id).await;
        let warn = |error: &(dyn std::error::Error + 'static)| {
            tracing::warn!(backend = %attached.backend.name(), error, "failed to sweep ended epochs; request the \
                sweep again");
        };
        match self
            .delete_unreferenced(attached, DeletingSweep::Requested, stopped)
            .await
        {
            Ok(Swept::Clean | Swept::Wholly) => {
                tracing::info!(backend = %attached.backend.name(), "swept all ended epochs");
            }
            Ok(Swept::Stopped) => {}
            Ok(Swept::Partly(error)) => warn(&error),
            Err(error) => warn(&error),
        }
    }

    /// Deletes everything without a row in the range of `sweep`, unless a footer proves a rollback. Returns after the
    /// first of its tasks that finds something.
    pub(crate) async fn delete_unreferenced(
        &self,
        attached: &AttachedBackend,
        sweep: DeletingSweep,
        stopped: &watch::Receiver<bool>,
    ) -> Result<Swept, JobError> {
        // The first pass may be still to come, or an earlier release may have recorded it without reading footers.
        let sealed = SealedEpochs::read(&self.metadata.local())?;
        let outstanding: Vec<_> = sealed.outstanding(attached.id).collect();
        for task in &outstanding {
            if let Swept::Stopped = self.inspect_if_interrupted(attached, task, stopped).await? {
                return Ok(Swept::Stopped);
            }
        }

        let tasks = sweep.tasks(&self.metadata.local())?;
        for task in &tasks {
            let report = self.sweep(attached, task, Deletes::Everything, stopped).await?;
            if task.reach == SweepReach::EndedEpochs && !matches!(report.swept, Swept::Stopped) {
                self.store_count(|view| KeptReplicas::reset(view, attached.id, report.left))
                    .await?;
            }
            if !matches!(report.swept, Swept::Clean) {
                return Ok(report.swept);
            }
        }
        Ok(Swept::Clean)
    }

    /// Counts what an interrupted epoch has left, and looks for a rollback. Deletes nothing.
    async fn inspect_if_interrupted(
        &self,
        attached: &AttachedBackend,
        task: &SweepTask,
        stopped: &watch::Receiver<bool>,
    ) -> Result<Swept, JobError> {
        if task.incarnation != self.incarnation.counter
            || interruption(&self.metadata.local(), task.epoch)?.is_none()
        {
            return Ok(Swept::Clean);
        }
        let report = self.sweep(attached, task, Deletes::Nothing, stopped).await?;
        self.account_for_kept(attached, task.epoch, report, false).await
    }

    /// A sweep that no operator has requested. `is_last` unless the epoch is listed again.
    async fn sweep_due(
        &self,
        attached: &AttachedBackend,
        task: &SweepTask,
        is_last: bool,
        stopped: &watch::Receiver<bool>,
    ) -> Result<Swept, JobError> {
        // An earlier incarnation is swept only after an operator has ended its quarantine.
        if task.incarnation != self.incarnation.counter {
            let report = self.sweep(attached, task, Deletes::Everything, stopped).await?;
            return Ok(report.swept);
        }
        let report = self.sweep(attached, task, Deletes::Debris, stopped).await?;
        let is_last = is_last && !matches!(report.swept, Swept::Partly(_));
        self.account_for_kept(attached, task.epoch, report, is_last).await
    }

    /// Stores the count of an epoch's kept replicas, and a conflict if they prove one. The count precedes the record of
    /// the last sweep, so the bytes are never left out of the quota.
    async fn account_for_kept(
        &self,
        attached: &AttachedBackend,
        epoch: EpochId,
        report: SweepReport,
        is_last: bool,
    ) -> Result<Swept, JobError> {
        if matches!(report.swept, Swept::Stopped) {
            return Ok(Swept::Stopped);
        }
        let listed = EpochCount {
            epoch: epoch.0,
            count: report.left,
            is_last,
        };
        self.store_count(|view| KeptReplicas::record(view, attached.id, listed))
            .await?;
        if report.left.replicas == 0 {
            return Ok(report.swept);
        }
        tracing::info!(
            backend = %attached.backend.name(),
            %epoch,
            count = report.left.replicas,
            bytes = report.left.bytes,
            "sweep is keeping finished replicas that no row refers to"
        );
        if Box::pin(self.report_rollback(attached, epoch, &report.latest)).await? {
            return Ok(Swept::Stopped);
        }
        Ok(report.swept)
    }

    /// Sends the compare-and-set that `change` returns, until it is applied or no longer needed.
    async fn store_count(
        &self,
        change: impl Fn(&View) -> Result<Option<Command>, Fault>,
    ) -> Result<(), JobError> {
        let mut view = self.metadata.local();
        while let Some(command) = change(&view)? {
            if self.compare_and_set(command).await? {
                break;
            }
            view = self.metadata.handle().read().await?;
        }
        Ok(())
    }

    fn is_sweep_held(&self, task: &SweepTask) -> Result<bool, Fault> {
        match self.recovery_hold(JobId::Sweep.name())? {
            Some(hold) => crate::jobs::holds_sweep(&hold, &self.metadata.local(), task.incarnation),
            None => Ok(false),
        }
    }

    fn plan_sweeps(&self, backend: BackendId, sealed: &SealedEpochs) -> Vec<SweepTask> {
        let now = self.metadata.expiry_now();
        let after = millis(self.times.second_sweep_after);
        let waiting = sealed.swept_in_the_future(backend, now.cutoff(after));
        let known = self.ages.swept(backend, waiting);
        let second = SecondSweeps {
            now: now.timestamp(),
            after,
            known: &known,
        };
        sealed.plan_sweeps(backend, &second, usize::MAX)
    }

    pub(crate) async fn record(&self, attached: &AttachedBackend, task: &SweepTask) -> Result<(), JobError> {
        let mark = SweepMark {
            backend: attached.id,
            pass: task.pass,
        };
        self.record_sweeps(task.epoch, vec![mark]).await
    }

    /// Forgets sealed epochs that lie on no backend.
    pub(crate) async fn forget_due(&self, sealed: &SealedEpochs) -> Result<(), JobError> {
        for epoch in sealed.plan_forgetting(SWEEPS_PER_LOOK) {
            self.record_sweeps(epoch, Vec::new()).await?;
        }
        Ok(())
    }

    async fn record_sweeps(&self, epoch: EpochId, sweeps: Vec<SweepMark>) -> Result<(), JobError> {
        let record = RecordSweep { epoch, sweeps };
        match self.metadata.execute(Command::RecordSweep(record)).await? {
            // Or an earlier try, of which no answer came, has recorded it.
            Outcome::Done | Outcome::Rejected(Rejection::Changed | Rejection::EpochNotSweepable) => Ok(()),
            outcome => Err(JobError::Unexpected {
                command: "RecordSweep",
                outcome,
            }),
        }
    }

    async fn sweep(
        &self,
        attached: &AttachedBackend,
        task: &SweepTask,
        deletes: Deletes,
        stopped: &watch::Receiver<bool>,
    ) -> Result<SweepReport, JobError> {
        let mut report = SweepReport {
            swept: Swept::Clean,
            left: ReplicaCount::default(),
            latest: LatestReplicas::default(),
        };
        let listings: &[Listing] = match deletes {
            Deletes::Nothing => &[Listing::Versions],
            Deletes::Debris | Deletes::Everything => &[Listing::Incomplete, Listing::Versions],
        };
        let mut folders = BTreeSet::new();
        for listing in listings {
            let mut pages = LeftoverPages::new(&self.metadata, attached, task, *listing)?;
            while !*stopped.borrow() {
                let Some(page) = pages.next_page().await? else {
                    break;
                };
                self.sweep_page(attached, page, deletes, &mut report).await?;
            }
            folders.extend(pages.range.folders());
        }
        if *stopped.borrow() {
            report.swept = Swept::Stopped;
        } else if deletes != Deletes::Nothing {
            for folder in folders {
                attached.backend.tidy(&KeyPrefix::parse(&folder)?).await?;
            }
        }
        Ok(report)
    }

    async fn sweep_page(
        &self,
        attached: &AttachedBackend,
        page: Leftovers,
        deletes: Deletes,
        report: &mut SweepReport,
    ) -> Result<(), JobError> {
        // Split the page into what stays and what goes.
        let finished = page.count();
        let mut doomed = page.replicas;
        if deletes != Deletes::Everything {
            report.left = report.left.plus(finished);
            report.latest.add(std::mem::take(&mut doomed));
        }
        let mut targets: Vec<_> = doomed.iter().map(|replica| replica.target.clone()).collect();
        targets.extend(page.debris);
        if targets.is_empty() || deletes == Deletes::Nothing {
            return Ok(());
        }
        if let Some(node) = self.metadata.handle().unconfirmed_node() {
            return Err(JobError::Unconfirmed(node));
        }

        tracing::info!(
            backend = %attached.backend.name(),
            count = targets.len(),
            finished_replicas = doomed.len(),
            finished_bytes = doomed.iter().map(|replica| replica.size).sum::<u64>(),
            "sweep is deleting unreferenced objects"
        );
        let results = attached.backend.delete(&targets).await?;
        let deleted = results.iter().filter(|result| result.is_ok()).count();
        metrics::counter!("s3o_swept_total").increment(deleted as u64);
        for (replica, _) in doomed.iter().zip(&results).filter(|(_, result)| result.is_err()) {
            report.left = report.left.plus(replica.count());
        }
        match results.into_iter().filter_map(Result::err).next_back() {
            Some(error) => report.swept = Swept::Partly(error),
            None if matches!(report.swept, Swept::Clean) => report.swept = Swept::Wholly,
            None => {}
        }
        Ok(())
    }
}
