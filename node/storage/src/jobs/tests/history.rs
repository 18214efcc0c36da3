//! The `history` job follows the settings, and shortens a window only as far as a write needs it.

use std::time::Duration;

use raft_machine::{history, queries};
use raft_types::BucketId;
use raft_types::current::{Command, Outcome};
use raft_types::history::{HistoryChange, HistoryRecord, Window};
use tokio::sync::watch;

use crate::jobs::history::History;
use crate::jobs::runner::{Job, Turn};
use crate::testing::{World, bytes};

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
async fn only_a_write_that_can_fit_shortens_an_unprotected_window() {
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

    set_window(&world, true).await;
    world.put("small", &bytes(0, 5_000)).await.unwrap_err();
    assert_eq!(step(&world).await.versions, 3);
    let problems = world.jobs.shared.own_report().about.problems;
    assert!(problems.concat().contains("protected history"), "{problems:?}");

    set_window(&world, false).await;
    assert!(step(&world).await.shortened.is_some());
    // The garbage of the first step counts as space.
    assert_eq!(step(&world).await.versions, 2);
    world.finish().await;
}
