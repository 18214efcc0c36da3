//! Tests of the runner: start, stop, failures and panics.

use std::sync::Arc;
use std::time::Duration;

use raft_machine::RecoveryHold;
use raft_time::FakeClock;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, timeout};

use crate::jobs::scheduling::runner::{self, Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, BackgroundTask, BackgroundTasks, JobError, LocalNodeStatus, StepError};
use crate::testing::{Options, World};

const INTERVAL: Duration = Duration::from_millis(10);

/// A running step. It ends with the outcome that is sent, and panics if this is dropped.
type Step = oneshot::Sender<Result<(), StepError>>;

struct Scripted<const AT_ONCE: bool>(mpsc::UnboundedSender<Step>);

impl<const AT_ONCE: bool> BackgroundTask for Scripted<AT_ONCE> {
    const NAME: &'static str = "scripted";
    const STARTS_AT_ONCE: bool = AT_ONCE;

    async fn wait(&mut self) {
        tokio::time::sleep(INTERVAL).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let (step, outcome) = oneshot::channel();
        self.0.send(step).unwrap();
        outcome.await.unwrap()
    }
}

fn spawn<const AT_ONCE: bool>(tasks: &mut BackgroundTasks) -> mpsc::UnboundedReceiver<Step> {
    let (started, steps) = mpsc::unbounded_channel();
    tasks.spawn(Scripted::<AT_ONCE>(started));
    steps
}

async fn next(steps: &mut mpsc::UnboundedReceiver<Step>) -> Step {
    let started = timeout(Duration::from_secs(30), steps.recv()).await;
    started.unwrap().unwrap()
}

fn new_status() -> Arc<LocalNodeStatus> {
    Arc::new(LocalNodeStatus::new(
        "/".into(),
        String::new(),
        raft_time::monotonic(),
        Arc::default(),
    ))
}

fn problems(status: &LocalNodeStatus) -> String {
    status.describe(0, 0).problems.join("\n")
}

#[tokio::test(start_paused = true)]
async fn first_step_starts_at_once_or_after_one_wait() {
    let mut tasks = BackgroundTasks::new(new_status());
    let began = Instant::now();
    let mut early = spawn::<true>(&mut tasks);
    let mut late = spawn::<false>(&mut tasks);
    let _early_step = next(&mut early).await;
    assert_eq!(began.elapsed(), Duration::ZERO);
    let _late_step = next(&mut late).await;
    assert!(began.elapsed() >= INTERVAL);
    tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn shutdown_cancels_a_hung_step() {
    let status = new_status();
    let mut tasks = BackgroundTasks::new(Arc::clone(&status));
    let mut steps = spawn::<true>(&mut tasks);
    let step = next(&mut steps).await;
    timeout(INTERVAL, tasks.shutdown()).await.unwrap();
    assert!(step.is_closed());
    assert_eq!(problems(&status), "");
}

#[tokio::test]
async fn task_runs_during_a_hold_and_without_a_leader() {
    let original = World::new().await;
    let backup = original.back_up().await;
    let world = Box::pin(original.next_life(&mut backup.as_slice(), 0, Options::default())).await;
    assert!(
        RecoveryHold::on(&world.metadata.local(), "scripted")
            .unwrap()
            .is_some()
    );
    let mut tasks = BackgroundTasks::new(Arc::clone(&world.local_status));
    let mut steps = spawn::<true>(&mut tasks);
    let during_hold = next(&mut steps).await;

    world.shutdown().await;
    during_hold.send(Ok(())).unwrap();
    let without_leader = next(&mut steps).await;
    assert!(!without_leader.is_closed());
    tasks.shutdown().await;
    original.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn lasting_failure_appears_and_clears() {
    Arc::new(FakeClock::default()).install_for_node();
    let status = new_status();
    let mut tasks = BackgroundTasks::new(Arc::clone(&status));
    let mut steps = spawn::<true>(&mut tasks);
    next(&mut steps).await.send(Err("no route".into())).unwrap();
    let retry = next(&mut steps).await;
    assert_eq!(problems(&status), "");

    tokio::time::advance(Duration::from_secs(60)).await;
    assert_eq!(problems(&status), "job scripted keeps failing: no route");

    retry.send(Ok(())).unwrap();
    let _step = next(&mut steps).await;
    assert_eq!(problems(&status), "");
    tasks.shutdown().await;
}

#[tokio::test(start_paused = true)]
async fn panicked_task_is_named_and_stays_stopped() {
    let status = new_status();
    let mut tasks = BackgroundTasks::new(Arc::clone(&status));
    let mut steps = spawn::<true>(&mut tasks);
    let mut other_steps = spawn::<false>(&mut tasks);
    drop(next(&mut steps).await);
    assert!(steps.recv().await.is_none());
    let _other_step = next(&mut other_steps).await;
    assert!(problems(&status).contains("job scripted has panicked"));
    assert_eq!(status.describe(0, 0).findings()[0].code.name(), "job-panicked");
    tasks.shutdown().await;
}

struct Panicking;

impl Job for Panicking {
    const SCOPE: Scope = Scope::EveryNode("broken");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn step(&mut self, _: &mut JobContext) -> Result<(), JobError> {
        panic!("as planned")
    }
}

#[tokio::test]
async fn panicked_job_is_named() {
    let world = World::new().await;
    let (_stop, stopped) = watch::channel(false);
    let job = tokio::spawn(runner::run(Panicking, world.jobs.shared.clone(), stopped));
    assert!(job.await.unwrap_err().is_panic());
    assert!(problems(&world.local_status).contains("job broken has panicked"));
    world.shutdown().await;
}
