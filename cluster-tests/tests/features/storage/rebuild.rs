//! Rebuilds a cluster from only the backends and the master key, after all three nodes are wiped.

use std::collections::BTreeMap;
use std::process::Command;
use std::time::Duration;

use cluster_tests::admin::{Said, admin_at};
use cluster_tests::node::binary;
use cluster_tests::{Client, Cluster, Rng, Store, backend, wait};
use http::Method;
use serde_json::Value;

const PATIENCE: Duration = Duration::from_secs(90);
/// The links to killed nodes still take connections.
const DEAD: [&str; 4] = ["--dead", "n2", "--dead", "n3"];
const HEADERS: [(&str, &str); 4] = [
    ("content-type", "text/plain"),
    ("cache-control", "no-store"),
    ("x-amz-meta-colour", "green"),
    ("x-amz-checksum-crc32", "y/Q5Jg=="),
];

pub(super) type Objects = BTreeMap<String, Vec<u8>>;

fn command(cluster: &Cluster, more: &[&str]) -> Command {
    let mut command = Command::new(binary());
    let config = cluster.node(0).folder().join("holdfast.yaml");
    command.arg("rebuild").arg("--config").arg(config).args(more);
    command
}

pub(super) fn rebuild(cluster: &Cluster, more: &[&str]) -> Said {
    let output = command(cluster, more).output().unwrap();
    Said {
        code: output.status.code().unwrap(),
        out: String::from_utf8(output.stdout).unwrap(),
        words: String::from_utf8(output.stderr).unwrap(),
    }
}

async fn kill_before_commit(cluster: &Cluster) {
    let hooks = tempfile::tempdir().unwrap();
    let point = tokio::net::UnixListener::bind(hooks.path().join("rebuild_filled")).unwrap();
    let mut process = command(cluster, &DEAD)
        .env("HOLDFAST_TEST_HOOKS", hooks.path())
        .spawn()
        .unwrap();
    let held = tokio::time::timeout(PATIENCE, point.accept()).await;
    process.kill().unwrap();
    process.wait().unwrap();
    held.expect("the rebuild comes to its failpoint").unwrap();
}

fn admin(cluster: &Cluster, arguments: &[&str]) -> Said {
    admin_at(cluster.node(0).data_dir(), arguments)
}

