//! Completes drains. `replicate` moves the replicas and `collect` deletes their data. This job makes every node stop
//! using the backend; the leader then runs a final sweep and removes it.

use node_backend::identity::Verdict;
use node_planner::{SealedEpochs, SweepTask, obstacles};
use raft_machine::queries;
use raft_types::commands::{DrainBackend, SetBackendState};
use raft_types::records::{BackendRecord, BackendState, DrainGoal, SweepPass};
use raft_types::{BackendId, Command};
use tokio::sync::watch;

use crate::jobs::garbage::leftovers::DeletingSweep;
use crate::jobs::garbage::sweep::Swept;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, JobId, Pass, Shared};
use crate::replicas::AttachedBackend;
use crate::replicas::markers::HELD_AFTER_START;

pub(crate) struct Drain;

impl Job for Drain {
    const SCOPE: Scope = Scope::Controlled(JobId::Drain);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Limited;

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        for backend in turn.shared.due_for_removal() {
            turn.on_backend(JobId::Drain, backend, |shared, stopped| async move {
                shared.finish_drain(backend, &stopped).await;
            });
        }
        turn.shared.let_go_of_backends()
    }

    async fn stand_by(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        turn.shared.let_go_of_backends()
    }
}

impl Shared {
    /// Ends an epoch that may still write to a draining backend, and drops the adapters of removed ones.
    pub(crate) fn let_go_of_backends(&self) -> Result<(), JobError> {
        let view = self.metadata.local();
        let epoch = self.epochs.current_id().map(|epoch| queries::epoch(&view, epoch));
        let opened = epoch.transpose()?.flatten().map(|epoch| epoch.opened_index);
        for (backend, row) in queries::backends(&view)? {
            match row.state {
                BackendState::Draining if opened.is_some_and(|opened| opened <= row.state_index) => {
                    self.epochs.rotate();
                }
                BackendState::Removed => self.backends.remove(backend),
                BackendState::Attaching | BackendState::Active | BackendState::Draining => {}
            }
        }
        Ok(())
    }

    /// The backends that this node is to remove as soon as it can.
    pub(crate) fn due_for_removal(&self) -> Vec<BackendId> {
        self.backends_where(JobId::Drain, BackendRecord::is_to_be_removed)
    }

    /// Removes a backend, or shows what stands in the way.
    pub(crate) async fn finish_drain(&self, backend: BackendId, stopped: &watch::Receiver<bool>) {
        let pass = self.begin_pass(JobId::Drain, Some(backend));
        if let Err(error) = self.try_removal(backend, &pass, stopped).await {
            pass.fail(&error);
        }
    }

    async fn try_removal(
        &self,
        backend: BackendId,
        pass: &Pass,
        stopped: &watch::Receiver<bool>,
    ) -> Result<(), JobError> {
        let Some(row) =
            queries::backend(&self.metadata.local(), backend)?.filter(BackendRecord::is_to_be_removed)
        else {
            return Ok(());
        };
        let hold = self.recovery_hold(JobId::Drain.name())?;
        if hold.is_some_and(|hold| crate::jobs::holds_drain(&hold, &row)) {
            pass.hold(crate::jobs::HELD_AFTER_RECOVERY, 0);
            return Ok(());
        }
        if row.is_abandoned() {
            self.forget_contents(backend, pass, stopped).await?;
        }
        let wait = self.backends.deletion_wait(&self.metadata.local())?;
        if wait.contains(backend) && !row.is_abandoned() {
            pass.hold(HELD_AFTER_START, 0);
            return Ok(());
        }
        let obstacles = obstacles(&self.metadata.local(), backend, &row)?;
        if !obstacles.is_empty() {
            for obstacle in obstacles {
                pass.hold(obstacle, 0);
            }
            return Ok(());
        }
        if let Some(backups) = &self.backups
            && !row.is_abandoned()
            && backups.needs(&self.metadata.local(), backend)?
        {
            pass.hold(
                "the metadata backups have not been moved to other backends yet",
                0,
            );
            return Ok(());
        }
        if row.is_abandoned() || self.is_vacated(backend, &row).await? {
            return self.set_removed(backend, &row).await;
        }
        let Some(attached) = self
            .backends
            .get(backend)
            .filter(|_| self.backends.is_usable(backend))
        else {
            pass.hold("the leader cannot use the backend for its final sweep", 0);
            return Ok(());
        };
        let sealed = SealedEpochs::read(&self.metadata.local())?;
        let last = |task| SweepTask {
            pass: SweepPass::Final,
            ..task
        };
        let outstanding: Vec<_> = sealed.outstanding(backend).map(last).collect();
        if !self.sweep_last(&attached, stopped).await? {
            pass.hold("repeating the final sweep until it finds nothing", 0);
            return Ok(());
        }
        // A backend that returns to use needs its second sweeps and its identity.
        if !self.rule_out_return(backend, &row).await? {
            return Ok(());
        }
        for task in &outstanding {
            self.record(&attached, task).await?;
        }
        // Before the removal, so that the row has it tried again after a failure or a crash.
        attached.vacate().await?;
        self.set_removed(backend, &row).await
    }

    /// Whether an earlier try has come as far as the identity, which is deleted last.
    async fn is_vacated(&self, backend: BackendId, row: &BackendRecord) -> Result<bool, JobError> {
        match self.backends.get(backend) {
            Some(attached) if row.is_past_return() => {
                Ok(attached.check_identity().await? == Verdict::Missing)
            }
            _ => Ok(false),
        }
    }

    /// Makes the drain irreversible. Returns whether it is still the drain that was swept for, neither restarted nor
    /// cancelled.
    async fn rule_out_return(&self, backend: BackendId, swept: &BackendRecord) -> Result<bool, JobError> {
        let goal = DrainGoal::Vacate;
        if !swept.is_past_return() {
            self.compare_and_set(Command::DrainBackend(DrainBackend {
                backend,
                goal,
                keep: 1,
            }))
            .await?;
        }
        let row = queries::backend(&self.metadata.local(), backend)?;
        Ok(row.is_some_and(|row| row.state_index == swept.state_index && row.drain_goal() == Some(goal)))
    }

    /// The final sweep. It replaces all outstanding sweeps and also covers forgotten epochs, because the backend is
    /// never listed again. It counts only if it finds nothing, since a backend may acknowledge a delete and keep the
    /// data.
    async fn sweep_last(
        &self,
        attached: &AttachedBackend,
        stopped: &watch::Receiver<bool>,
    ) -> Result<bool, JobError> {
        // No earlier incarnation is in quarantine: that is an obstacle.
        match self
            .delete_unreferenced(attached, DeletingSweep::Drain, stopped)
            .await?
        {
            Swept::Clean => {}
            Swept::Wholly | Swept::Stopped => return Ok(false),
            Swept::Partly(error) => return Err(error.into()),
        }
        // A disk that is not mounted lists nothing, too.
        attached.confirm_identity().await?;
        Ok(true)
    }

    async fn set_removed(&self, backend: BackendId, row: &BackendRecord) -> Result<(), JobError> {
        let remove = SetBackendState {
            backend,
            from: BackendState::Draining,
            to: BackendState::Removed,
        };
        if self.compare_and_set(Command::SetBackendState(remove)).await? {
            tracing::warn!(backend = %row.name, abandoned = row.is_abandoned(), "backend removed; skipping its \
                second sweeps");
        }
        Ok(())
    }
}
