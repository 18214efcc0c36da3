//! Replication on real processes: a backend outage is invisible to clients and reported to every node, nodes start
//! during an outage, and a reload changes the replication factor.

use std::time::Duration;

use cluster_tests::{Cluster, Node, Store, backend, wait};

const PATIENCE: Duration = Duration::from_secs(60);
const BREAKER: &str = "backend_circuit_breaker: {failure_threshold: 1, open_timeout: 200ms}\n";
const CIRCUITS: &str = "s3o_circuit_breaker_state";

async fn until_metric(node: &Node, name: &str, holds: fn(f64) -> bool) {
    wait::until(name, PATIENCE, || async {
        let found = node.metric(name).await;
        found.is_some_and(holds).then_some(()).ok_or(format!("{found:?}"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_node_meets_an_outage_and_the_others_hear_of_it() {
    let (far, near) = (Store::s3("far"), Store::fs("near"));
    let settings = format!("{BREAKER}replication: {{factor: 2}}\n");
    let cluster = Cluster::start_over(3, &[&far, &near], &settings).await;
    // Neither leads, so the hint has two hops to go, and no job shows the outage to the idle one.
    let leader = cluster.leader().await;
    let (busy, idle) = (cluster.node((leader + 1) % 3), cluster.node((leader + 2) % 3));
    let client = busy.client();
    client.put("/bucket", "").await.expect(200);
    client.put("/bucket/before", "before").await.expect(200);
    until_metric(busy, "s3o_backend_replicas", |replicas| replicas == 2.0).await;

    far.down();
    let large = vec![7; 3 << 20];
    client.put("/bucket/during", large.clone()).await.expect(200);
    assert_eq!(client.get("/bucket/before").await.expect(200).text(), "before");
    until_metric(busy, "s3o_write_shortages_total", |blobs| blobs >= 1.0).await;
    until_metric(idle, CIRCUITS, |state| state > 0.0).await;
    assert!(idle.client().get("/bucket/during").await.expect(200).body == large);

    far.up();
    for number in 0..3 {
        until_metric(cluster.node(number), CIRCUITS, |state| state == 0.0).await;
    }
    for event in ["backend.circuit.opened", "replication.shortage"] {
        wait::until(event, PATIENCE, || async {
            busy.log().contains(event).then_some(()).ok_or(busy.log())
        })
        .await;
    }
    until_metric(busy, "s3o_backend_replicas", |replicas| replicas == 4.0).await;
    cluster.assert_no_orphans().await;
}

/// Starts the only node, which must serve the metadata of `path` without being ready.
pub(super) async fn run_without_backends(cluster: &mut Cluster, path: &str) {
    cluster.node_mut(0).run();
    let client = cluster.client(0);
    wait::until("a successful HEAD", PATIENCE, || async {
        let response = client.try_send(http::Method::HEAD, path, &[], &[], "").await;
        let status = response.map_err(|error| error.0)?.status;
        (status == 200).then_some(()).ok_or(status.to_string())
    })
    .await;
    assert_eq!(cluster.node(0).status_of("/health/ready").await, Some(503));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_starts_while_some_or_all_providers_are_down() {
    let (first, second) = (Store::s3("first"), Store::s3("second"));
    first.down();
    let mut cluster = Cluster::start_over(1, &[&first, &second], BREAKER).await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    cluster.client(0).put("/bucket/key", "body").await.expect(200);

    cluster.node_mut(0).stop().await;
    second.down();
    run_without_backends(&mut cluster, "/bucket/key").await;
    let client = cluster.client(0);
    client.head("/bucket/key").await.expect(200);
    client.get("/bucket/key").await.expect(503);

    first.up();
    second.up();
    until_metric(cluster.node(0), "s3o_backend_usable", |usable| usable == 2.0).await;
    assert_eq!(client.get("/bucket/key").await.expect(200).text(), "body");
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reload_changes_the_factor() {
    let (first, second) = (Store::fs("first"), Store::fs("second"));
    let cluster = Cluster::start_over(1, &[&first, &second], "replication: {factor: 1}\n").await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    cluster.node(0).configure("factor: 1", "factor: 2");
    cluster.reload().await;
    cluster.client(0).put("/bucket/key", "body").await.expect(200);
    assert_eq!(
        [&first, &second].map(|store| backend::attempts(store.folder()).len()),
        [1, 1]
    );
    cluster.assert_no_orphans().await;
}
