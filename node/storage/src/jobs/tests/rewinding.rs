//! The `rewind-clock` job.

use std::time::Duration;

use bytes::Bytes;
use raft_machine::{history, queries};
use raft_types::commands::{ControlJob, JobChange, MoveCursor};
use raft_types::history::{HistoryChange, Window};
use raft_types::rules::JobRow;
use raft_types::{Command, MillisUtc, Outcome};
use tokio::sync::watch;
use tokio::time::Instant;

use crate::jobs::RestoreFloor;
use crate::jobs::clocks::rewind_clock::RewindClusterTime;
use crate::jobs::scheduling::runner::{Job, JobContext};
use crate::testing::{World, bytes};

/// Runs a step as if a rewind had been due for so many seconds. Returns cluster time.
async fn step(world: &World, seconds: Option<u64>) -> MillisUtc {
    let (_stop, stopped) = watch::channel(false);
    let mut turn = JobContext::new(world.jobs.shared.clone(), stopped);
    let due_since = seconds.map(|seconds| Instant::now() - Duration::from_secs(seconds));
    RewindClusterTime { due_since }.step(&mut turn).await.unwrap();
    queries::clock(&world.metadata.local()).unwrap()
}

async fn store_expiry_clock(world: &World, time: MillisUtc) {
    let job = JobRow::ExpiryClock.name();
    let from = queries::job(&world.metadata.local(), &job).unwrap().cursor;
    let to = Bytes::copy_from_slice(&time.0.to_be_bytes());
    let change = JobChange::MoveCursor(MoveCursor { from, to });
    let command = Command::ControlJob(ControlJob { job, change });
    assert_eq!(world.metadata.execute(command).await.unwrap(), Outcome::Done);
}

#[tokio::test]
async fn cluster_time_returns_once_the_expiry_clock_allows_it() {
    let world = World::new().await;
    let right = queries::clock(&world.metadata.local()).unwrap();
    let bucket = queries::buckets_after(&world.metadata.local(), None, 1).unwrap()[0].0;
    world.clock.set_ahead(Duration::from_hours(60 * 24));
    let window = Window {
        millis: 3_600_000,
        is_protected: false,
    };
    let command = Command::history(bucket, HistoryChange::SetWindow(window));
    assert_eq!(world.metadata.execute(command).await.unwrap(), Outcome::Done);
    world.put("k", &bytes(0, 10)).await.unwrap();
    world.clock.set_offset(0);

    let future = right.plus_millis(86_400_000);
    let floor = RestoreFloor {
        time_ms: future.0,
        reason: String::new(),
    };
    let command = floor.command(&world.metadata.local()).unwrap();
    world.metadata.execute(command).await.unwrap();
    assert!(step(&world, Some(5)).await > future, "no expiry clock");
    store_expiry_clock(&world, future).await;
    assert!(step(&world, Some(5)).await > future, "the expiry clock is ahead");
    store_expiry_clock(&world, right).await;
    assert!(step(&world, None).await > future, "not confirmed");
    assert!(step(&world, Some(5)).await < future);

    assert!(history::needs_merge(&world.metadata.local(), bucket).unwrap());
    step(&world, None).await;
    let record = history::record(&world.metadata.local(), bucket).unwrap();
    assert!(record.complete_from < future);
    assert!(record.newest_mark.unwrap() < future);
    let floor = RestoreFloor::read(&world.metadata.local()).unwrap();
    assert!((right.0..future.0).contains(&floor.time_ms));
}
