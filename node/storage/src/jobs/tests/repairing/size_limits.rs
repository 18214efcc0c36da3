//! A backend gets no replica above its `max_object_size`, from clients or from jobs.

use api_s3::port::Error;
use api_s3::s3::ErrorCode;
use node_planner::RoutingStrategy;
use raft_types::records::BackendState::{Active, Draining};

use super::maintenance::run;
use super::walking::set_state;
use super::*;

/// A body of this length does not fit, because its replica has a footer.
const LIMIT: usize = 100_000;

fn limit(world: &World, backend: usize) {
    world.change_policy(|policy| {
        let name = policy.backends[backend].name.clone();
        policy.size_limits.insert(name, LIMIT as u64);
    });
}

#[tokio::test]
async fn a_large_write_goes_elsewhere_or_is_refused() {
    let world = world(2, 1).await;
    limit(&world, 0);
    let small = put(&world, "small", SMALL).await;
    let large = put(&world, "large", LIMIT).await;
    assert_eq!([present(&world, small), present(&world, large)], [[0], [1]]);

    limit(&world, 1);
    let Err(Error::Refused(refusal)) = world.put("refused", &bytes(1, LIMIT)).await else {
        panic!("the write was not refused");
    };
    assert_eq!(refusal.code, ErrorCode::EntityTooLarge);
    assert!(refusal.message.contains("max_object_size"));
    world.finish().await;
}

#[tokio::test]
async fn replication_and_drains_skip_a_limited_backend() {
    let world = world(3, 1).await;
    limit(&world, 1);
    let small = put(&world, "small", SMALL).await;
    let large = put(&world, "large", LIMIT).await;
    set_factor(&world, 2);
    world.jobs.replicate().await;
    assert_eq!([present(&world, small), present(&world, large)], [[0, 1], [0, 2]]);

    set_state(&world, 0, Active, Draining).await;
    world.jobs.replicate().await;
    assert_eq!([present(&world, small), present(&world, large)], [[1, 2], [0, 2]]);
    world.finish().await;
}

#[tokio::test]
async fn rebalancing_moves_only_replicas_that_fit() {
    let mut world = world(2, 1).await;
    limit(&world, 1);
    world.change_policy(|policy| {
        policy.maintenance.rebalance.strategy = RoutingStrategy::Spread;
        policy.maintenance.rebalance.batch_size = 5;
        policy.maintenance.rebalance.concurrency = 2;
    });
    put(&world, "a", LIMIT).await;
    put(&world, "b", LIMIT).await;
    let small = put(&world, "small", SMALL).await;
    let jobs = Jobs::start(world.take_jobs());
    assert_eq!(run(&world, JobId::Rebalance).await.replicas, 1);
    assert_eq!(present(&world, small), [1]);
    jobs.stop().await;
    world.finish().await;
}
