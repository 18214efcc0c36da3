//! Sweeps fenced epochs: lists their prefix and deletes unreferenced objects.
//!
//! An epoch's first pass only starts the wait for the second. After a rollback that no marker shows, the unreferenced
//! objects are acknowledged writes, and the wait gives an operator time to recover them.

use std::collections::BTreeSet;
use std::sync::Arc;

use node_backend::{Entry, EntryKind, KeyPrefix, ListRequest, Listing, Target};
use node_planner::{SealedEpochs, SecondSweeps, SweepReach, SweepTask};
use parking_lot::Mutex;
use raft_machine::queries::{self, AttemptState, EpochState};
use raft_machine::{Fault, ReadTables};
use raft_types::commands::{RecordSweep, SweepMark};
use raft_types::current::{Command, Outcome, Rejection};
use raft_types::records::SweepPass;
use raft_types::{AttemptAddress, BackendId, EpochId, Incarnation, PhysicalKey};
use tokio::sync::watch;

use super::sweep_range::SweepRange;
use crate::jobs::scheduling::per_backend::PerBackend;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, JobId, Shared, millis};
use crate::replicas::AttachedBackend;
use crate::replicas::markers::HELD_AFTER_START;

/// Sweeps that are carried out on one view.
const SWEEPS_PER_LOOK: usize = 16;

/// What a sweep came to.
#[derive(Debug)]
pub(crate) enum Swept {
    /// Nothing without a row was there.
    Clean,
    /// Nothing without a row is left.
    Wholly,
    /// Something could not be deleted, for the last of these reasons. It is tried again.
    Partly(node_backend::Error),
    /// The node stops.
    Stopped,
}

