//! Placement, rebalancing and garbage collection follow the free space that nodes report.

use std::time::Duration;

use node_planner::RoutingStrategy;
use raft_machine::queries;

use crate::jobs::{JobTimes, RebalancePlan};
use crate::node_report::{About, DiskSpace};
use crate::replicas::BackupSizes;
use crate::testing::{Options, World, bytes};

const GIB: u64 = 1 << 30;

async fn world(routing: RoutingStrategy) -> World {
    let world = World::with(Options {
        backends: 2,
        ..Options::default()
    })
    .await;
    world.change_policy(|policy| {
        policy.routing = routing;
        policy.maintenance.rebalance.strategy = RoutingStrategy::Spread;
    });
    world
}

/// Reports the usable bytes of the first backends.
fn report(world: &World, usable: &[u64]) {
    let rows = queries::backends(&world.metadata.local()).unwrap();
    let disks = rows.iter().zip(usable).map(|((_, row), &usable)| {
        (
            row.name.to_string(),
            DiskSpace {
                preallocated: 0,
                deficit: 0,
                lacks_inodes: false,
                holds_cache: false,
                usable,
                reserve: 1000,
                total: usable.saturating_add(GIB),
            },
        )
    });
    let node = About {
        disks: disks.collect(),
        ..About::default()
    };
    world.jobs.shared.follow_load(&[node]).unwrap();
}

async fn put(world: &World, count: u64) -> [usize; 2] {
    for n in 0..count {
        world.put(&format!("k{n:02}"), &bytes(n, 5000)).await.unwrap();
    }
    [0, 1].map(|backend| world.attempts_on(backend).len())
}

#[tokio::test]
async fn writes_go_elsewhere_and_then_name_the_cause() {
    let world = world(RoutingStrategy::Pack).await;
    // The first write uses up the reported space.
    report(&world, &[8000, GIB]);
    assert_eq!(put(&world, 3).await, [1, 2]);
    report(&world, &[0, 0]);
    let error = world.put("more", &bytes(0, 10)).await.unwrap_err();
    assert!(error.to_string().contains("store objects are full"), "{error}");
    world.delete("k00").await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn writes_stop_before_metadata_fills_a_majority() {
    let world = world(RoutingStrategy::Pack).await;
    let node = |disk_free| About {
        disk_free,
        disk_reserve: GIB,
        ..About::default()
    };
    world.jobs.shared.follow_load(&[0, GIB, GIB].map(node)).unwrap();
    put(&world, 1).await;
    world.jobs.shared.follow_load(&[0, 0, GIB].map(node)).unwrap();
    let error = world.put("empty", &bytes(0, 0)).await.unwrap_err();
    assert!(error.to_string().contains("metadata are full"), "{error}");
    world.delete("k00").await.unwrap();
    world.finish().await;
}

#[tokio::test]
async fn spread_weighs_disks_by_capacity_except_beside_an_unlimited_backend() {
    for (usable, expected) in [(&[GIB, 3 * GIB][..], [5, 15]), (&[GIB], [10, 10])] {
        let world = world(RoutingStrategy::Spread).await;
        report(&world, usable);
        assert_eq!(put(&world, 20).await, expected);
        world.finish().await;
    }
}

#[tokio::test]
async fn rebalancing_fills_an_empty_disk_by_its_capacity() {
    let world = world(RoutingStrategy::Pack).await;
    put(&world, 8).await;
    report(&world, &[GIB, 3 * GIB]);
    let plan = RebalancePlan::new(&world.jobs.shared.backends, &world.metadata.local()).unwrap();
    assert_eq!(plan.balance.bytes_to_move().div_ceil(plan.mean_bytes), 6);
    assert!(plan.balance.imbalance > 0.9, "{plan:?}");
    world.finish().await;
}

#[tokio::test]
async fn pressure_shortens_the_retention_of_garbage_but_respects_reads() {
    let mut world = world(RoutingStrategy::Pack).await;
    let times = world.jobs.shared.times;
    world.jobs.set_times(JobTimes {
        min_age: Duration::from_hours(1),
        ..JobTimes::default()
    });
    report(&world, &[0, GIB]);
    let read = world.metadata.reads().register(1);
    let horizon = |backend: usize| {
        world
            .jobs
            .shared
            .garbage_horizon(world.backends[backend].id, &[])
            .unwrap()
    };
    assert!(horizon(0).min_age < 60_000 && horizon(0).backup_hold == 0);
    assert!(horizon(1).min_age == 3_600_000 && horizon(1).backup_hold > 0);
    assert_eq!(horizon(0).index, horizon(1).index);
    drop(read);
    world.jobs.set_times(times);
    world.finish().await;
}

#[tokio::test]
async fn the_view_accounts_for_a_whole_disk() {
    let world = world(RoutingStrategy::Pack).await;
    assert_eq!(put(&world, 2).await, [2, 0]);
    report(&world, &[GIB]);
    for (backend, size) in [(0, 700), (1, 300)] {
        let listed = [(world.backends[backend].id, size)].into();
        let command = BackupSizes::update(&world.metadata.local(), &listed).unwrap();
        world.metadata.execute(command.unwrap()).await.unwrap();
        assert!(
            BackupSizes::update(&world.metadata.local(), &listed)
                .unwrap()
                .is_none()
        );
    }
    let survey = world.attached.survey(&world.metadata.local()).unwrap();
    let disk = survey[0].split(&world.metadata.local()).unwrap();
    assert!(disk.stored >= 10_000);
    assert_eq!((disk.backups, disk.free), (700, Some(GIB)));
    assert_eq!(disk.stored + disk.garbage + disk.backups + disk.other, GIB);
    let provider = survey[1].split(&world.metadata.local()).unwrap();
    assert_eq!((provider.backups, provider.free, provider.other), (300, None, 0));

    // Refused puts count as more garbage than the disk can hold.
    let mut refusing = survey[0].clone();
    refusing.counters.garbage_bytes = 5 * GIB;
    refusing.disk.as_mut().unwrap().reserve = 1_000;
    let split = refusing.split(&world.metadata.local()).unwrap();
    assert_eq!(split.other, 1_000);
    assert_eq!(split.stored + split.garbage + split.backups + split.other, GIB);
    world.finish().await;
}

#[tokio::test]
async fn spread_does_not_send_every_write_to_an_empty_disk() {
    let world = world(RoutingStrategy::Pack).await;
    assert_eq!(put(&world, 96).await, [96, 0]);
    world.change_policy(|policy| policy.routing = RoutingStrategy::Spread);
    report(&world, &[GIB, GIB]);
    // These overwrites leave the first disk enough replicas for the draw to apply.
    let [_, on_empty] = put(&world, 32).await;
    assert!((1..32).contains(&on_empty), "{on_empty}");
    world.finish().await;
}
