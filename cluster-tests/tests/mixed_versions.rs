//! Nodes of an earlier version and of this version form one cluster. Run with `make test-upgrade`, which builds the
//! earlier binary and passes it in `HOLDFAST_EARLIER_BINARY`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

use std::path::PathBuf;

use cluster_tests::admin::admin_at;
use cluster_tests::{Cluster, Node, Trial, say};

/// While nodes of the earlier release are there, nothing is switched on that they do not know.
fn assert_held_back(node: &Node) {
    let levels = admin_at(node.data_dir(), &["--json", "upgrade"]);
    if levels.code == 0 && levels.json()["newest_level"].as_u64().unwrap() == levels.json()["feature_level"] {
        say("both versions know the same feature level");
        return;
    }
    let refused = admin_at(node.data_dir(), &["upgrade", "finalize"]);
    // A leader of an early release cannot say who is there.
    let is_named = ["n2: ", "n3: "].iter().all(|name| refused.words.contains(name));
    assert!(
        refused.code == 4 || (refused.code == 1 && is_named),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_is_upgraded_node_by_node_taken_back_and_upgraded_again_under_load() {
    let test = "a_cluster_is_upgraded_node_by_node_taken_back_and_upgraded_again_under_load";
    let earlier = std::env::var_os("HOLDFAST_EARLIER_BINARY").map(PathBuf::from);
    let earlier = earlier.expect("`make test-upgrade` names the earlier binary");
    let mut cluster = Cluster::prepare_shared(3, "").await;
    for node in 0..cluster.size() {
        cluster.node_mut(node).use_binary(Some(earlier.clone()));
    }
    cluster.run_all().await;
    let mut trial = Trial::on(test, cluster).await;
    for (step, binary) in [
        ("a node is upgraded", None),
        ("a node is taken back", Some(earlier)),
        ("a node is upgraded again", None),
    ] {
        for number in 0..trial.cluster.size() {
            trial.until_busy().await;
            trial.down(number, step);
            let node = trial.cluster.node_mut(number);
            assert_eq!(node.stop().await.code(), Some(0), "{}", node.log());
            node.use_binary(binary.clone());
            node.run();
            node.ready().await;
            trial.up(number);
            if binary.is_none() && number == 0 {
                assert_held_back(trial.cluster.node(0));
            }
        }
    }
    // Only now nobody can go back any more.
    let node = trial.cluster.node(0);
    admin_at(node.data_dir(), &["upgrade", "finalize"]).expect(0);
    say(&format!("{test}: {}", trial.finish().await));
}
