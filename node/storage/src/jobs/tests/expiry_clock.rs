//! When the leader saves the expiry clock.

use std::time::Duration;

use raft_machine::queries;

use super::scanned_rows::rows_of_step;
use crate::jobs::keep_expiry_clock::KeepExpiryClock;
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
