//! A running node hides a provider's transient faults from clients, and reports the lasting ones.

use std::time::Duration;

use bytes::Bytes;
use cluster_tests::admin::admin_at;
use cluster_tests::held::HeldPut;
use cluster_tests::{Cluster, Node, Store, backend, wait};
use cluster_tests_provider::Fault;

const TIMEOUT: Duration = Duration::from_secs(90);

/// Waits until `admin status` lists a problem that contains `text`, and returns its code.
pub(crate) async fn until_problem(node: &Node, text: &str) -> String {
    wait::until(text, TIMEOUT, || async {
        let status = admin_at(node.data_dir(), &["status"]);
        let line = status
            .out
            .lines()
            .find(|line| line.starts_with("! ") && line.contains(text));
        let code = line.and_then(|line| line.strip_suffix(']')?.rsplit('[').next());
        code.map(str::to_owned).ok_or(format!("{status:?}"))
    })
    .await
}

/// A node that has probed its backends and stored `/bucket/first`.
pub(crate) async fn node_with_one_object(stores: &[&Store], settings: &str) -> Cluster {
    with_one_object(Cluster::start_over(1, stores, settings).await, stores).await
}

async fn with_one_object(cluster: Cluster, stores: &[&Store]) -> Cluster {
    wait::until("usable backends", TIMEOUT, || async {
        let usable = cluster.node(0).metric("s3o_backend_usable").await;
        (usable == Some(stores.len() as f64))
            .then_some(())
            .ok_or(format!("{usable:?}"))
    })
    .await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    cluster.client(0).put("/bucket/first", "body").await.expect(200);
    cluster
}

/// Writes 100 objects while every 20th PUT fails at each store. Each must be on all stores when it is acknowledged.
async fn assert_failed_puts_are_retried(stores: &[&Store], settings: &str) {
    let mut cluster = Cluster::prepare_over(1, stores, settings).await;
    // A hedge of a slow PUT would leave a second attempt for a moment, and count as a retry.
    cluster
        .node(0)
        .configure("server:\n", "server:\n  extra_requests: false\n");
    cluster.run_all().await;
    let cluster = with_one_object(cluster, stores).await;
    // Otherwise repair could add a missing replica before it is counted.
    cluster.node(0).admin(&["jobs", "pause", "repair"]).await.unwrap();
    let puts = || stores[0].double().usage().requests["PUT"];
    let puts_before = puts();
    for store in stores {
        store.double().set_fault(Fault::FailEveryNthPut(20));
    }
    let client = cluster.client(0);
    for number in 1..=100 {
        client
            .put(&format!("/bucket/{number}"), vec![7; 4 << 10])
            .await
            .expect(200);
        for store in stores {
            assert_eq!(
                backend::attempts(store.folder()).len(),
                1 + number,
                "{}",
                store.name()
            );
        }
    }
    assert!(puts() - puts_before >= 105, "fewer than five PUTs were retried");
    cluster.assert_no_orphans().await;
}

#[tokio::test]
async fn failed_puts_cause_no_client_error() {
    assert_failed_puts_are_retried(&[&Store::s3("only")], "").await;
}

#[tokio::test]
async fn failed_puts_cause_no_under_replicated_write() {
    let (first, second) = (Store::s3("first"), Store::s3("second"));
    assert_failed_puts_are_retried(&[&first, &second], "replication: {factor: 2, write_copies: 2}\n").await;
}

#[tokio::test]
async fn a_node_restarts_while_its_only_provider_denies_reads() {
    let store = Store::s3("capped");
    let mut cluster = node_with_one_object(&[&store], "").await;
    cluster.node_mut(0).stop().await;
    store.double().set_fault(Fault::DenyReads);
    super::copies::run_without_backends(&mut cluster, "/bucket/first").await;
    until_problem(cluster.node(0), "capped").await;

    store.double().clear_fault();
    wait::until("a successful read", TIMEOUT, || async {
        let response = cluster.client(0).get("/bucket/first").await;
        (response.text() == "body").then_some(()).ok_or(response.text())
    })
    .await;
    cluster.assert_no_orphans().await;
}

#[tokio::test]
async fn a_paused_upload_succeeds_or_gets_request_timeout() {
    const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
    let store = Store::s3("impatient");
    let cluster = node_with_one_object(&[&store], "").await;
    let (client, body) = (cluster.client(0), Bytes::from(vec![7; 4 << 20]));
    store.double().set_fault(Fault::IdleTimeout(IDLE_TIMEOUT));
    let mut upload = HeldPut::begin(&client, "/bucket/slow", &[], body.clone()).await;
    upload.send_part(2 << 20).await;
    // The pause is the input under test.
    tokio::time::sleep(3 * IDLE_TIMEOUT).await;
    store.double().clear_fault();

    let response = wait::within("a response", TIMEOUT, upload.finish_with_response()).await;
    if !response.starts_with("HTTP/1.1 200 ") {
        assert!(response.starts_with("HTTP/1.1 400 "), "{response}");
        assert!(response.contains("<Code>RequestTimeout</Code>"), "{response}");
        client.put("/bucket/slow", body.clone()).await.expect(200);
    }
    assert!(client.get("/bucket/slow").await.expect(200).body == body);
    cluster.assert_no_orphans().await;
}
