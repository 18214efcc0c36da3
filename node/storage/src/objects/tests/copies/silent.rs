//! Writes while the node of a disk does not respond to the leader.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use raft_types::NodeName;

use super::*;
use crate::testing::{TestBody, conditions};

/// Makes the first backend the disk of a silent node.
fn silence(world: &World, now: Instant) {
    let node = NodeName::new("frozen").unwrap();
    world.change_policy(|policy| policy.backends[0].node = Some(node.clone()));
    world.attached.set_silent_nodes(&BTreeSet::from([node]), now);
}

#[tokio::test]
async fn silent_disk_is_avoided_until_its_node_responds() {
    let world = world(3, 2, 2).await;
    silence(&world, Instant::now());
    assert_eq!(store(&world, "during", SMALL).await, [1, 2]);
    world.attached.set_silent_nodes(&BTreeSet::new(), Instant::now());
    assert_eq!(store(&world, "after", SMALL).await, [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn silent_disk_is_used_if_needed() {
    let world = world(2, 2, 2).await;
    silence(&world, Instant::now());
    // It also fails its probe.
    world.backends[0].script.on(Operation::Get, When::Always, REFUSED);
    assert_eq!(store(&world, "k", SMALL).await, [1, 0]);
    world.backends[0].script.end_all();
    world.finish().await;
}

#[tokio::test]
async fn long_silence_calls_for_a_probe() {
    let world = world(2, 2, 2).await;
    let start = Instant::now();
    silence(&world, start);
    assert!(world.attached.long_silent(start).is_empty());
    let later = start + Duration::from_secs(10);
    silence(&world, later);
    let due = world.attached.long_silent(later);
    assert_eq!(due, BTreeSet::from([world.backends[0].id]));
    assert!(
        world
            .attached
            .long_silent(start + Duration::from_secs(20))
            .is_empty()
    );
    assert_eq!(world.attached.long_silent(start + Duration::from_secs(30)), due);
    world.finish().await;
}

#[tokio::test]
async fn waiting_write_moves_to_a_spare() {
    let mut world = world(3, 2, 2).await;
    let stall = on_puts(&world, 0, Fault::Stall);
    let body = TestBody::of(&bytes(1, SMALL));
    let put = world.begin_put("k", body, conditions()).await;
    world.backends[0].script.until_fired(stall, 1).await;
    silence(&world, Instant::now());
    put.await.unwrap().unwrap();
    assert_eq!(work(&world), []);
    world.backends[0].script.end_all();
    world.backends[0].script.release().await;
    world.assert_handed_over().await;
    assert_eq!(holders(&world, "k"), [1, 2]);
    world.finish().await;
}

#[tokio::test]
async fn silent_disk_still_counts_if_the_spare_fails() {
    let world = world(3, 2, 2).await;
    let stall = on_puts(&world, 0, Fault::Stall);
    let refusal = on_puts(&world, 2, REFUSED);
    let body = TestBody::of(&bytes(1, SMALL));
    let put = world.begin_put("k", body, conditions()).await;
    world.backends[0].script.until_fired(stall, 1).await;
    silence(&world, Instant::now());
    world.backends[2].script.until_fired(refusal, 1).await;
    world.backends[0].script.end_all();
    world.backends[0].script.release().await;
    put.await.unwrap().unwrap();
    assert_eq!(holders(&world, "k"), [0, 1]);
    world.finish().await;
}

#[tokio::test]
async fn an_upload_leaves_its_silent_disk() {
    let world = world(3, 2, 2).await;
    let upload = world.create_upload("k", None).await;
    silence(&world, Instant::now());
    let body = TestBody::of(&bytes(1, SMALL));
    world.part("k", &upload, 1, body).await.unwrap();
    // The first two also hold the object of the set-up.
    assert_eq!(
        [0, 1, 2].map(|backend| world.attempts_on(backend).len()),
        [1, 2, 1]
    );
    world.abort("k", &upload).await.unwrap();
    world.finish().await;
}
