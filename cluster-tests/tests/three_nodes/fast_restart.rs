//! All three nodes restart at once, as in a careless upgrade, and the cluster soon accepts writes again.

use std::time::{Duration, Instant};

use cluster_tests::{Cluster, say};
use tokio::task::JoinSet;

/// All of them are restarted within this.
const RESTART: Duration = Duration::from_secs(5);
/// And every one of them takes a write this much later.
const WRITES: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_restarted_within_five_seconds_write_again_within_ten() {
    // With node disks, a node can accept writes before it has attached the disks that the last read needs.
    let mut cluster = Cluster::start_shared().await;
    cluster.client(0).put("/fast", "").await.expect(200);
    cluster.client(1).put("/fast/before", "1").await.expect(200);

    let begun = Instant::now();
    for node in 0..3 {
        cluster.node(node).signal("TERM");
    }
    for node in 0..3 {
        assert!(
            cluster.node_mut(node).end().await.success(),
            "node {node} stops in order"
        );
        cluster.node_mut(node).run();
    }
    let restarted = begun.elapsed();
    assert!(restarted < RESTART, "the restart took {restarted:?}");

    let started = Instant::now();
    let mut writes = JoinSet::new();
    for node in 0..3 {
        let client = cluster.client(node);
        writes.spawn(async move {
            let path = format!("/fast/after-{node}");
            loop {
                match client.try_send(http::Method::PUT, &path, &[], &[], "2").await {
                    Ok(answer) if answer.status.is_success() => return started.elapsed(),
                    _ => assert!(started.elapsed() < WRITES, "node {node} writes nothing"),
                }
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        });
    }
    let written = writes.join_all().await;
    say(&format!(
        "restarted within {restarted:?}; writes after {written:?}"
    ));
    let last = written.iter().max().unwrap();
    assert!(*last < WRITES, "{written:?}");
    assert_eq!(
        cluster.client(2).get("/fast/before").await.expect(200).text(),
        "1"
    );
    cluster.assert_no_orphans().await;
}