fn findings(cluster: &Cluster, kind: &str) -> Vec<Value> {
    let listed = admin(cluster, &["rebuild", "list", kind, "--json"]).expect(0).out;
    listed
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

pub(super) fn wipe(cluster: &mut Cluster, node: usize) {
    cluster.node_mut(node).kill();
    std::fs::remove_dir_all(cluster.node(node).data_dir()).unwrap();
}

pub(super) async fn start(cluster: &mut Cluster, node: usize) -> Client {
    cluster.node_mut(node).run();
    cluster.node_mut(node).ready().await;
    cluster.client(node)
}

/// Waits until `count` entries of what an admin lists have one of these values.
pub(super) async fn until_listed(cluster: &Cluster, what: &str, field: &str, values: &[&str], count: usize) {
    wait::until(what, PATIENCE, || async {
        let listed = admin(cluster, &[what, "list", "--json"]);
        let entries: Vec<Value> = serde_json::from_str(&listed.out).map_err(|_| listed.words.clone())?;
        let fitting = entries
            .iter()
            .filter(|entry| values.iter().any(|value| entry[field] == *value));
        (fitting.count() == count).then_some(()).ok_or(listed.out)
    })
    .await;
}

async fn put_through_all(cluster: &Cluster, bucket: &str, rng: &mut Rng) -> Objects {
    let mut objects = Objects::new();
    for (number, length) in [0, 1, 4_096, 65_537, 300_000, 1_500_000].into_iter().enumerate() {
        let (path, body) = (format!("/{bucket}/{length} bytes"), rng.bytes(length));
        cluster
            .client(number % 3)
            .put(&path, body.clone())
            .await
            .expect(200);
        objects.insert(path, body);
    }
    objects
}

pub(super) async fn assert_all_there(s3: &Client, objects: &Objects) {
    for (path, body) in objects {
        assert!(s3.get(path).await.expect(200).body == *body, "{path}");
    }
}

async fn grow_to_three(cluster: &mut Cluster) {
    let token = admin(cluster, &["nodes", "token", "--uses", "2"]).expect(0).out;
    for node in [1, 2] {
        cluster.let_join(node, 0);
        cluster.give_token(node, &token);
        start(cluster, node).await;
    }
    until_listed(cluster, "nodes", "role", &["leader", "follower"], 3).await;
}

/// Completes the only upload of a bucket with all parts that S3 lists of it.
async fn complete_again(s3: &Client, bucket: &str) {
    let uploads = s3
        .send(Method::GET, bucket, &[("uploads", "")], &[], "")
        .await
        .expect(200);
    let path = format!("{bucket}/{}", uploads.element("Key").unwrap());
    let upload = uploads.element("UploadId").unwrap();
    let query = [("uploadId", upload.as_str())];
    let parts = s3.send(Method::GET, &path, &query, &[], "").await.expect(200);
    let mut list = String::new();
    for (number, etag) in parts.elements("PartNumber").iter().zip(parts.elements("ETag")) {
        list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    let list = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>");
    s3.send(Method::POST, &path, &query, &[], list).await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn wiped_cluster_rebuilds_from_backends_and_master_key() {
    let mut rng = Rng::of_test("wiped_cluster_rebuilds_from_backends_and_master_key");
    let (disk, cloud) = (Store::fs("disk"), Store::s3("cloud"));
    let mut cluster = Cluster::start_over(3, &[&disk, &cloud], "replication: {factor: 2}\n").await;
    until_listed(&cluster, "backends", "state", &["active"], 2).await;
    let s3 = cluster.client(1);
    s3.put("/kept", "").await.expect(200);
    put_through_all(&cluster, "kept", &mut rng).await;
    let mut objects = put_through_all(&cluster, "kept", &mut rng).await;
    s3.send(Method::PUT, "/kept/described", &[], &HEADERS, "123456789")
        .await
        .expect(200);
    s3.put("/kept/deleted", "gone").await.expect(200);
    s3.delete("/kept/deleted").await.expect(204);
    let names = s3.list("kept").await;
    let parts = [rng.bytes(5 << 20), rng.bytes(1_234)];
    s3.put_in_parts("/kept/parts", &parts).await;
    cluster.assert_no_orphans().await;

    wipe(&mut cluster, 0);
    let refused = rebuild(&cluster, &[]).expect(1).words;
    assert!(
        refused.contains("requires that no other member is left"),
        "{refused}"
    );
    wipe(&mut cluster, 1);
    wipe(&mut cluster, 2);
    // Not even the secret of the cluster is left.
    let other = Cluster::prepare(1, "").await;
    std::fs::copy(
        other.pki().join("cluster.secret"),
        cluster.pki().join("cluster.secret"),
    )
    .unwrap();
    let stored = || [&disk, &cloud].map(|store| backend::attempts(store.folder()));
    let before = stored();

    kill_before_commit(&cluster).await;
    let reads = || {
        cloud
            .requests()
            .iter()
            .filter(|request| request.starts_with("GetObject"))
            .count()
    };
    let read_before = reads();
    rebuild(&cluster, &DEAD).expect(0);
    assert!(
        reads() - read_before <= 2,
        "only identity and keyring are read again"
    );

    let s3 = start(&mut cluster, 0).await;
    assert_all_there(&s3, &objects).await;
    assert_eq!(s3.list("kept").await, names);
    let head = s3
        .send(
            Method::HEAD,
            "/kept/described",
            &[],
            &[("x-amz-checksum-mode", "ENABLED")],
            "",
        )
        .await;
    for (name, value) in HEADERS {
        assert_eq!(head.header(name), Some(value), "{name}");
    }
    assert_eq!(findings(&cluster, "object").len(), names.len());
    assert_eq!(findings(&cluster, "part").len(), parts.len());
    let table = admin(&cluster, &["rebuild", "list"]).expect(0).out;
    assert!(table.contains("described"), "{table}");

    grow_to_three(&mut cluster).await;
    for node in 0..3 {
        let s3 = cluster.client(node).without_retries();
        for refused in [
            s3.put("/kept/new", "").await,
            s3.delete("/kept/described").await,
            s3.put("/new", "").await,
        ] {
            assert!(refused.expect(503).text().contains("read-only"));
        }
    }
    let status = admin(&cluster, &["status"]).expect(1).out;
    assert!(
        status.contains("rebuild accept") && status.contains("[rebuild-pending]"),
        "{status}"
    );
    for too_early in [&["quarantine", "end", "1", "--yes"][..], &["rebuild", "forget"]] {
        assert!(
            admin(&cluster, too_early)
                .expect(1)
                .words
                .contains("rebuild accept")
        );
    }
    // Nobody is there who could consent.
    admin(&cluster, &["rebuild", "accept"]).expect(1);
    assert_eq!(stored(), before);

    admin(&cluster, &["rebuild", "accept", "--yes"]).expect(0);
    complete_again(&cluster.client(2), "/kept").await;
    objects.insert("/kept/parts".to_owned(), parts.concat());
    cluster.client(1).put("/new", "").await.expect(200);
    objects.extend(put_through_all(&cluster, "new", &mut rng).await);
    admin(&cluster, &["quarantine", "end", "1", "--yes"]).expect(0);
    admin(&cluster, &["rebuild", "forget"]).expect(0);
    admin(&cluster, &["rebuild"]).expect(1);
    cluster.assert_no_orphans().await;
    cluster.assert_equal_states().await;
    cluster.node_mut(0).kill();
    let leader = cluster.leader_among(&[1, 2]).await.node;
    assert_all_there(&cluster.client(leader), &objects).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuild_adds_backend_and_bucket_newer_than_the_backup() {
    let mut rng = Rng::of_test("rebuild_adds_backend_and_bucket_newer_than_the_backup");
    let (disk, cloud) = (Store::fs("disk"), Store::s3("cloud"));
    let mut cluster = Cluster::start_over(3, &[&disk], "").await;
    let s3 = cluster.client(1);
    s3.put("/known", "").await.expect(200);
    let mut objects = put_through_all(&cluster, "known", &mut rng).await;
    let backup = cluster.node(0).folder().join("backup");
    let backup = backup.to_str().unwrap();
    admin(&cluster, &["backups", "create", backup]).expect(0);

    cluster.set_stores(&[&cloud, &disk]);
    cluster.reload().await;
    until_listed(&cluster, "backends", "state", &["active"], 2).await;
    s3.put("/later", "").await.expect(200);
    let mut later = put_through_all(&cluster, "later", &mut rng).await;
    s3.put("/known/1 bytes", "overwritten").await.expect(200);
    later.insert("/known/1 bytes".to_owned(), b"overwritten".to_vec());
    assert!(!backend::attempts(cloud.folder()).is_empty());
    for node in 0..3 {
        wipe(&mut cluster, node);
    }

    let arguments = [&DEAD[..], &["--backup", backup]].concat();
    let said = rebuild(&cluster, &arguments).expect(0).out;
    assert!(said.contains("from this node's configuration file"), "{said}");
    // Until it is accepted, it can be repeated.
    assert!(rebuild(&cluster, &arguments).expect(0).out.contains("replaced-1"));
    let s3 = start(&mut cluster, 0).await;
    assert_eq!(findings(&cluster, "object").len(), later.len());
    objects.extend(later);
    assert_all_there(&s3, &objects).await;
    admin(&cluster, &["rebuild", "accept", "--yes"]).expect(0);
    grow_to_three(&mut cluster).await;
    admin(&cluster, &["quarantine", "end", "1", "--yes"]).expect(0);
    admin(&cluster, &["jobs", "held", "--resume", "--yes"]).expect(0);
    // What was overwritten is kept for the sake of the last backup.
    admin(&cluster, &["backups", "create", &format!("{backup}-2")]).expect(0);
    cluster.assert_no_orphans().await;
    assert_all_there(&cluster.client(2), &objects).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuild_keeps_surplus_replicas_if_factor_is_raised() {
    let mut rng = Rng::of_test("rebuild_keeps_surplus_replicas_if_factor_is_raised");
    let (disk, cloud) = (Store::fs("disk"), Store::s3("cloud"));
    let mut cluster = Cluster::start_over(3, &[&disk, &cloud], "replication: {factor: 1}\n").await;
    until_listed(&cluster, "backends", "state", &["active"], 2).await;
    cluster.client(1).put("/kept", "").await.expect(200);
    let objects = put_through_all(&cluster, "kept", &mut rng).await;
    let backup = cluster.node(0).folder().join("backup");
    let backup = backup.to_str().unwrap();
    admin(&cluster, &["backups", "create", backup]).expect(0);

    let file = cluster.node(0).folder().join("holdfast.yaml");
    let raised = std::fs::read_to_string(&file)
        .unwrap()
        .replace("{factor: 1}", "{factor: 2}");
    std::fs::write(&file, raised).unwrap();
    let raise = ["settings", "apply", file.to_str().unwrap()];
    admin(&cluster, &raise).expect(0);
    let copies = || [&disk, &cloud].map(|store| backend::attempts(store.folder()).len());
    wait::until("second copies", PATIENCE, || async {
        (copies() == [objects.len(); 2])
            .then_some(())
            .ok_or(format!("{:?}", copies()))
    })
    .await;
    for node in 0..3 {
        wipe(&mut cluster, node);
    }

    let said = rebuild(&cluster, &[&DEAD[..], &["--backup", backup]].concat())
        .expect(0)
        .out;
    let warning = "6 blobs have more replicas than replication.factor 1 from the backup";
    assert!(said.contains(warning), "{said}");
    let s3 = start(&mut cluster, 0).await;
    admin(&cluster, &raise).expect(0);
    admin(&cluster, &["rebuild", "accept", "--yes"]).expect(0);
    grow_to_three(&mut cluster).await;
    admin(&cluster, &["quarantine", "end", "1", "--yes"]).expect(0);
    cluster.assert_no_orphans().await;
    assert_eq!(copies(), [objects.len(); 2]);
    assert_all_there(&s3, &objects).await;
}
