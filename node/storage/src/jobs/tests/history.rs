//! The `history` job follows the settings, and shortens a window only as far as a write needs it. Its garbage is
//! backdated.

use std::time::Duration;

use api_s3::port::WriteConditions;
use raft_machine::{history, queries};
use raft_types::BucketId;
use raft_types::current::{Command, Outcome};
use raft_types::history::{HistoryChange, HistoryRecord, Window};
use raft_types::limits::CONFIRM_ROWS;
use tokio::sync::watch;

use crate::jobs::JobTimes;
use crate::jobs::history::History;
use crate::jobs::runner::{Job, Turn};
use crate::testing::{Options, TestBody, World, bytes};

fn bucket(world: &World) -> BucketId {
    queries::buckets_after(&world.metadata.local(), None, 1).unwrap()[0].0
}

/// Runs the job in a later millisecond than the last command.
async fn step(world: &World) -> HistoryRecord {
    tokio::time::sleep(Duration::from_millis(2)).await;
    let (_stop, stopped) = watch::channel(false);
    let mut turn = Turn::new(world.jobs.shared.clone(), stopped);
    History::default().step(&mut turn).await.unwrap();
    history::record(&world.metadata.local(), bucket(world)).unwrap()
}

async fn set_window(world: &World, is_protected: bool) {
    let window = Window {
        millis: 3_600_000,
        is_protected,
    };
    let command = Command::history(bucket(world), HistoryChange::SetWindow(window));
    assert_eq!(world.metadata.execute(command).await.unwrap(), Outcome::Done);
}

#[tokio::test]
async fn buckets_follow_the_default_window() {
    let world = World::new().await;
    world.change_policy(|policy| policy.history_window = Duration::from_hours(1));
    assert_eq!(step(&world).await.window_millis, 3_600_000);
    world.put("k", &bytes(0, 10)).await.unwrap();
    world.delete("k").await.unwrap();
    assert_eq!(step(&world).await.versions, 1);
    world.change_policy(|policy| policy.history_window = Duration::ZERO);
    assert_eq!(step(&world).await.versions, 0);
    world.finish().await;
}

#[tokio::test]
async fn a_lagging_expiry_clock_keeps_only_protected_history_from_writes() {
    let world = World::with(Options {
        bounded_expiry: true,
        ..Options::default()
    })
    .await;
    set_window(&world, true).await;
    step(&world).await;
    world.clock.set_ahead(Duration::from_hours(1000));
    for seed in 0..4 {
        step(&world).await;
        world.put("k", &bytes(seed, 10_000)).await.unwrap();
    }
    world.clock.set_ahead(Duration::from_hours(2000));
    let name = world.attached.policy().backends[0].name.clone();
    let used = world.attached.candidates(&world.metadata.local()).unwrap()[0].used;
    world.attached.quotas().adopt(0, [(name, used)].into());
    world.put("small", &bytes(0, 5_000)).await.unwrap_err();
    assert_eq!(step(&world).await.versions, 3);

    set_window(&world, false).await;
    world.put("small", &bytes(0, 5_000)).await.unwrap_err();
    assert!(step(&world).await.versions < 3);
    world.shutdown().await;
}

#[tokio::test]
async fn only_a_sent_write_that_can_fit_shortens_an_unprotected_window() {
    let world = World::new().await;
    set_window(&world, false).await;
    for seed in 0..4 {
        step(&world).await;
        world.put("k", &bytes(seed, 10_000)).await.unwrap();
    }
    let name = world.attached.policy().backends[0].name.clone();
    let used = world.attached.candidates(&world.metadata.local()).unwrap()[0].used;
    world.attached.quotas().adopt(0, [(name, used)].into());
    assert_eq!(step(&world).await.versions, 3);
    for size in [39_000, 100_000] {
        world.put("large", &bytes(0, size)).await.unwrap_err();
        assert_eq!(step(&world).await.versions, 3);
    }

    let (feeder, partial) = TestBody::fed(25_000);
    feeder.send(bytes(0, 10));
    drop(feeder);
    // This one never ends, so it must be refused unread.
    let (_feeder, oversized) = TestBody::fed(100_000);
    for body in [partial, oversized] {
        world
            .put_body("unsent", body, WriteConditions::default())
            .await
            .unwrap_err();
        assert_eq!(step(&world).await.versions, 3);
    }

    set_window(&world, true).await;
    world.put("small", &bytes(0, 5_000)).await.unwrap_err();
    assert_eq!(step(&world).await.versions, 3);
    let problems = world.jobs.shared.own_report().about.problems;
    assert!(problems.concat().contains("protected history"), "{problems:?}");

    set_window(&world, false).await;
    world.put("small", &bytes(0, 5_000)).await.unwrap_err();
    assert!(step(&world).await.shortened.is_some());
    // The garbage of the first step counts as space.
    assert_eq!(step(&world).await.versions, 2);
    world.finish().await;
}

#[tokio::test]
async fn backdated_garbage_is_collected_behind_a_page_of_young_rows() {
    let mut world = World::with(Options {
        times: JobTimes {
            min_age: Duration::from_hours(1),
            max_age: Duration::from_hours(2),
            ..Options::default().times
        },
        clock_behind: Duration::from_hours(2),
        ..Options::default()
    })
    .await;
    set_window(&world, false).await;
    world.put("old", &bytes(0, 50)).await.unwrap();
    world.delete("old").await.unwrap();
    let old = world.attempts_on(0);

    world.clock.set_behind(Duration::ZERO);
    // A replaced part becomes garbage at once.
    let upload = world.create_upload("young", None).await;
    for _ in 0..=CONFIRM_ROWS {
        let body = TestBody::of(&bytes(1, 50));
        world.part("young", &upload, 1, body).await.unwrap();
    }
    assert_eq!(step(&world).await.versions, 0);
    assert_eq!(world.rows().garbage.len(), CONFIRM_ROWS + 1);

    let young = &world.attempts_on(0) - &old;
    world.jobs.collect().await;
    assert_eq!(world.attempts_on(0), young);
    world.jobs.set_times(Options::default().times);
    world.finish().await;
}
