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
use cluster_tests::machine::PATIENCE;
use cluster_tests::{Cluster, Node, Trial, backend, say, wait};

/// The first feature level with node disks.
const NODE_DISKS_LEVEL: u64 = 5;

/// The first feature level with packs.
const PACKS_LEVEL: u64 = 7;

/// The feature level of the last release without `backends use`.
const LAST_LEVEL_WITHOUT_USE: u64 = 9;

fn earlier_binary() -> PathBuf {
    let earlier = std::env::var_os("HOLDFAST_EARLIER_BINARY");
    earlier
        .expect("`make test-upgrade` names the earlier binary")
        .into()
}

/// The level at which the earlier version founds a cluster; `None` if it cannot report it.
async fn earlier_level() -> Option<u64> {
    let mut cluster = Cluster::prepare_shared(1, "").await;
    cluster.node_mut(0).use_binary(Some(earlier_binary()));
    cluster.run_all().await;
    let node = cluster.node(0);
    node.waive_audit("nothing was written");
    let levels = admin_at(node.data_dir(), &["--json", "upgrade"]);
    (levels.code == 0).then(|| levels.json()["feature_level"].as_u64().unwrap())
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
    // A leader of an early release cannot say who is there.
    let is_named = ["n2: ", "n3: "].iter().all(|name| refused.words.contains(name));
    assert!(
        refused.code == 4 || (refused.code == 1 && is_named),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn rolling_upgrade_rollback_and_upgrade_under_load() {
    let test = "rolling_upgrade_rollback_and_upgrade_under_load";
    let trial = upgrade(test, Cluster::prepare_shared(3, "").await, false).await;
    say(&format!("{test}: {}", trial.finish().await));
}

#[tokio::test(flavor = "multi_thread")]
async fn leadership_is_handed_over_each_way() {
    if earlier_level().await.is_none() {
        say("skipped leadership_is_handed_over_each_way: the earlier version has no feature level");
        return;
    }
    // Node 0 is the only one of its version, so as a candidate it needs a vote from the other version.
    let earlier = Some(earlier_binary());
    for (single, others) in [(None, earlier.clone()), (earlier, None)] {
        let mut cluster = Cluster::prepare_shared(3, "").await;
        for number in 0..3 {
            cluster.node_mut(number).use_binary(Some(earlier_binary()));
        }
        cluster.run_all().await;
        for (number, binary) in [single, others.clone(), others].into_iter().enumerate() {
            let node = cluster.node_mut(number);
            assert_eq!(node.stop().await.code(), Some(0), "{}", node.log());
            node.use_binary(binary);
            node.run();
            node.ready().await;
        }
        cluster.let_lead(1).await;
        cluster.client(1).put("/small", "").await.expect(200);
        for target in [0, 1, 0, 2] {
            hand_over(&cluster, target).await;
        }
        cluster
            .node(0)
            .waive_audit("the rolling upgrade audits a mixed cluster");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn backends_use_warns_of_earlier_nodes() {
    if earlier_level().await != Some(LAST_LEVEL_WITHOUT_USE) {
        say("skipped backends_use_warns_of_earlier_nodes: the earlier version is not release 0.6");
        return;
    }
    let mut cluster = Cluster::prepare_shared(3, "").await;
    for number in 0..3 {
        cluster.node_mut(number).use_binary(Some(earlier_binary()));
    }
    cluster.run_all().await;
    let node = cluster.node_mut(0);
    assert_eq!(node.stop().await.code(), Some(0), "{}", node.log());
    node.use_binary(None);
    node.run();
    node.ready().await;
    node.waive_audit("nothing was written");
    let backends = admin_at(node.data_dir(), &["--json", "backends", "list"]).json();
    let name = backends[0]["name"].as_str().unwrap();
    wait::until("the reports of the earlier nodes", PATIENCE, || async {
        let preview = admin_at(node.data_dir(), &["backends", "use", name, "--dry-run"]);
        preview
            .words
            .contains("upgrade n2, n3:")
            .then_some(())
            .ok_or(preview.words)
    })
    .await;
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
async fn node_disks_pack_only_after_finalizing() {
    let test = "node_disks_pack_only_after_finalizing";
    let level = earlier_level().await;
    if level < Some(NODE_DISKS_LEVEL) {
        say(&format!(
            "skipped {test}: the earlier version has feature level {level:?}"
        ));
        return;
    }
    // Versions below level 7 do not know `history`, and those below level 6 do not know `integrity.scrubber_period`.
    let cluster = Cluster::prepare(3, "integrity: {enabled: true}\n").await;
    cluster.disable_history();
    let already_packs = level >= Some(PACKS_LEVEL);
    let trial = upgrade(test, cluster, already_packs).await;
    for number in 0..trial.cluster.size() {
        let node = trial.cluster.node(number);
        let disk = node.backend().join(trial.cluster.name(number));
        wait::until("a pack, without a restart", PATIENCE, || async {
            put_small(node).await;
            backend::packs(&disk)
                .pop()
                .ok_or(format!("none in {}", disk.display()))
        })
        .await;
    }
    say(&format!("{test}: {}", trial.finish().await));
}

/// Upgrades, downgrades and upgrades each node under load, and finalizes. No pack may exist until then, unless the
/// earlier version already packs.
async fn upgrade(test: &str, mut cluster: Cluster, already_packs: bool) -> Trial {
    let earlier = earlier_binary();
    for node in 0..cluster.size() {
        // Finalizing then turns history on under load.
        cluster.node(node).leave_history_unset();
        cluster.node_mut(node).use_binary(Some(earlier.clone()));
    }
    cluster.run_all().await;
    let mut trial = Trial::on(test, cluster).await;
    trial.cluster.client(0).put("/small", "").await.expect(200);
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
            put_small(node).await;
            if !already_packs {
                let packs = backend::packs(node.backend());
                assert!(packs.is_empty(), "{step}: {packs:?}");
            }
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
