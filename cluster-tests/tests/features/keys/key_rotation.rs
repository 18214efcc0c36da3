//! Master keys and bucket keys are rotated while clients read.

use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_tests::hooks::Failpoint;
use cluster_tests::node::binary;
use cluster_tests::{Client, Cluster, Store, backend, tools, wait};
use http::Method;
use serde_json::json;

use crate::operations::admin_api::{TOKEN, curl};
use crate::operations::job_board::{admin, until_answer};

const OLD: &str = "q2n8Y0mJ1c7Zr5Kx9wTeLhV3uB6aDfGs4oPiNyXlE0U=";
const NEW: &str = "Zr5Kx9wTeLhV3uB6aDfGs4oPiNyXlE0Uq2n8Y0mJ1c4=";
pub(crate) const BUCKETS: [&str; 3] = ["one", "two", "three"];

/// A cluster that has not started, whose `encryption` section has `keys` instead of a key file.
pub(crate) async fn prepare(size: usize, store: &Store, keys: &str) -> Cluster {
    let extra = format!("ui: {{admin_token: {TOKEN}}}\nlogging: {{level: trace}}\n");
    let cluster = Cluster::prepare_over(size, &[store], &extra).await;
    for node in (0..size).map(|number| cluster.node(number)) {
        node.configure(&format!("master_key_file: {}", node.master_key().display()), keys);
    }
    cluster
}

/// Holds the leader before it commits a batch of rewrapped keys or a rewritten object.
pub(crate) fn arm_key_batch(cluster: &Cluster) -> Failpoint {
    Failpoint::arm(
        "key_batch",
        (0..cluster.size()).map(|number| cluster.node(number).hooks()),
    )
}

pub(crate) async fn fill(client: &Client) {
    for bucket in BUCKETS {
        client.put(&format!("/{bucket}"), "").await.expect(200);
        client.put(&format!("/{bucket}/key"), bucket).await.expect(200);
    }
}

pub(crate) async fn read_all(client: &Client) {
    for bucket in BUCKETS {
        assert_eq!(
            client.get(&format!("/{bucket}/key")).await.expect(200).text(),
            bucket
        );
    }
}

/// Deletes the metadata of a single node and rebuilds it from the backends.
pub(crate) async fn rebuild(cluster: &mut Cluster, arguments: &[&str]) {
    cluster.node_mut(0).stop().await;
    std::fs::remove_dir_all(cluster.node(0).data_dir()).unwrap();
    let config = cluster.node(0).folder().join("holdfast.yaml");
    tools::succeed(
        Command::new(binary())
            .args(["rebuild", "--config"])
            .arg(config)
            .args(arguments),
    );
    cluster.run_all().await;
    cluster
        .node(0)
        .waive_audit("the rebuild is not accepted, so nothing is deleted");
}

