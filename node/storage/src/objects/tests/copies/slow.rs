//! Requests that wait for a disk when it is found to be slow.

use super::*;
use crate::replicas::DiskFault;
use crate::testing::{TestBody, conditions};

fn mark_slow(world: &World) {
    let disk = world.attached.get(world.backends[0].id).unwrap();
    disk.condition.set_fault(Some(DiskFault::Slow));
}

async fn release(world: &World) {
    world.backends[0].script.end_all();
    world.backends[0].script.release().await;
}

#[tokio::test]
async fn a_write_of_any_size_leaves_a_slow_disk() {
    for size in [SMALL, MEDIUM, 17 << 20] {
        let mut world = world(3, 2, 2).await;
        let stall = on_puts(&world, 0, Fault::Stall);
        let body = bytes(1, size);
        let put = world.begin_put("k", TestBody::of(&body), conditions()).await;
        world.backends[0].script.until_fired(stall, 1).await;
        mark_slow(&world);
        put.await.unwrap().unwrap();
        assert_eq!(holders(&world, "k"), [1, 2], "{size}");
        world.backends[1].script.on(Operation::Get, When::Always, REFUSED);
        assert!(world.get("k").await.unwrap() == body);
        world.backends[1].script.end_all();
        release(&world).await;
        world.assert_handed_over().await;
        world.finish().await;
    }
}

#[tokio::test]
async fn a_write_without_a_spare_waits_for_the_slow_disk() {
    let world = world(2, 2, 2).await;
    let stall = on_puts(&world, 0, Fault::Stall);
    let put = world
        .begin_put("k", TestBody::of(&bytes(1, LARGE)), conditions())
        .await;
    world.backends[0].script.until_fired(stall, 1).await;
    mark_slow(&world);
    let disk = world.attached.get(world.backends[0].id).unwrap();
    while !disk.condition.take_suspicion() {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
    release(&world).await;
    put.await.unwrap().unwrap();
    assert_eq!(holders(&world, "k"), [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn a_slow_zone_is_used_only_if_the_spread_requires_it() {
    let world = world(3, 2, 2).await;
    share_a_domain(&world, [1, 2]);
    world.change_policy(|policy| policy.backends[1].node = Some("node".parse().unwrap()));
    mark_slow(&world);
    for (zones, expected) in [(1, [1, 2]), (2, [1, 0])] {
        let spread = node_common::MinSpread { machines: 2, zones };
        world.attached.set_min_spread(spread);
        assert_eq!(store(&world, &format!("k{zones}"), SMALL).await, expected);
    }
    world.finish().await;
}
