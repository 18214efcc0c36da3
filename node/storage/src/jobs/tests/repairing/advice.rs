//! Tests of the advice to rebalance when repair lacks space.

use node_common::RebalanceSettings;
use node_common::findings::Code;
use node_planner::RoutingStrategy;
use tokio::sync::watch;

use super::maintenance::run;
use super::*;
use crate::jobs::history::History;
use crate::jobs::scheduling::runner::{Job, JobContext};

/// Two backends are filled by `count` blobs. The third has space, and the only replica of the returned blob.
async fn blocked(count: usize) -> (World, BlobId) {
    let world = world(3, 1).await;
    world.change_policy(|policy| policy.backends.reverse());
    let short = put(&world, "short", SMALL).await;
    world.change_policy(|policy| policy.backends.reverse());
    set_factor(&world, 2);
    for number in 0..count {
        put(&world, &format!("k{number}"), 6 * SMALL / count).await;
    }
    let policy = world.attached.policy();
    let quotas = policy.backends.iter().map(|listed| (listed.name.clone(), 60_000));
    world.attached.quotas().adopt(0, quotas.collect());
    world.jobs.replicate().await;
    assert_eq!(present(&world, short), [2]);
    (world, short)
}

fn configure(world: &World, strategy: RoutingStrategy, threshold: f64) {
    world.change_policy(|policy| {
        policy.maintenance.rebalance = RebalanceSettings {
            strategy,
            threshold,
            batch_size: 10,
            concurrency: 1,
            ..RebalanceSettings::default()
        };
    });
}

async fn advice(world: &World) -> Option<String> {
    let (_stop, stopped) = watch::channel(false);
    let mut turn = JobContext::new(world.jobs.shared.clone(), stopped);
    History::default().step(&mut turn).await.unwrap();
    let is_advised = world.local_status.is_set(Code::RebalanceNeeded);
    is_advised.then(|| world.jobs.shared.own_report().about.problems.concat())
}

#[tokio::test]
async fn the_advised_rebalance_lets_repair_finish() {
    let (mut world, short) = Box::pin(blocked(6)).await;
    configure(&world, RoutingStrategy::Pack, 1.0);
    let text = advice(&world).await.unwrap();
    assert!(text.contains("rebalance.strategy: spread"), "{text}");
    assert!(text.contains("rebalance.threshold: 0"), "{text}");

    configure(&world, RoutingStrategy::Spread, 0.0);
    let text = advice(&world).await.unwrap();
    assert!(
        text.contains("; run `holdfast admin backends rebalance`"),
        "{text}"
    );

    let jobs = Jobs::start(world.take_jobs());
    assert_eq!(run(&world, JobId::Rebalance).await.replicas, 2);
    jobs.stop().await;
    until("the repair", || async {
        Box::pin(world.jobs.collect()).await;
        Box::pin(world.jobs.replicate()).await;
        let backends = present(&world, short);
        (backends.len() == 2)
            .then_some(())
            .ok_or_else(|| format!("{backends:?}"))
    })
    .await;
    assert_eq!(advice(&world).await, None);
    world.finish().await;
}

#[tokio::test]
async fn no_rebalance_is_advised_if_no_blob_can_move() {
    let (world, _) = Box::pin(blocked(1)).await;
    assert_eq!(advice(&world).await, None);
    assert!(world.jobs.shared.shortage.has_unplaced());
    world.shutdown().await;
}
