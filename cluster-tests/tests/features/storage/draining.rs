//! Adding and draining backends while the cluster serves requests.

use std::time::Duration;

use cluster_tests::admin::admin_typing;
use cluster_tests::hooks::Failpoint;
use cluster_tests::{Cluster, Store, backend, wait};
use cluster_tests_provider::SECRET_KEY;
use serde_json::{Value, json};

use crate::operations::job_board::{admin, until_answer};

const OBJECTS: usize = 12;
const PATIENCE: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn online_backend_replacement_survives_leader_failover() {
    let (old, new) = (Store::s3("old"), Store::fs("new"));
    let mut cluster = Cluster::start_over(3, &[&old], "").await;
    cluster.client(0).put("/kept", "").await.expect(200);
    for n in 0..OBJECTS {
        cluster
            .client(n % 3)
            .put(&format!("/kept/{n}"), n.to_string())
            .await
            .expect(200);
    }
    let refused = admin(&cluster, 0, "backends drain old").expect(1);
    assert!(
        refused.words.contains("replication factor cannot be met"),
        "{refused:?}"
    );
    cluster.set_stores(&[&old, &new]);
    cluster.reload().await;
    until_answer(&cluster, 0, "backends list", |list| list[1]["state"] == "active").await;

    cluster.let_lead(0).await;
    admin(&cluster, 1, "jobs pause replicate").expect(0);
    admin(&cluster, 2, "backends drain old --detach").expect(0);
    admin(&cluster, 1, "backends cancel old").expect(0);
    until_answer(&cluster, 0, "backends list", |list| list[0]["state"] == "active").await;
    admin(&cluster, 2, "backends drain old --remove --detach").expect(0);
    cluster.node_mut(0).kill();
    until_answer(&cluster, 1, "backends progress", |drains| {
        drains[0]["replicas_left"] == OBJECTS && drains[0]["waits_for"].to_string().contains("paused")
    })
    .await;
    cluster.node_mut(0).run();
    cluster.node_mut(0).ready().await;
    admin(&cluster, 0, "jobs resume replicate").expect(0);
    until_answer(&cluster, 1, "backends progress", |drains| drains[0].is_null()).await;
    wait::until("an empty bucket", PATIENCE, || async {
        let left = backend::all_files(old.folder());
        left.is_empty().then_some(()).ok_or(format!("{left:?}"))
    })
    .await;

    // The settings still name it, and not even a start brings it back.
    cluster.node_mut(2).stop().await;
    cluster.node_mut(2).run();
    cluster.node_mut(2).ready().await;
    until_answer(&cluster, 2, "backends list", |list| {
        list[0]["state"] == "removed" && list[2].is_null()
    })
    .await;
    let attached = admin(&cluster, 1, "backends attach old --json").expect(0).json();
    assert_eq!(attached[2]["state"], "active");
    let removed = admin(&cluster, 1, "backends drain new --remove").expect(0);
    assert!(removed.words.contains("second sweep is skipped"), "{removed:?}");

    cluster.set_stores(&[&old]);
    cluster.reload().await;
    for n in 0..OBJECTS {
        let read = cluster.client(n % 3).get(&format!("/kept/{n}")).await.expect(200);
        assert_eq!(read.text(), n.to_string());
    }
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drain_that_is_half_done_is_finished_by_the_next_leader() {
    let (old, new) = (Store::s3("old"), Store::fs("new"));
    let mut cluster = Cluster::start_over(3, &[&old], "").await;
    let s3 = cluster.client(0);
    s3.put("/kept", "").await.expect(200);
    for n in 0..OBJECTS {
        s3.put(&format!("/kept/{n}"), n.to_string()).await.expect(200);
    }
    cluster.set_stores(&[&old, &new]);
    cluster.reload().await;
    until_answer(&cluster, 0, "backends list", |list| list[1]["state"] == "active").await;

    // On all nodes: whoever leads, no copy leaves the backend unless it is let through here.
    let point = Failpoint::arm("cp_b1", (0..3).map(|node| cluster.node(node).hooks()));
    admin(&cluster, 0, "backends drain old --remove --detach").expect(0);
    for _ in 0..OBJECTS / 2 {
        drop(wait::within("a copy that is moved", PATIENCE, point.reached()).await);
    }
    let held = wait::within("a move that is held", PATIENCE, point.reached()).await;
    let is_half_done = |drains: &Value| (OBJECTS / 2..OBJECTS).any(|left| drains[0]["replicas_left"] == left);
    until_answer(&cluster, 0, "backends progress", is_half_done).await;
    let leader = cluster.leader().await;
    let survivor = (leader + 1) % 3;
    cluster.node_mut(leader).kill();
    until_answer(&cluster, survivor, "backends progress", is_half_done).await;
    drop((point, held));
    until_answer(&cluster, survivor, "backends list", |list| {
        list[0]["replicas"] == 0
    })
    .await;

    cluster.node_mut(leader).run();
    cluster.node_mut(leader).ready().await;
    until_answer(&cluster, survivor, "backends list", |list| {
        list[0]["state"] == "removed"
    })
    .await;
    for n in 0..OBJECTS {
        let read = cluster.client(n % 3).get(&format!("/kept/{n}")).await.expect(200);
        assert_eq!(read.text(), n.to_string());
    }
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dead_backend_goes_only_with_consent_to_what_is_lost() {
    tokio::join!(give_up(&["--yes"], ""), give_up(&[], "yes\n"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_list_of_losses_does_not_count_on_an_abandoned_backend() {
    let (dead, other) = (Store::s3("dead"), Store::fs("other"));
    let cluster = Cluster::start_over(1, &[&dead, &other], "").await;
    let s3 = cluster.client(0);
    s3.put("/kept", "").await.expect(200);
    s3.put("/kept/only-there", "gone").await.expect(200);
    admin(&cluster, 0, "jobs pause drain").expect(0);
    dead.down();
    admin(&cluster, 0, "backends remove dead --accept-loss --yes --detach").expect(0);
    s3.get("/kept/only-there").await.expect(503);
    until_answer(&cluster, 0, "backends list", |list| {
        list[0]["unusable_from"] == json!(["n1"]) && list[0]["replicas"] == 1
    })
    .await;
    let listed = admin(&cluster, 0, "backends lost").expect(0);
    assert!(listed.out.contains("only-there"), "{listed:?}");
    assert!(!listed.words.contains("counts on"), "{listed:?}");
    cluster.node(0).waive_audit("the removal is paused");
}

async fn give_up(flags: &[&str], typed: &str) {
    let (dead, other) = (Store::s3("dead"), Store::fs("other"));
    let mut cluster = Cluster::start_over(1, &[&dead, &other], "").await;
    let s3 = cluster.client(0);
    s3.put("/kept", "").await.expect(200);
    s3.put("/kept/only-there", "gone").await.expect(200);
    dead.down();
    let declined = admin(&cluster, 0, "backends remove dead --accept-loss").expect(1);
    assert!(declined.out.contains("only-there"), "{declined:?}");
    until_answer(&cluster, 0, "backends list", |list| list[0]["state"] == "active").await;

    let data_dir = cluster.node(0).data_dir().to_str().unwrap();
    let remove = [
        "--data-dir",
        data_dir,
        "backends",
        "remove",
        "dead",
        "--accept-loss",
    ];
    admin_typing(&[&remove, flags].concat(), typed).expect(0);
    assert_eq!(
        admin(&cluster, 0, "backends lost --json").expect(0).json()[0]["key"],
        "only-there"
    );
    assert_eq!(s3.list("kept").await, ["only-there"]);
    s3.get("/kept/only-there").await.expect(503);
    s3.put("/kept/only-there", "again").await.expect(200);
    cluster.set_stores(&[&other]);
    cluster.reload().await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_lacks_the_key_of_a_backend_does_not_give_it_up() {
    let (sound, other) = (Store::s3("sound"), Store::fs("other"));
    let mut cluster = Cluster::start_over(3, &[&sound, &other], "").await;
    let s3 = cluster.client(0);
    s3.put("/kept", "").await.expect(200);
    s3.put("/kept/only-there", "kept").await.expect(200);
    restart_with(&mut cluster, SECRET_KEY, "a-mistyped-secret").await;
    until_answer(&cluster, 2, "backends list", |list| {
        list[0]["usable_from"] == json!(["n1", "n2"]) && list[0]["unusable_from"] == json!(["n3"])
    })
    .await;
    let listed = admin(&cluster, 2, "backends lost").expect(0);
    assert!(listed.words.contains("lost --without sound"), "{listed:?}");
    assert!(!listed.words.contains("other"), "{listed:?}");
    let refused = admin(&cluster, 2, "backends remove sound --accept-loss --yes").expect(1);
    assert!(
        refused
            .words
            .contains("can use it: run the command against that node"),
        "{refused:?}"
    );

    restart_with(&mut cluster, "a-mistyped-secret", SECRET_KEY).await;
    assert_eq!(s3.get("/kept/only-there").await.expect(200).text(), "kept");
    cluster.assert_no_orphans().await;
}

/// Starts the third node anew with another word in its file.
async fn restart_with(cluster: &mut Cluster, from: &str, to: &str) {
    let node = cluster.node_mut(2);
    node.stop().await;
    node.configure(from, to);
    node.run();
    node.ready().await;
}
