//! Clusters written by earlier releases open in this release with their contents intact.
//!
//! Add to `cluster-tests/golden/clusters/*.tar.gz`, but never change an existing archive.
//! `UPDATE_GOLDEN=name cargo test --package cluster-tests --test three_nodes golden_clusters` writes two new ones
//! with the current binary. Each holds the data directories of three nodes after all were killed, their backend,
//! and their two shared secrets. Certificates expire after a year, so the test generates new ones.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cluster_tests::node::binary;
use cluster_tests::tools::succeed;
use cluster_tests::trial::SNAPSHOTS_INSTALLED;
use cluster_tests::{Client, Cluster, say, wait};
use serde_json::Value;

const NODES: usize = 3;
/// What an archive holds beside a folder for each node, as it lies in the folder that the nodes share.
const SHARED: [&str; 3] = ["backend", "master.key", "pki/cluster.secret"];
/// Lengths around the bounds at which a body is stored another way.
const LENGTHS: [usize; 5] = [0, 1, 65_536, 65_537, 150_000];
/// How long a step may take. Debug builds on a busy machine are slow.
const PATIENCE: Duration = Duration::from_secs(90);

#[tokio::test(flavor = "multi_thread")]
async fn clusters_of_earlier_releases_are_opened_and_hold_what_they_held() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/clusters");
    if let Ok(name) = std::env::var("UPDATE_GOLDEN") {
        fs::create_dir_all(&folder).expect("the folder of the archives");
        write_golden(founded().await, &folder.join(format!("{name}-founded.tar.gz")));
        write_golden(renewed().await, &folder.join(format!("{name}-renewed.tar.gz")));
    }
    let mut archives: Vec<_> = fs::read_dir(&folder)
        .expect("the golden clusters")
        .map(|entry| entry.expect("an entry").path())
        .collect();
    archives.sort();
    assert!(!archives.is_empty(), "no golden cluster is there");
    for archive in &archives {
        open_golden(archive).await;
    }
    say(&format!("{} golden clusters opened", archives.len()));
}

/// Three nodes that have founded a cluster together.
async fn founded() -> Cluster {
    let cluster = Cluster::start_shared().await;
    cluster.client(0).put("/golden", "").await.expect(200);
    fill(&cluster).await;
    cluster
}

/// The second life of a cluster: one node has begun it alone, and two have joined it with a token and by a snapshot.
async fn renewed() -> Cluster {
    let mut cluster = Cluster::prepare_shared_growing(NODES, "").await;
    let first = cluster.node_mut(0);
    first.run();
    first.ready().await;
    first.client().put("/golden", "").await.expect(200);
    first.kill();
    succeed(
        Command::new(binary())
            .args(["recover", "--yes", "--config"])
            .arg(first.folder().join("holdfast.yaml")),
    );
    first.run();
    first.ready().await;
    // Two of its uses are left.
    let token = first.admin(&["nodes", "token", "--uses", "4"]).await;
    let token = token.expect("a token");
    for number in 1..NODES {
        cluster.give_token(number, &token);
        cluster.node_mut(number).run();
        cluster.node_mut(number).ready().await;
        let installed = cluster.node(number).metric(SNAPSHOTS_INSTALLED).await;
        assert!(
            installed > Some(0.0),
            "the log of a new life begins after a snapshot"
        );
    }
    wait::until("a vote for each node", PATIENCE, || async {
        let list = cluster.node(0).admin(&["--json", "nodes", "list"]).await?;
        let nodes: Vec<Value> = serde_json::from_str(&list).map_err(|error| error.to_string())?;
        let has_vote = |node: &&Value| matches!(node["role"].as_str(), Some("leader" | "follower"));
        let voters = nodes.iter().filter(has_vote).count();
        (voters == NODES).then_some(()).ok_or(list)
    })
    .await;
    fill(&cluster).await;
    cluster
}

/// What a client has stored through a node, by its path and length.
fn objects(cluster: &Cluster) -> Vec<(usize, String, Vec<u8>)> {
    let nodes = (0..NODES).flat_map(|node| LENGTHS.map(|length| (node, length)));
    let object = |(node, length)| {
        let path = format!("/golden/{}/{length}", cluster.name(node));
        let body = path.bytes().cycle().take(length).collect();
        (node, path, body)
    };
    nodes.map(object).collect()
}

async fn fill(cluster: &Cluster) {
    for (node, path, body) in objects(cluster) {
        let s3 = cluster.client(node);
        // Overwritten once, so that something died.
        s3.put(&path, "before").await.expect(200);
        s3.put(&path, body).await.expect(200);
    }
    let s3 = cluster.client(0);
    s3.put("/golden/deleted", "gone").await.expect(200);
    s3.delete("/golden/deleted").await.expect(204);
}

async fn assert_filled(cluster: &Cluster, s3: &Client) {
    for (_, path, body) in objects(cluster) {
        assert!(s3.get(&path).await.expect(200).body == body, "{path}");
    }
    s3.get("/golden/deleted").await.expect(404);
}

/// The folder that the nodes of a cluster share.
fn shared(cluster: &Cluster) -> PathBuf {
    let pki = cluster.pki();
    pki.parent().expect("the folder above").to_owned()
}

fn write_golden(mut cluster: Cluster, archive: &Path) {
    cluster.node(0).waive_audit("whoever opens the archive makes it");
    // Not in order: the logs have to be replayed.
    for node in 0..NODES {
        cluster.node_mut(node).kill();
    }
    let shared = shared(&cluster);
    let mut tar = Command::new("tar");
    tar.args(["--sparse", "--sort=name", "--owner=0", "--group=0", "-czf"])
        .arg(archive)
        .arg("-C")
        .arg(&shared)
        .args(SHARED);
    for node in 0..NODES {
        let name = cluster.name(node);
        fs::rename(cluster.node(node).data_dir(), shared.join(&name)).expect("a data directory");
        tar.arg(name);
    }
    succeed(&mut tar);
}

async fn open_golden(archive: &Path) {
    let mut cluster = Cluster::prepare_shared(NODES, "").await;
    let shared = shared(&cluster);
    succeed(
        Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(&shared),
    );
    // The first node has a copy of its own.
    fs::copy(shared.join("master.key"), cluster.node(0).master_key()).expect("the master key");
    for node in 0..NODES {
        let data = shared.join(cluster.name(node));
        fs::rename(data, cluster.node(node).data_dir()).expect("a data directory");
        cluster.node(node).leave_history_unset();
    }
    cluster.run_all().await;
    for node in 0..NODES {
        assert_filled(&cluster, &cluster.client(node)).await;
    }
    // Refused until all nodes have said what they know.
    wait::until("the newest feature level", PATIENCE, || async {
        cluster.node(0).admin(&["upgrade", "finalize"]).await
    })
    .await;
    for node in 0..NODES {
        let path = format!("/golden/new-{node}");
        cluster.client(node).put(&path, "written now").await.expect(200);
    }
    for node in 0..NODES {
        cluster.node_mut(node).kill();
    }
    cluster.run_all().await;
    for node in 0..NODES {
        let s3 = cluster.client(node);
        assert_filled(&cluster, &s3).await;
        let path = format!("/golden/new-{}", (node + 1) % NODES);
        assert_eq!(s3.get(&path).await.expect(200).text(), "written now");
    }
    cluster.assert_no_orphans().await;
    cluster.assert_equal_states().await;
}
