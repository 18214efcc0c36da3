//! Job status and control, and `garbage`.

use std::time::Duration;

use api_admin::AdminCaller;
use api_admin::proto::{ControlJobRequest, Job, JobAction};
use node_backend::fault::{Fault, When};
use node_backend::{ErrorKind, Operation};
use node_common::findings::Code;
use node_storage::jobs::{JobTimes, Jobs};
use node_storage::testing::{Options, World, bytes, until};

use super::admin_service;
use super::findings::shows;
use crate::base::error::Error;

const HOUR: Duration = Duration::from_secs(3600);

async fn control(world: &World, job: &str, action: JobAction) -> Result<(), Error> {
    let request = ControlJobRequest {
        job: job.to_owned(),
        action: action.into(),
    };
    admin_service(world)
        .control_job(&AdminCaller::without_role("ann".to_owned()), request)
        .await
}

async fn job(world: &World, name: &str) -> Job {
    let jobs = admin_service(world).jobs().await.unwrap();
    jobs.into_iter().find(|job| job.name == name).unwrap()
}

async fn with_garbage() -> World {
    let world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    world.delete("k").await.unwrap();
    world
}

async fn assert_held(world: &World, reason: &str) {
    world.jobs.collect().await;
    let garbage = admin_service(world).garbage().await.unwrap();
    assert_eq!(garbage.backends[0].attempts, 1);
    assert!(
        matches!(&garbage.held[..], [hold] if hold.reason.contains(reason)),
        "{garbage:?}"
    );
}

#[tokio::test]
async fn a_missing_action_is_named() {
    let world = World::new().await;
    for name in ["scrub", node_cluster::backup::position::JOB] {
        let error = control(&world, name, JobAction::Unknown).await.unwrap_err();
        assert_eq!(
            error.to_string(),
            "the field `action` is missing; set it to one of JOB_ACTION_PAUSE, JOB_ACTION_RESUME, JOB_ACTION_RUN"
        );
    }
    world.shutdown().await;
}

#[tokio::test]
async fn garbage_says_at_each_step_why_it_waits() {
    let mut world = World::new().await;
    world.put("k", &bytes(1, 100)).await.unwrap();
    let read = world.view().await;
    world.delete("k").await.unwrap();
    let times = Options::default().times;
    world.jobs.set_times(JobTimes {
        min_age: HOUR,
        ..times
    });
    assert_held(&world, "min_age").await;
    world.jobs.set_times(times);
    assert_held(&world, "a running read may need").await;
    drop(read);

    control(&world, "collect", JobAction::Pause).await.unwrap();
    assert_held(&world, "collect: paused, asked for by ann").await;
    assert!(shows(&world, Code::JobPaused).await);
    let problems = admin_service(&world).status().await.problems;
    assert!(
        problems
            .iter()
            .any(|problem| problem.what.contains("collect is paused"))
    );
    assert!(matches!(
        control(&world, "collect", JobAction::Run).await,
        Err(Error::Refused(_))
    ));
    assert!(matches!(
        control(&world, "other", JobAction::Run).await,
        Err(Error::NotFound(_))
    ));
    control(&world, "collect", JobAction::Resume).await.unwrap();
    assert!(!shows(&world, Code::JobPaused).await);

    let script = &world.backends[0].script;
    script.on(
        Operation::Delete,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Denied),
    );
    assert_held(&world, "failed").await;
    script.end_all();
    world.jobs.collect().await;
    let done = job(&world, "collect").await;
    assert_eq!((done.items, done.remaining, done.held), (1, Some(0), Vec::new()));
    world.finish().await;
}

#[tokio::test]
async fn an_epoch_is_shown_from_its_opening_to_its_second_sweep() {
    let world = with_garbage().await;
    let shown = || async {
        let garbage = admin_service(&world).garbage().await.unwrap();
        let (session, backend) = (&garbage.sessions[0], &garbage.backends[0]);
        [
            session.open_epochs,
            session.sealed_epochs,
            backend.first_sweeps,
            backend.second_sweeps,
        ]
    };
    assert_eq!(shown().await, [1, 0, 0, 0]);
    world.epochs.rotate();
    world.jobs.advance().await.unwrap();
    control(&world, "sweep", JobAction::Pause).await.unwrap();
    world.jobs.sweep_pass().await;
    assert_eq!(shown().await, [0, 1, 1, 0]);
    control(&world, "sweep", JobAction::Resume).await.unwrap();
    world.jobs.sweep_pass().await;
    assert_eq!(shown().await, [0, 1, 0, 1]);
    world.jobs.sweep_pass().await;
    assert_eq!(shown().await, [0; 4]);
    world.finish().await;
}

#[tokio::test]
async fn a_job_that_is_asked_to_run_does_not_wait_for_its_turn() {
    let mut world = with_garbage().await;
    world.jobs.set_times(JobTimes {
        tick: HOUR,
        ..Options::default().times
    });
    let jobs = Jobs::start(world.take_jobs());
    control(&world, "collect", JobAction::Run).await.unwrap();
    until("the deletion", || async {
        let job = job(&world, "collect").await;
        (job.items == 1).then_some(()).ok_or(format!("{job:?}"))
    })
    .await;
    jobs.stop().await;
    world.finish().await;
}
