//! Nodes of an earlier version and of this version form one cluster. Run with `make test-upgrade`, which builds two
//! binaries: the earlier one for `HOLDFAST_EARLIER_BINARY`, and one from before the upgrade window for
//! `HOLDFAST_OLDER_BINARY`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

use std::path::PathBuf;

use cluster_tests::admin::admin_at;
use cluster_tests::machine::PATIENCE;
use cluster_tests::{Cluster, Node, Trial, say, wait};

/// The exit code of a node that must not be restarted.
const FOR_OPERATOR: i32 = 5;

fn earlier_binary() -> PathBuf {
    let earlier = std::env::var_os("HOLDFAST_EARLIER_BINARY");
    earlier
        .expect("`make test-upgrade` names the earlier binary")
        .into()
}

fn older_binary(test: &str) -> Option<PathBuf> {
    let older = std::env::var_os("HOLDFAST_OLDER_BINARY").filter(|path| !path.is_empty());
    if older.is_none() {
        say(&format!("skipped {test}: HOLDFAST_OLDER_BINARY is not set"));
    }
    older.map(PathBuf::from)
}

async fn found(mut cluster: Cluster, binary: PathBuf) -> Cluster {
    for number in 0..cluster.size() {
        // Finalizing then turns history on.
        cluster.node(number).leave_history_unset();
        cluster.node_mut(number).use_binary(Some(binary.clone()));
    }
    cluster.run_all().await;
    cluster.client(0).put("/small", "").await.expect(200);
    cluster
}

/// Stops a node, and starts it with `binary`, or else with this version.
async fn restart(node: &mut Node, binary: Option<PathBuf>) {
    assert_eq!(node.stop().await.code(), Some(0), "{}", node.log());
    node.use_binary(binary);
    node.run();
}

async fn stop_all(cluster: &mut Cluster) {
    for number in 0..cluster.size() {
        cluster.node_mut(number).stop().await;
    }
}

fn feature_level(node: &Node) -> u64 {
    let levels = admin_at(node.data_dir(), &["--json", "upgrade"]).expect(0);
    levels.json()["feature_level"].as_u64().unwrap()
}

/// Stores a small object that no client deletes. Retries, because a node can be ready before it has attached all disks.
async fn put_small(node: &Node) {
    wait::until("a small object", PATIENCE, || async {
        let response = node.client().put("/small/key", "small").await;
        (response.status == 200).then_some(()).ok_or(response.text())
    })
    .await;
}

