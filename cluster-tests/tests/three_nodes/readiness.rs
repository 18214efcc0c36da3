//! A node is ready while it can serve reads, and reports to load balancers when it cannot.

use std::time::{Duration, Instant};

use cluster_tests::{Cluster, wait};

/// How long a step may take. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(90);

/// A follower that hears nothing wants to lead after 1.2 s at most, and again after each further one.
const SEVERAL_ELECTIONS: Duration = Duration::from_secs(5);
const TERM: &str = "holdfast_raft_term";

async fn until_readiness(cluster: &Cluster, node: usize, expected: u16) {
    wait::until("the readiness", PATIENCE, || async {
        let status = cluster.node(node).status_of("/health/ready").await;
        (status == Some(expected))
            .then_some(())
            .ok_or(format!("{status:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_without_a_majority_is_not_ready_and_is_again_once_there_is_one() {
    let mut cluster = Cluster::start().await;
    cluster.client(0).put("/ready", "").await.expect(200);
    // Whoever leads still believes so when the others are gone: that must not count.
    let last = cluster.leader().await;
    let others = [(last + 1) % 3, (last + 2) % 3];
    for node in others {
        cluster.node_mut(node).kill();
    }
    until_readiness(&cluster, last, 503).await;
    assert_eq!(
        cluster.node(last).status_of("/health").await,
        Some(200),
        "it lives"
    );
    cluster.client(last).get("/ready").await.expect(503);
    cluster.node_mut(others[0]).run();
    until_readiness(&cluster, last, 200).await;
    cluster.client(last).get("/ready").await.expect(200);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_follower_is_unready_and_keeps_its_term() {
    let cluster = Cluster::start().await;
    let follower = (cluster.leader().await + 1) % 3;
    cluster.mesh().isolate(follower);
    until_readiness(&cluster, follower, 503).await;
    // With a higher term than theirs it would end the term of whoever leads as soon as they hear of it.
    let term = cluster.node(follower).metric(TERM).await;
    let begun = Instant::now();
    wait::until("several election timeouts", PATIENCE, || async {
        (begun.elapsed() > SEVERAL_ELECTIONS)
            .then_some(())
            .ok_or("not yet".to_owned())
    })
    .await;
    assert!(term.is_some());
    assert_eq!(cluster.node(follower).metric(TERM).await, term);
    cluster.mesh().heal();
    until_readiness(&cluster, follower, 200).await;
    cluster.assert_no_orphans().await;
}