pub(crate) fn assert_secret(cluster: &Cluster, store: &Store, secrets: &[&str]) {
    let mut text: String = (0..cluster.size())
        .map(|number| cluster.node(number).log())
        .collect();
    for command in ["keys list --json", "settings show", "status --json"] {
        text += &admin(cluster, 0, command).out;
    }
    for secret in secrets.iter().chain([&TOKEN]) {
        let search = Command::new("grep")
            .args(["-rqF", "-e", secret])
            .arg(store.folder())
            .status();
        assert!(
            !text.contains(secret) && search.unwrap().code() == Some(1),
            "{secret}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rolling_restart_rotates_the_master_key_without_a_failed_read() {
    let (old, new) = (format!("master_key: {OLD}"), format!("master_key: {NEW}"));
    let (store, both) = (Store::fs("disk"), format!("{new}\n  previous_keys: [{OLD}]"));
    let mut cluster = prepare(3, &store, &old).await;
    cluster.run_all().await;
    fill(&cluster.client(0)).await;
    let (clients, is_done) = (
        [0, 1, 2].map(|number| cluster.client(number).without_retries()),
        AtomicBool::new(false),
    );
    let load = async {
        while !is_done.load(Ordering::Relaxed) {
            for client in &clients {
                // A node that is stopped, or between leaders, may refuse. It must not fail to decrypt.
                if let Ok(response) = client.try_send(Method::GET, "/one/key", &[], &[], "").await
                    && response.status != 503
                {
                    assert_eq!(response.expect(200).text(), "one");
                }
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let rotation = async {
        let batch = arm_key_batch(&cluster);
        for number in 0..3 {
            assert_eq!(
                admin(&cluster, number, "keys list --json").json()["master_keys"][0]["state"],
                "active"
            );
            cluster.node(number).configure(&old, &both);
            cluster.node_mut(number).stop().await;
            cluster.run_all().await;
            cluster.leader().await;
        }
        let held = wait::within("the rewrap", Duration::from_secs(90), batch.reached()).await;
        let leader = held.node;
        cluster.node_mut(leader).kill();
        drop(batch);
        let address = cluster.node((leader + 1) % 3).address();
        let response = curl(
            address,
            TOKEN,
            "POST /rotate-encryption-key",
            r#"{"old_key_id":"config-0"}"#,
        );
        assert_eq!(
            response,
            (
                200,
                json!({"status": "complete", "rotated": 3, "failed": 0, "total": 3})
            )
        );
        for number in 0..3 {
            cluster.node_mut(number).kill();
            cluster.node(number).configure(&both, &new);
            cluster.run_all().await;
        }
        is_done.store(true, Ordering::Relaxed);
    };
    tokio::join!(load, rotation);
    for number in 0..3 {
        read_all(&cluster.client(number)).await;
    }
    assert_secret(&cluster, &store, &[OLD, NEW]);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_write_renews_its_bucket_key_while_a_node_lacks_the_new_master() {
    let old = format!("master_key: {OLD}");
    let both = format!("master_key: {NEW}\n  previous_keys: [{OLD}]");
    let store = Store::fs("disk");
    let mut cluster = prepare(3, &store, &old).await;
    cluster.run_all().await;
    fill(&cluster.client(0)).await;
    let leader = cluster.leader().await;
    let absent = (leader + 1) % 3;
    cluster.node(absent).pause();
    for number in [leader, (leader + 2) % 3] {
        cluster.node(number).configure(&old, &both);
        cluster.node(number).reread().await;
    }
    until_answer(&cluster, leader, "keys list", |list| {
        list["master_keys"][0]["state"] == "retired"
    })
    .await;
    cluster.node(absent).resume();
    until_answer(&cluster, leader, "keys list", |list| !list["rotation"].is_null()).await;

    let client = cluster.client(leader).without_retries();
    client.put("/one/later", "later").await.expect(200);
    let list = admin(&cluster, leader, "keys list --json").json();
    for key in list["buckets"].as_array().unwrap() {
        let expected = if key["bucket"] == "one" { 2 } else { 1 };
        assert_eq!(key["version"], expected, "{key}");
    }

    cluster.node(absent).configure(&old, &both);
    cluster.node(absent).reread().await;
    cluster.run_all().await;
    let response = cluster.client(absent).get("/one/later").await;
    assert_eq!(response.expect(200).text(), "later");
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_in_use_cannot_be_dropped_and_a_reload_rotates_to_a_seed() {
    let (old, seed) = (
        format!("master_key: {OLD}"),
        "master_key_seed: canary-seed-0123456789",
    );
    let (store, both) = (Store::fs("disk"), format!("{seed}\n  previous_keys: [{OLD}]"));
    let mut cluster = prepare(1, &store, &old).await;
    cluster.run_all().await;
    fill(&cluster.client(0)).await;

    cluster.node(0).configure(&old, seed);
    cluster.reload().await;
    assert!(
        admin(&cluster, 0, "status")
            .expect(1)
            .out
            .contains("version 1 (source inline)")
    );
    read_all(&cluster.client(0)).await;
    cluster.node(0).configure(seed, &both);
    cluster.reload().await;
    until_answer(&cluster, 0, "keys list", |list| {
        list["master_keys"][0]["safe_to_drop"] == true
    })
    .await;

    cluster.node(0).configure(&both, seed);
    rebuild(&mut cluster, &[]).await;
    read_all(&cluster.client(0)).await;
    assert_secret(&cluster, &store, &[OLD, "canary-seed"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn bucket_keys_rotate_without_touching_blobs_and_a_later_backup_rebuilds() {
    let (store, key) = (Store::fs("disk"), format!("master_key: {OLD}"));
    let mut cluster = prepare(1, &store, &key).await;
    cluster.run_all().await;
    fill(&cluster.client(0)).await;
    let blobs = || {
        Vec::from_iter(
            backend::attempts(store.folder())
                .iter()
                .map(|blob| std::fs::read(&blob.path).unwrap()),
        )
    };
    let before = blobs();

    admin(&cluster, 0, "keys rotate missing").expect(1);
    let rotated = admin(&cluster, 0, "keys rotate --all --json").expect(0).json();
    for key in rotated.as_array().unwrap() {
        assert_eq!(
            [&key["version"], &key["data_keys"], &key["stale_data_keys"]],
            [2, 1, 0]
        );
    }
    read_all(&cluster.client(0)).await;
    admin(&cluster, 0, "object verify one key").expect(0);
    assert!(blobs() == before);

    cluster.node_mut(0).stop().await;
    cluster
        .node(0)
        .configure(&key, &format!("{key}\n  rotate_every: 1s"));
    cluster.run_all().await;
    until_answer(&cluster, 0, "keys list", |list| {
        list["buckets"][0]["version"] != 2 && list["buckets"][0]["data_keys"] == 1
    })
    .await;
    let backup = cluster.node(0).folder().join("backup");
    admin(&cluster, 0, &format!("backups create {}", backup.display())).expect(0);
    rebuild(&mut cluster, &["--backup", backup.to_str().unwrap()]).await;
    read_all(&cluster.client(0)).await;
}