/// While nodes of the earlier release are there, nothing is switched on that they do not know.
fn assert_held_back(node: &Node) {
    let levels = admin_at(node.data_dir(), &["--json", "upgrade"]);
    if levels.code == 0 && levels.json()["newest_level"].as_u64().unwrap() == levels.json()["feature_level"] {
        say("both versions know the same feature level");
        return;
    }
    let refused = admin_at(node.data_dir(), &["upgrade", "finalize"]);
    let is_named = ["n2: ", "n3: "].iter().all(|name| refused.words.contains(name));
    assert!(refused.code == 1 && is_named, "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_rollback_and_upgrade_under_load() {
    let test = "rolling_upgrade_rollback_and_upgrade_under_load";
    let cluster = found(Cluster::prepare_shared(3, "").await, earlier_binary()).await;
    let trial = upgrade(test, cluster).await;
    say(&format!("{test}: {}", trial.finish().await));
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_handed_over_each_way() {
    // Node 0 is the only one of its version, so as a candidate it needs a vote from the other version.
    let earlier = Some(earlier_binary());
    for (single, others) in [(None, earlier.clone()), (earlier, None)] {
        let mut cluster = found(Cluster::prepare_shared(3, "").await, earlier_binary()).await;
        for (number, binary) in [single, others.clone(), others].into_iter().enumerate() {
            let node = cluster.node_mut(number);
            restart(node, binary).await;
            node.ready().await;
        }
        cluster.let_lead(1).await;
        for target in [0, 1, 0, 2] {
            hand_over(&cluster, target).await;
        }
        cluster
            .node(0)
            .waive_audit("the rolling upgrade audits a mixed cluster");
    }
}

/// Transfers leadership to `target`, which must win the first election.
async fn hand_over(cluster: &Cluster, target: usize) {
    // A node that has served a write has the whole log.
    put_small(cluster.node(target)).await;
    let before = cluster.leader_among(&[0, 1, 2]).await;
    let transfer = ["nodes", "transfer-leader", &cluster.name(target)];
    admin_at(cluster.node(before.node).data_dir(), &transfer).expect(0);
    let after = cluster.leader_among(&[target]).await;
    assert_eq!(after.term, before.term + 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_on_node_disks() {
    let test = "rolling_upgrade_on_node_disks";
    let cluster = Cluster::prepare(3, "integrity: {enabled: true}\n").await;
    cluster.disable_history();
    let trial = upgrade(test, found(cluster, earlier_binary()).await).await;
    say(&format!("{test}: {}", trial.finish().await));
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_of_an_unfinalized_cluster() {
    let test = "rolling_upgrade_of_an_unfinalized_cluster";
    let Some(older) = older_binary(test) else { return };
    let mut cluster = found(Cluster::prepare_shared(3, "").await, older).await;
    let founded_at = feature_level(cluster.node(0));
    stop_all(&mut cluster).await;
    for number in 0..3 {
        cluster.node_mut(number).use_binary(Some(earlier_binary()));
    }
    cluster.run_all().await;
    assert_eq!(feature_level(cluster.node(0)), founded_at);
    let trial = upgrade(test, cluster).await;
    assert!(feature_level(trial.cluster.node(0)) >= founded_at + 2);
    say(&format!(
        "{test}, from level {founded_at}: {}",
        trial.finish().await
    ));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_skips_a_release_does_not_start() {
    let Some(older) = older_binary("a_node_that_skips_a_release_does_not_start") else {
        return;
    };
    let mut cluster = found(Cluster::prepare_shared(3, "").await, older).await;
    cluster.let_lead(1).await;
    put_small(cluster.node(0)).await;

    let node = cluster.node_mut(0);
    restart(node, None).await;
    let ended = node.ready_or_ended().await;
    assert_eq!(ended.and_then(|status| status.code()), Some(FOR_OPERATOR));
    for words in ["n2 runs a release older than", "there first"] {
        assert!(node.log().contains(words), "{}", node.log());
    }

    // The others still serve, and the node runs the release that the message names.
    put_small(cluster.node(1)).await;
    let node = cluster.node_mut(0);
    node.use_binary(Some(earlier_binary()));
    node.run();
    node.ready().await;
    assert_eq!(node.client().get("/small/key").await.expect(200).text(), "small");
    node.waive_audit("the rolling upgrade audits a mixed cluster");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_stop_skips_a_release_and_a_forgotten_node_is_refused() {
    let Some(older) = older_binary("a_full_stop_skips_a_release_and_a_forgotten_node_is_refused") else {
        return;
    };
    let mut cluster = found(Cluster::prepare_shared(3, "").await, older).await;
    put_small(cluster.node(0)).await;
    stop_all(&mut cluster).await;
    for number in 0..2 {
        cluster.node_mut(number).use_binary(None);
        cluster.node_mut(number).run();
    }
    for number in 0..2 {
        cluster.node_mut(number).ready().await;
        let object = cluster.client(number).get("/small/key").await;
        assert_eq!(object.expect(200).text(), "small");
    }

    cluster.node_mut(2).run();
    wait::until("the refusal in status", PATIENCE, || async {
        let status = admin_at(cluster.node(0).data_dir(), &["status"]).out;
        let is_shown =
            status.contains("n3 runs a release older than") && status.contains("[release-too-old]");
        is_shown.then_some(()).ok_or(status)
    })
    .await;
    wait::until("a refused read at the old node", PATIENCE, || async {
        let status = cluster.client(2).get("/small/key").await.status;
        (status == 503).then_some(()).ok_or(format!("status {status}"))
    })
    .await;

    // The upgraded nodes serve, and can be restarted.
    put_small(cluster.node(1)).await;
    restart(cluster.node_mut(0), None).await;
    cluster.node_mut(0).ready().await;

    let node = cluster.node_mut(2);
    node.kill();
    node.use_binary(None);
    node.run();
    node.ready().await;
    put_small(node).await;
    node.waive_audit("the rolling upgrade audits a mixed cluster");
    wait::until("the newest feature level", PATIENCE, || async {
        cluster.node(0).admin(&["upgrade", "finalize"]).await
    })
    .await;
}

/// Upgrades, downgrades and upgrades each node of a cluster on the earlier version under load, and finalizes.
async fn upgrade(test: &str, cluster: Cluster) -> Trial {
    let mut trial = Trial::on(test, cluster).await;
    for (step, binary) in [
        ("a node is upgraded", None),
        ("a node is taken back", Some(earlier_binary())),
        ("a node is upgraded again", None),
    ] {
        for number in 0..trial.cluster.size() {
            trial.until_busy().await;
            trial.down(number, step);
            let node = trial.cluster.node_mut(number);
            restart(node, binary.clone()).await;
            node.ready().await;
            put_small(node).await;
            trial.up(number);
            if binary.is_none() && number == 0 {
                assert_held_back(trial.cluster.node(0));
            }
        }
    }
    // Only now nobody can go back any more.
    let node = trial.cluster.node(0);
    admin_at(node.data_dir(), &["upgrade", "finalize"]).expect(0);
    trial
}
