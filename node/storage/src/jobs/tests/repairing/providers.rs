//! Tests of how many small replicas are copied to providers at once.

use raft_types::records::{BackendState, StorageClass};

use super::classes::define;
use super::walking::set_state;
use super::*;
use crate::objects::extra_slots::SmallTransfer;
use crate::replicas::ListedBackend;

/// More than a pool has tasks for its regular slots.
const BLOBS: usize = 40;

/// A world with a directory and a provider, in this order.
async fn with_provider() -> World {
    let world = world(2, 1).await;
    world.change_policy(|policy| policy.backends[1].is_provider = true);
    world
}

fn to_provider(world: &World) -> SmallTransfer {
    SmallTransfer {
        providers: vec![world.backends[1].id],
        store: None,
        bytes: 0,
        working_memory: 0,
    }
}

fn window(world: &World) -> usize {
    world.jobs.shared.extra_slots.window(&to_provider(world))
}

fn open_window(world: &World) {
    let extra_slots = &world.jobs.shared.extra_slots;
    for _ in 0..BLOBS {
        extra_slots.record_success(&to_provider(world), Duration::ZERO);
    }
}

/// Runs `job` with an open window, and expects this many puts to the provider at once.
async fn assert_concurrent_puts(world: &World, job: impl Future<Output = ()>, expected: usize) {
    open_window(world);
    let script = &world.backends[1].script;
    let stall = script.on(Operation::Put, When::Always, Fault::Stall);
    let count = async {
        script.until_fired(stall, expected as u64).await;
        // A commit gives further tasks the chance to start.
        resume(world, JobId::Scrub).await;
        assert_eq!(script.fired(stall), expected as u64);
        script.end(stall);
        script.release().await;
    };
    tokio::join!(Box::pin(job), count);
}

/// Gives the blobs a second replica, and expects this many puts at once.
async fn assert_concurrent_repairs(world: World, blobs: &[BlobId], expected: usize) {
    set_factor(&world, 2);
    assert_concurrent_puts(&world, world.jobs.replicate(), expected).await;
    until_present(&world, blobs, &[0, 1]).await;
    world.finish().await;
}

#[tokio::test]
async fn a_drain_uses_extra_slots_and_confirms_each_copy() {
    let world = with_provider().await;
    let blobs = put_many(&world, BLOBS).await;
    set_state(&world, 0, BackendState::Active, BackendState::Draining).await;
    let script = &world.backends[1].script;
    // This fault only counts the requests.
    let heads = script.on(Operation::Head, When::Always, Fault::IgnoreRange);
    assert_concurrent_puts(&world, world.jobs.replicate(), BLOBS).await;
    until_present(&world, &blobs, &[1]).await;
    assert_eq!(script.fired(heads), BLOBS as u64);
    world.finish().await;
}

#[tokio::test]
async fn a_class_move_uses_extra_slots() {
    let world = with_provider().await;
    let blobs = put_many(&world, BLOBS).await;
    define(&world, StorageClass::Standard, Some(&[1]), 1, None);
    assert_concurrent_puts(&world, world.jobs.replicate(), BLOBS).await;
    until_present(&world, &blobs, &[1]).await;
    world.finish().await;
}

#[tokio::test]
async fn class_moves_in_flight_count_against_the_housekeeping_share() {
    let world = with_provider().await;
    let blobs = put_many(&world, BLOBS).await;
    let budget = node_common::Budget {
        name: "heads".to_owned(),
        limit: raft_types::records::Limit::new([raft_types::records::Resource::Head], 1024),
    };
    world.change_policy(|policy| {
        let name = policy.backends[1].name.clone();
        policy.budgets.entry(name).or_default().budgets = vec![budget];
        policy.maintenance.housekeeping_share = 8.0 / 1024.0;
    });
    define(&world, StorageClass::Standard, Some(&[1]), 1, None);
    // No HEAD is sent while the puts stall, so the usage alone would admit every blob.
    assert_concurrent_puts(&world, world.jobs.replicate(), 8).await;
    let moved = blobs.iter().filter(|blob| present(&world, **blob).contains(&1));
    assert_eq!(moved.count(), 8);
    world.finish().await;
}

