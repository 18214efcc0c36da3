//! Tests of how many small replicas are copied at once.

use super::remote::assign_owners;
use super::*;

/// Stalls the puts of second replicas, and expects this many at once.
async fn assert_concurrent_puts(world: World, expected: u64) {
    let blobs = put_many(&world, 50).await;
    let script = &world.backends[1].script;
    let stall = script.on(Operation::Put, When::Always, Fault::Stall);
    set_factor(&world, 2);
    let count = async {
        script.until_fired(stall, expected).await;
        // A commit gives further tasks the chance to start.
        resume(&world, JobId::Scrub).await;
        assert_eq!(script.fired(stall), expected);
        script.end(stall);
        script.release().await;
    };
    tokio::join!(world.jobs.replicate(), count);
    until_present(&world, &blobs, &[0, 1]).await;
    world.finish().await;
}

#[tokio::test]
async fn small_replicas_on_node_disks_share_slots() {
    let world = world(2, 1).await;
    assign_owners(&world);
    Box::pin(assert_concurrent_puts(world, 40)).await;
}

#[tokio::test]
async fn a_lowered_concurrency_is_exact() {
    let world = world(2, 1).await;
    assign_owners(&world);
    world.change_policy(|policy| policy.replication.concurrency = 2);
    Box::pin(assert_concurrent_puts(world, 2)).await;
}

#[tokio::test]
async fn requests_to_shared_directories_take_whole_slots() {
    for directory in 0..2 {
        let world = world(2, 1).await;
        assign_owners(&world);
        world.change_policy(|policy| policy.backends[directory].node = None);
        Box::pin(assert_concurrent_puts(world, 5)).await;
    }
}

#[tokio::test]
async fn each_node_disk_has_its_own_slots() {
    let world = world(2, 1).await;
    own_disks(&world);
    for number in 0..12 {
        put(&world, &format!("k{number}"), SMALL).await;
        world.change_policy(|policy| policy.backends.reverse());
    }
    let scripts = [0, 1].map(|disk| &world.backends[disk].script);
    let stalls = scripts.map(|script| (script, script.on(Operation::Put, When::Always, Fault::Stall)));
    set_factor(&world, 2);
    let count = async {
        for (script, stall) in stalls {
            script.until_fired(stall, 5).await;
        }
        for (script, stall) in stalls {
            assert_eq!(script.fired(stall), 5);
            script.end(stall);
            script.release().await;
        }
    };
    tokio::join!(world.jobs.replicate(), count);
    world.finish().await;
}
