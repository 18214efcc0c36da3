//! What status and the log show while nodes and providers go and return.

use std::time::Duration;

use cluster_tests::admin::admin_at;
use cluster_tests::{Cluster, Node, Store, wait};
use serde_json::Value;

use crate::storage::provider_faults::node_with_one_object;

const TIMEOUT: Duration = Duration::from_secs(90);

/// Waits for a line that the Logs page shows among the events, even if the node logs only warnings.
async fn until_warned(node: &Node, words: &str) {
    node.until_logged(words).await;
    let log = node.log();
    let line = log.lines().find(|line| line.contains(words)).unwrap();
    assert!(line.contains("WARN") && !line.contains("audit"), "{line}");
}

#[tokio::test]
async fn slow_the_last_node_shows_all_voters_and_logs_their_return() {
    let mut cluster = Cluster::start_shared().await;
    let leader = cluster.leader().await;
    let last = (leader + 1) % 3;
    let others = [leader, (leader + 2) % 3];
    for number in others {
        cluster.node_mut(number).kill();
    }
    wait::until("one of three voters", TIMEOUT, || async {
        let said = admin_at(cluster.node(last).data_dir(), &["status", "--json"]);
        let status: Value = serde_json::from_str(&said.out).map_err(|_| format!("{said:?}"))?;
        let nodes = status["nodes"].as_array().unwrap();
        let is_true = |node: &Value| {
            let is_own = node["name"] == status["answered_by"];
            node["role"] == "follower" && (node["reachable"] == true) == is_own
        };
        (nodes.len() == 3 && nodes.iter().all(is_true))
            .then_some(())
            .ok_or(said.out)
    })
    .await;

    for number in others {
        cluster.node_mut(number).run();
    }
    for number in others {
        cluster.node_mut(number).ready().await;
    }
    until_warned(cluster.node(last), "reconnected to a peer").await;
    cluster.assert_no_orphans().await;
}

#[tokio::test]
async fn slow_the_return_of_a_provider_is_logged_like_its_outage() {
    let store = Store::s3("far");
    let cluster = node_with_one_object(&[&store], "").await;
    let node = cluster.node(0);
    store.down();
    wait::until("the outage", TIMEOUT, || async {
        cluster
            .client(0)
            .without_retries()
            .get("/bucket/first")
            .await
            .expect(503);
        let is_logged = node.log().contains("backend is failing");
        is_logged.then_some(()).ok_or_else(|| node.last_words())
    })
    .await;
    store.up();
    until_warned(node, "backend is usable again").await;
    cluster.assert_no_orphans().await;
}
