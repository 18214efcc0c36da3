//! Steps the jobs and backups of the members, or waits for their timers.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use node_cluster::backup::position::Position;
use node_storage::jobs::SteppedJob;
use node_storage::replicas::markers::Conflict;

use super::super::sim;
use super::{Member, Node, is_timed};

/// The pause between the steps of a job that a command waits for.
pub(crate) const STEP_PAUSE: Duration = Duration::from_millis(20);
/// How long the test waits in place of a step, when jobs run on their timers.
const JOB_TIME: Duration = Duration::from_secs(1);
/// Longer than the default `backup.log_interval`.
const BACKUP_TIME: Duration = Duration::from_secs(35);

impl Member {
    fn jobs(&self) -> Vec<SteppedJob> {
        self.running
            .parts
            .lock()
            .as_ref()
            .unwrap()
            .jobs
            .stepped()
            .to_vec()
    }

    fn job(&self, name: &str) -> SteppedJob {
        self.jobs().into_iter().find(|job| job.name == name).unwrap()
    }
}

impl Node {
    pub(crate) fn jobs(&self) -> Vec<SteppedJob> {
        self.own().jobs()
    }

    pub(crate) fn run_job(&self, name: &str) {
        if is_timed() {
            sim::sleep(JOB_TIME);
            return;
        }
        for member in self.members() {
            if name == "report" {
                member.catch_up();
            }
            member.runtime.block_on(member.job(name).step());
        }
    }

    /// Steps a job on every simulated member while `command` runs.
    pub(crate) fn run_job_during<T>(&self, name: &str, command: impl FnOnce() -> T) -> T {
        if is_timed() {
            return command();
        }
        let is_done = Arc::new(AtomicBool::new(false));
        let repeat = |member: &Member| {
            let job = member.job(name);
            let is_done = Arc::clone(&is_done);
            member.runtime.spawn(async move {
                while !is_done.load(Ordering::Relaxed) {
                    job.step().await;
                    tokio::time::sleep(STEP_PAUSE).await;
                }
            })
        };
        let tasks: Vec<_> = self.members().map(repeat).collect();
        let result = command();
        is_done.store(true, Ordering::Relaxed);
        for task in tasks {
            sim::finish(task);
        }
        result
    }

    pub(crate) fn back_up(&self) {
        self.try_back_up().unwrap();
    }

    pub(crate) fn try_back_up(&self) -> Result<(), node_server::lifecycle::AssembleError> {
        if is_timed() {
            sim::sleep(BACKUP_TIME);
            return Ok(());
        }
        for member in self.members() {
            let shipper = member
                .running
                .parts
                .lock()
                .as_ref()
                .unwrap()
                .shipper
                .clone()
                .unwrap();
            member.runtime.block_on(Box::pin(shipper.step()))?;
            while member.runtime.block_on(shipper.is_scrubbing()) {
                member.runtime.block_on(Box::pin(shipper.step()))?;
            }
        }
        Ok(())
    }

    pub(crate) fn flush_markers(&self) {
        for member in self.members() {
            member
                .runtime
                .block_on(Box::pin(member.running.markers.flush()))
                .unwrap();
        }
    }

    /// Kills, restarts and recoveries must never look like a rollback or a copy.
    pub(crate) fn expect_no_conflict(&self) {
        for member in self.members() {
            assert_eq!(Conflict::read(&member.running.metadata.local()).unwrap(), None);
        }
    }

    pub(crate) fn set_backup_position(&self, position: &Position) {
        let member = self.own();
        member
            .runtime
            .block_on(position.save(&member.running.metadata))
            .unwrap();
    }

    pub(crate) fn end_epoch(&self) {
        for member in self.members() {
            member.running.epochs.rotate();
        }
    }
}