#[tokio::test]
async fn a_throttled_head_is_retried_and_never_skipped() {
    let throttled = Fault::FailBefore(|| ErrorKind::Throttled { retry_after: None });
    for (when, expected) in [(When::First(2), vec![1]), (When::Always, vec![0])] {
        let world = with_provider().await;
        let blob = put(&world, "k", 100).await;
        set_state(&world, 0, BackendState::Active, BackendState::Draining).await;
        let script = &world.backends[1].script;
        // This fault only counts the requests.
        let puts = script.on(Operation::Put, When::Always, Fault::IgnoreRange);
        let heads = script.on(Operation::Head, when, throttled.clone());
        world.jobs.replicate().await;
        assert_eq!(present(&world, blob), expected);
        if when != When::Always {
            assert_eq!((script.fired(puts), script.fired(heads)), (1, 2));
        }
        script.end(heads);
        world.finish().await;
    }
}

#[tokio::test]
async fn the_offsite_copy_uses_extra_slots_beside_clients() {
    let world = with_provider().await;
    world.change_policy(|policy| policy.backends[1].domain = Some(ListedBackend::OFFSITE.to_owned()));
    let blobs = put_many(&world, BLOBS).await;
    let background = node_common::BackgroundSettings {
        share: 0.6,
        ..node_common::BackgroundSettings::default()
    };
    world.attached.pace().configure(background);
    world.attached.pace().set_clients_active(true);
    assert_concurrent_puts(&world, world.jobs.repair(), BLOBS).await;
    until_present(&world, &blobs, &[0, 1]).await;
    world.finish().await;
}

#[tokio::test]
async fn small_copies_leave_half_of_max_connections() {
    let world = with_provider().await;
    let blobs = put_many(&world, BLOBS).await;
    let name = &world.attached.policy().backends[1].name;
    world.attached.share_connections(name, 40);
    // Five of the twenty are left for the regular slots of `repair`.
    Box::pin(assert_concurrent_repairs(world, &blobs, 15)).await;
}

#[tokio::test]
async fn a_changed_concurrency_is_exact() {
    for concurrency in [2, 7] {
        let world = with_provider().await;
        let blobs = put_many(&world, 12).await;
        world.change_policy(|policy| policy.replication.concurrency = concurrency);
        Box::pin(assert_concurrent_repairs(world, &blobs, concurrency)).await;
    }
}

#[tokio::test]
async fn large_copies_get_no_extra_slots() {
    let world = with_provider().await;
    let mut blobs = Vec::new();
    for number in 0..7 {
        blobs.push(put(&world, &format!("k{number}"), 270_000).await);
    }
    Box::pin(assert_concurrent_repairs(world, &blobs, 5)).await;
}

#[tokio::test]
async fn no_extra_slots_without_extra_requests() {
    let world = with_provider().await;
    let blobs = put_many(&world, 12).await;
    world.attached.set_extra_requests(false);
    Box::pin(assert_concurrent_repairs(world, &blobs, 5)).await;
}

#[tokio::test]
async fn a_disk_with_a_budget_gets_no_extra_slots() {
    let world = with_provider().await;
    let blobs = put_many(&world, 12).await;
    world.limit_egress(0, 1 << 30);
    Box::pin(assert_concurrent_repairs(world, &blobs, 5)).await;
}

#[tokio::test]
async fn copies_open_the_window_and_failures_close_it() {
    let throttled = Fault::FailBefore(|| ErrorKind::Throttled { retry_after: None });
    for (backend, operation) in [(0, Operation::Get), (1, Operation::Put)] {
        let world = with_provider().await;
        let blobs = put_many(&world, 12).await;
        set_factor(&world, 2);
        world.change_policy(|policy| policy.breaker.enabled = false);
        open_window(&world);
        let before = window(&world);
        let script = &world.backends[backend].script;
        let rule = script.on(operation, When::Always, throttled.clone());
        world.jobs.replicate().await;
        let after_failures = window(&world);
        assert!(after_failures <= before / 8, "{after_failures} of {before}");

        script.end(rule);
        world.jobs.replicate().await;
        until_present(&world, &blobs, &[0, 1]).await;
        assert!(window(&world) > after_failures);
        world.finish().await;
    }
}
