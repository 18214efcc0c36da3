//! The read cache in real processes: never stale, free of provider requests, and on disk only as ciphertext.

mod disk_faults;
mod peers;
mod sizes;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use cluster_tests::admin::admin_at;
use cluster_tests::{Client, Cluster, Store, backend, wait};
use cluster_tests_kit::data::random_bytes;

const SECRET: &str = "a line that no cache may hold\n";
const SMALLEST: &str = "cache: {size: 128MiB}\n";
const PATIENCE: Duration = Duration::from_secs(60);
const MIB: usize = 1 << 20;
const PAGE: usize = 4096;
/// Longer than the reads that the memory tier holds, so only a disk can serve it again.
const STREAMED: usize = 300 << 10;

#[tokio::test(flavor = "multi_thread")]
async fn hits_need_no_provider_and_survive_a_restart() {
    let store = Store::s3("far");
    // The node's own keys, without the cluster's setting.
    let keys = "cache: {enabled: true, disk_size: 128MiB}\n";
    let mut cluster = Cluster::prepare_over(1, &[&store], keys).await;
    let folder = cluster.node(0).folder().join("cache");
    use_folder(&cluster, &folder);
    run_with_cache(&mut cluster).await;
    let s3 = cluster.client(0);
    s3.put("/bucket", "").await.expect(200);
    let small = Object::put(&s3, 0, PAGE).await;
    let large = Object::put(&s3, 1, 11 * MIB).await;
    for object in [&small, &large] {
        object.warm(&s3, &store).await;
    }
    let saved = || {
        let usage = admin_at(cluster.node(0).data_dir(), &["--json", "usage"]).expect(0);
        usage.json()[0]["saved"]["get"].as_u64().unwrap_or(0)
    };
    let before = saved();
    assert_eq!(small.read(&s3, &store).await, 0);
    assert_eq!(saved(), before + 1);

    cluster.node_mut(0).stop().await;
    assert!(written_pages(&folder).len() >= large.body.len());
    run_with_cache(&mut cluster).await;
    let gets = replica_gets(&store);
    // No earlier read had these bounds.
    let range = [("range", "bytes=1000001-9000000")];
    let response = s3.send(http::Method::GET, &large.path, &[], &range, "").await;
    assert!(response.expect(206).body[..] == large.body[1_000_001..=9_000_000]);
    for object in [&small, &large] {
        object.verify(&s3).await;
    }
    assert_eq!(replica_gets(&store), gets);
    assert!(cluster.node(0).metric("s3o_cache_hits_total").await >= Some(3.0));
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn files_hold_no_plaintext() {
    let store = Store::s3("far");
    let mut cluster = Cluster::prepare_over(1, &[&store], SMALLEST).await;
    let on = "encryption:\n  enabled: true";
    let off = "encryption:\n  enabled: false";
    cluster.node(0).configure(on, off);
    cluster.run_all().await;
    let s3 = cluster.client(0);
    let unencrypted = put_secrets(&s3, "unencrypted").await;
    let replicas = backend::attempts(store.folder());
    assert!(
        replicas
            .iter()
            .any(|replica| has_secret(&fs::read(&replica.path).unwrap()))
    );

    cluster.node_mut(0).stop().await;
    cluster.node(0).configure(off, on);
    run_with_cache(&mut cluster).await;
    let encrypted = put_secrets(&s3, "encrypted").await;
    for object in &unencrypted {
        object.read(&s3, &store).await;
        object.read(&s3, &store).await;
    }
    for object in &encrypted {
        object.warm(&s3, &store).await;
    }
    cluster.assert_no_orphans().await;

    cluster.node_mut(0).stop().await;
    let written = written_pages(&default_folder(&cluster));
    assert!(
        written.len() > STREAMED,
        "only {} bytes are cached",
        written.len()
    );
    assert!(!has_secret(&written));
}

/// An object for the memory tier and a longer one, in a new bucket.
async fn put_secrets(s3: &Client, bucket: &str) -> Vec<Object> {
    s3.put(&format!("/{bucket}"), "").await.expect(200);
    let mut objects = Vec::new();
    for lines in [100, STREAMED / SECRET.len()] {
        let object = Object {
            path: format!("/{bucket}/{lines}"),
            body: SECRET.repeat(lines).into(),
        };
        s3.put(&object.path, object.body.clone()).await.expect(200);
        objects.push(object);
    }
    objects
}

fn has_secret(bytes: &[u8]) -> bool {
    bytes
        .windows(SECRET.len())
        .any(|window| window == SECRET.as_bytes())
}

#[derive(Clone)]
struct Object {
    path: String,
    body: Bytes,
}

impl Object {
    /// Random bytes in `bucket`, which differ for each number.
    fn new(number: u64, length: usize) -> Self {
        Self {
            path: format!("/bucket/{number}"),
            body: random_bytes(number + 1, length).into(),
        }
    }

    async fn put(s3: &Client, number: u64, length: usize) -> Self {
        let object = Self::new(number, length);
        s3.put(&object.path, object.body.clone()).await.expect(200);
        object
    }

    async fn verify(&self, s3: &Client) {
        let response = s3.get(&self.path).await.expect(200);
        assert!(response.body == self.body, "{} has wrong bytes", self.path);
    }

    /// Verifies the object, and returns the number of GETs that this has cost.
    async fn read(&self, s3: &Client, store: &Store) -> usize {
        let before = replica_gets(store);
        self.verify(s3).await;
        replica_gets(store) - before
    }

    /// Reads the object, which must be cold, until a read needs no provider.
    async fn warm(&self, s3: &Client, store: &Store) {
        assert!(
            self.read(s3, store).await > 0,
            "{} was cached before its first read",
            self.path
        );
        self.until_cached(s3, store).await;
    }

    /// The cache fills in the background, and may drop chunks on a busy machine.
    async fn until_cached(&self, s3: &Client, store: &Store) {
        wait::until("a read without a provider request", PATIENCE, || async {
            match self.read(s3, store).await {
                0 => Ok(()),
                gets => Err(format!("{} took {gets} GETs", self.path)),
            }
        })
        .await;
    }
}

/// The GETs of replicas so far. Unlike markers and probes, a replica's key has an epoch of 16 digits.
fn replica_gets(store: &Store) -> usize {
    let is_epoch =
        |segment: &str| segment.len() == 16 && segment.bytes().all(|byte| byte.is_ascii_hexdigit());
    let requests = store.requests();
    let gets = requests.iter().filter(|request| request.starts_with("GetObject"));
    gets.filter(|request| request.split('/').any(is_epoch)).count()
}

/// Starts the nodes, and waits until each has opened its disk tier.
async fn run_with_cache(cluster: &mut Cluster) {
    cluster.run_all().await;
    until_disk_tiers(cluster.node(0).data_dir(), cluster.size(), |bytes| bytes > 0).await;
}

/// Waits until `count` nodes report a disk tier whose size passes `is_expected`.
async fn until_disk_tiers(data_dir: &Path, count: usize, is_expected: impl Fn(u64) -> bool) {
    wait::until("the expected disk tiers", PATIENCE, || async {
        let said = admin_at(data_dir, &["--json", "backends", "cache"]);
        let shown: serde_json::Value = serde_json::from_str(&said.out).unwrap_or_default();
        let nodes = shown["nodes"].as_array().into_iter().flatten();
        let sizes = nodes.filter_map(|node| node["disk_bytes"].as_u64());
        let expected = sizes.filter(|bytes| is_expected(*bytes)).count();
        (expected == count)
            .then_some(())
            .ok_or(format!("{}{}", said.out, said.words))
    })
    .await;
}

/// Sets `cache.dir` of the first node.
fn use_folder(cluster: &Cluster, folder: &Path) {
    let with_folder = format!("cache: {{dir: {}, ", folder.display());
    cluster.node(0).configure("cache: {", &with_folder);
}

fn default_folder(cluster: &Cluster) -> PathBuf {
    cluster.node(0).data_dir().join("cache")
}

/// The files in a directory and below it. None if it does not exist.
fn files(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries
        .map(|entry| entry.path())
        .flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] })
        .collect()
}

fn is_written(page: &[u8]) -> bool {
    static ZEROS: [u8; PAGE] = [0; PAGE];
    page != &ZEROS[..page.len()]
}

/// The pages of the cache's files that are not all zeros.
fn written_pages(folder: &Path) -> Vec<u8> {
    let mut written = Vec::new();
    for file in files(folder) {
        let content = fs::read(file).unwrap();
        for page in content.chunks(PAGE).filter(|page| is_written(page)) {
            written.extend_from_slice(page);
        }
    }
    written
}