/// The epochs that this node has swept before their time, with the backend.
#[derive(Debug, Default)]
pub(crate) struct EarlySweeps(Mutex<BTreeSet<(BackendId, EpochId)>>);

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
                Ok(Swept::Clean)
            } else if self.delays_deletions(attached) {
                pass.hold(HELD_AFTER_START, 1);
                continue;
            } else {
                self.sweep(attached, task, stopped).await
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
            let mut swept = self.early_sweeps.0.lock();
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
                self.sweep(attached, task, stopped).await?;
                self.early_sweeps.0.lock().insert((attached.id, task.epoch));
            }
        }
        Ok(())
    }

    /// Finds what a backend has kept in epochs that are forgotten. Tried once: each try lists all that lies there.
    pub(crate) async fn sweep_ended(&self, attached: &AttachedBackend, stopped: &watch::Receiver<bool>) {
        while self.delays_deletions(attached) && !*stopped.borrow() {
            tokio::time::sleep(self.times.tick).await;
        }
        let task = SweepTask::ended_epochs(self.incarnation.counter);
        let warn = |error: &(dyn std::error::Error + 'static)| {
            tracing::warn!(backend = %attached.backend.name(), error, "failed to sweep ended epochs; request the \
                sweep again");
        };
        match self.sweep(attached, &task, stopped).await {
            Ok(Swept::Clean | Swept::Wholly) => {
                tracing::info!(backend = %attached.backend.name(), "swept all ended epochs");
            }
            Ok(Swept::Stopped) => {}
            Ok(Swept::Partly(error)) => warn(&error),
            Err(error) => warn(&error),
        }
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

    pub(crate) async fn sweep(
        &self,
        attached: &AttachedBackend,
        task: &SweepTask,
        stopped: &watch::Receiver<bool>,
    ) -> Result<Swept, JobError> {
        let incarnation = {
            let row = queries::incarnation(&self.metadata.local(), task.incarnation)?;
            let tag = row.ok_or(JobError::UnknownIncarnation(task.incarnation))?.tag;
            Incarnation {
                counter: task.incarnation,
                tag,
            }
        };
        let order = attached.backend.capabilities().order;
        let mut range = SweepRange::new(self.cluster, incarnation, task, &attached.prefix, order);
        let mut swept = Swept::Clean;
        for listing in [Listing::Incomplete, Listing::Versions] {
            let mut request = ListRequest::first(listing, range.prefix()?);
            request.after = range.begin();
            loop {
                if *stopped.borrow() {
                    return Ok(Swept::Stopped);
                }
                let page = attached.backend.list(&request).await?;
                let deleted = self.delete_unreferenced(attached, &page.entries, &mut range, task);
                swept = match (swept, deleted.await?) {
                    (before, Swept::Clean) | (before @ Swept::Partly(_), Swept::Wholly) => before,
                    (_, of_page) => of_page,
                };
                match page.next {
                    Some(next)
                        if !page
                            .entries
                            .last()
                            .is_some_and(|last| range.is_past(&last.position())) =>
                    {
                        request = request.after(next);
                    }
                    _ => break,
                }
            }
        }
        for folder in range.folders() {
            attached.backend.tidy(&KeyPrefix::parse(&folder)?).await?;
        }
        Ok(swept)
    }

    /// Deletes what of a page no row refers to.
    async fn delete_unreferenced(
        &self,
        attached: &AttachedBackend,
        entries: &[Entry],
        range: &mut SweepRange,
        task: &SweepTask,
    ) -> Result<Swept, JobError> {
        // Taken after the listing: a key of a sealed epoch that no row refers to now never will be.
        let view = self.metadata.local().for_scan();
        let attempts: Vec<_> = entries
            .iter()
            .filter_map(|entry| Some((range.attempt(&entry.key)?, entry.clone())))
            .collect();
        if attempts.is_empty() {
            return Ok(Swept::Clean);
        }
        let backend = attached.id;
        let reach = task.reach;
        let targets =
            raft_time::spawn_blocking(move || unreferenced(&view, backend, reach, attempts)).await??;
        if targets.is_empty() {
            return Ok(Swept::Clean);
        }
        if let Some(node) = self.metadata.handle().unconfirmed_node() {
            return Err(JobError::Unconfirmed(node));
        }
        tracing::info!(
            backend = %attached.backend.name(),
            epoch = %task.epoch,
            count = targets.len(),
            "sweep is deleting unreferenced objects"
        );
        let results = attached.backend.delete(&targets).await?;
        let deleted = results.iter().filter(|result| result.is_ok()).count();
        metrics::counter!("s3o_swept_total").increment(deleted as u64);
        Ok(results
            .into_iter()
            .filter_map(Result::err)
            .next_back()
            .map_or(Swept::Wholly, Swept::Partly))
    }
}

/// The listed attempts that may be deleted. Takes one lookup for each.
fn unreferenced(
    tables: &impl ReadTables,
    backend: BackendId,
    reach: SweepReach,
    attempts: Vec<(PhysicalKey, Entry)>,
) -> Result<Vec<Target>, JobError> {
    let mut targets = Vec::new();
    for (physical, entry) in attempts {
        // An upload may be under way, even in the last sweep of a drain: that may have been cancelled.
        if reach == SweepReach::EndedEpochs && !has_ended(tables, physical.epoch)? {
            continue;
        }
        let address = AttemptAddress {
            backend,
            incarnation: physical.incarnation.counter,
            epoch: physical.epoch,
            attempt: physical.attempt,
        };
        // What is not finished now never will be, also where a row refers to the key: then it is a second
        // name of what was stored, or another try of it.
        let is_unfinished = matches!(entry.kind, EntryKind::Incomplete(_));
        if is_unfinished || queries::attempt_state(tables, physical.blob, &address)? == AttemptState::Unknown
        {
            targets.push(entry.target()?);
        }
    }
    Ok(targets)
}

/// Whether an epoch of the present life is sealed or forgotten. One that this node has not heard of yet is neither.
fn has_ended(tables: &impl ReadTables, epoch: EpochId) -> Result<bool, Fault> {
    Ok(match queries::epoch(tables, epoch)? {
        Some(record) => matches!(queries::epoch_state(tables, &record)?, EpochState::Sealed(_)),
        None => epoch <= queries::counters(tables)?.epoch,
    })
}
