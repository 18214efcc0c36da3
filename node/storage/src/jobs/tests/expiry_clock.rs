//! When the leader saves the expiry clock.

use std::time::Duration;

use raft_machine::queries;

use super::scanned_rows::rows_of_step;
use crate::jobs::clocks::keep_expiry_clock::KeepExpiryClock;
use crate::testing::{Options, World, bytes};

#[tokio::test]
#[cfg_attr(not(debug_assertions), ignore = "needs the fake system clock")]
async fn an_idle_cluster_saves_hourly() {
    let world = World::with(Options {
        bounded_expiry: true,
        ..Options::default()
    })
    .await;
    world.clock.install();
    let stored = || queries::expiry_clock(&world.metadata.local()).unwrap();
    let mut job = KeepExpiryClock::default();
    for (minutes, writes, is_saved) in [(0, 0, true), (2, 0, false), (60, 0, true), (2, 20, true)] {
        let before = stored();
        world.clock.advance(Duration::from_mins(minutes));
        for seed in 0..writes {
            world.put("k", &bytes(seed, 1)).await.unwrap();
        }
        rows_of_step(&world, &mut job).await;
        assert_eq!(
            stored() > before,
            is_saved,
            "after {minutes} minutes and {writes} writes"
        );
    }
    world.shutdown().await;
}

#[tokio::test]
async fn an_unsaved_clock_ignores_a_jump_across_the_start() {
    let earlier = World::with(Options {
        clock_behind: Duration::from_hours(60 * 24),
        ..Options::default()
    })
    .await;
    let next_day = queries::clock(&earlier.metadata.local())
        .unwrap()
        .plus_millis(86_400_000);
    let backup = earlier.back_up().await;
    let options = Options {
        bounded_expiry: true,
        ..Options::default()
    };
    let world = Box::pin(earlier.next_life(&mut backup.as_slice(), 0, options)).await;
    assert!(queries::clock(&world.metadata.local()).unwrap() > next_day);
    assert!(world.metadata.expiry_now().timestamp() < next_day);

    let save = world.metadata.first_expiry_save().unwrap().unwrap();
    world.metadata.execute(save).await.unwrap();
    assert!(queries::expiry_clock(&world.metadata.local()).unwrap().unwrap() < next_day);
    world.shutdown().await;
    earlier.shutdown().await;
}
