//! Tests of the waits that end on an event instead of a timer.

use std::pin::pin;
use std::time::Duration;

use futures_util::FutureExt;
use raft_types::commands::JobChange;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::running_job::RunningJob;
use crate::jobs::backends::compare_disks::CompareDisks;
use crate::jobs::reporting::report::SendReports;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope, run_request};
use crate::jobs::{AfterRecovery, JobError, JobId, Shared};
use crate::testing::World;

/// Longer than a tick of either wait.
const QUIET: Duration = Duration::from_millis(400);
const SOON: Duration = Duration::from_secs(30);

/// Has no timer, and reports whether each of its steps was requested.
struct OnRequest(mpsc::UnboundedSender<bool>);

impl Job for OnRequest {
    const SCOPE: Scope = Scope::Controlled(JobId::Lifecycle);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, _: &Shared) {
        std::future::pending::<()>().await;
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        self.0.send(turn.requested).unwrap();
        Ok(())
    }
}

#[tokio::test]
async fn each_run_request_wakes_a_waiting_job() {
    let world = World::new().await;
    let (sender, mut steps) = mpsc::unbounded_channel();
    let job = RunningJob::start(&world, OnRequest(sender));
    for _ in 0..2 {
        assert!(timeout(QUIET, steps.recv()).await.is_err());
        let request = JobId::Lifecycle.control(JobChange::Run);
        world.metadata.execute(request).await.unwrap();
        assert_eq!(timeout(SOON, steps.recv()).await, Ok(Some(true)));
    }
    job.stop().await;
}

#[tokio::test]
async fn a_run_request_waits_for_no_tick() {
    let world = World::new().await;
    let mut requested = pin!(run_request(OnRequest::SCOPE, &world.jobs.shared));
    assert_eq!(requested.as_mut().now_or_never(), None);
    let request = JobId::Lifecycle.control(JobChange::Run);
    world.metadata.execute(request).await.unwrap();
    assert_eq!(requested.now_or_never(), Some(()));
}

#[tokio::test]
async fn a_due_report_waits_for_no_tick() {
    let world = World::new().await;
    let mut job = SendReports::default();
    world.local_status.report_due.notify_one();
    assert_eq!(job.wait(&world.jobs.shared).now_or_never(), Some(()));
}

#[tokio::test]
async fn disks_job_sleeps_until_a_disk_is_suspected() {
    let world = World::new().await;
    let shared = &world.jobs.shared;
    let mut job = CompareDisks::default();
    // Attaching a backend wakes it once.
    timeout(SOON, job.wait(shared)).await.unwrap();
    assert!(timeout(QUIET, job.wait(shared)).await.is_err());
    shared.backends.all()[0].condition.suspect();
    timeout(SOON, job.wait(shared)).await.unwrap();
}
