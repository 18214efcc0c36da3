//! A file tree at 3+2 on five backends survives the loss of two of them, and then the loss of the metadata.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_tests::audit::{Inventory, Layout, Reference};
use cluster_tests::{Client, Cluster, Store, backend, wait};
use cluster_tests_provider::{RealServer, ServerKind};
use futures_util::{StreamExt, stream};

use crate::operations::job_board::admin;
use crate::storage::rebuild::{Objects, assert_all_there, rebuild, start, until_listed, wipe};

const TIMEOUT: Duration = Duration::from_secs(120);
/// An inventory checks every invariant, so frequent polls would slow the node down.
const POLL: Duration = Duration::from_millis(250);
const CONCURRENCY: usize = 8;
/// Files that are smaller once compressed keep three replicas.
const MIN_CODED: u64 = 8 << 10;
/// Folders of this repository: text that compresses, and archives that do not.
const FOLDERS: [&str; 2] = ["docs", "cluster-tests/golden"];

/// Replicas and shards by backend name and key.
type Stored = BTreeMap<(String, String), Reference>;

/// A real server and the backend on it.
struct Server {
    process: RealServer,
    store: Store,
}

impl Server {
    fn start(name: &str, kind: ServerKind) -> Option<Self> {
        let process = RealServer::start(kind)?;
        let store = Store::real(name, &process);
        Some(Self { process, store })
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_tree_survives_two_lost_backends_and_a_rebuild() {
    let Some(minio) = Server::start("minio", ServerKind::Minio) else {
        return;
    };
    let Some(garage) = Server::start("garage", ServerKind::Garage) else {
        return;
    };
    let [disk, other_disk, new_disk] = ["disk", "other-disk", "new-disk"].map(Store::fs);
    let cloud = Store::s3("cloud");
    let old = [&minio.store, &disk, &garage.store, &cloud, &other_disk];
    let mut cluster = start_coded(&old).await;
    let tree = upload_tree(&cluster.client(0)).await;
    let mut encoded = until_stored(&cluster, &tree).await;
    audit(&cluster, [&minio, &garage]).await;

    // With `pack`, the first two backends hold data shards, so reads need both parity shards.
    drop(minio.process);
    fs::remove_dir_all(disk.folder()).unwrap();
    assert_all_there(&cluster.client(0), &tree).await;

    let new_minio = Server::start("new-minio", ServerKind::Minio).unwrap();
    let new = [&new_minio.store, &new_disk, &garage.store, &cloud, &other_disk];
    replace(&mut cluster, &old[..2], &new).await;
    let repaired = until_stored(&cluster, &tree).await;
    encoded.retain(|(name, _), _| new.iter().any(|store| store.name() == name));
    for (location, survivor) in &encoded {
        assert_eq!(
            repaired.get(location),
            Some(survivor),
            "repair rewrote a survivor"
        );
    }
    audit(&cluster, [&new_minio, &garage]).await;

    wipe(&mut cluster, 0);
    rebuild(&cluster, &[]).expect(0);
    let s3 = start(&mut cluster, 0).await;
    assert_eq!(until_stored(&cluster, &tree).await, repaired);
    admin(&cluster, 0, "rebuild accept --yes").expect(0);
    admin(&cluster, 0, "quarantine end 1 --yes").expect(0);
    assert_eq!(s3.list("tree").await.len(), tree.len());
    audit(&cluster, [&new_minio, &garage]).await;

    // Without the parity shards, a read cannot hide a wrongly reconstructed shard.
    cloud.down();
    fs::remove_dir_all(other_disk.folder()).unwrap();
    assert_all_there(&s3, &tree).await;
}

async fn start_coded(stores: &[&Store]) -> Cluster {
    let settings = format!(
        "routing_strategy: pack\ncompression: {{enabled: true, min_size: 4KiB}}\n\
         storage_classes: [{{name: STANDARD, erasure: '3+2', erasure_min_size: {MIN_CODED}}}]\n"
    );
    let cluster = Cluster::start_over(1, stores, &settings).await;
    until_listed(&cluster, "backends", "state", &["active"], stores.len()).await;
    cluster
}

async fn upload_tree(s3: &Client) -> Objects {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    let mut tree = Objects::new();
    for folder in FOLDERS {
        let files = backend::all_files(&root.join(folder));
        assert!(files.iter().any(|file| file.size >= MIN_CODED), "{folder}");
        for file in files {
            let name = file.path.strip_prefix(root).unwrap().display();
            tree.insert(format!("/tree/{name}"), fs::read(&file.path).unwrap());
        }
    }
    s3.put("/tree", "").await.expect(200);
    stream::iter(&tree)
        .for_each_concurrent(CONCURRENCY, |(path, body)| async move {
            s3.put(path, body.clone()).await.expect(200);
        })
        .await;
    tree
}

/// Adds the new backends before it abandons the dead ones: with fewer than five, blobs would be decoded.
async fn replace(cluster: &mut Cluster, dead: &[&Store], new: &[&Store]) {
    let all: Vec<&Store> = dead.iter().copied().chain(new.iter().copied()).collect();
    cluster.set_stores(&all);
    cluster.reload().await;
    until_listed(cluster, "backends", "state", &["active"], all.len()).await;
    for store in dead {
        let remove = format!("backends remove {} --accept-loss --yes", store.name());
        admin(cluster, 0, &remove).expect(0);
    }
    until_listed(cluster, "backends", "state", &["removed"], dead.len()).await;
    let lost = admin(cluster, 0, "backends lost").expect(0).out;
    assert!(lost.contains("no objects"), "{lost}");
    cluster.set_stores(new);
    cluster.reload().await;
}

/// Waits until each file has five shards or, if it is small, three replicas, and everything else is deleted.
async fn until_stored(cluster: &Cluster, tree: &Objects) -> Stored {
    wait::until_every("full redundancy", TIMEOUT, POLL, || async {
        let state = cluster.node(0).hooks().inventory().await?;
        let small = count_small_blobs(&state);
        let large = tree.len() - small;
        assert!(large >= 10, "only {large} files are large enough to be coded");
        let coded = state.count(&Layout::new(0, 5));

        let replicated = state.count(&Layout::new(3, 0));
        let work = state.garbage + state.repairs;
        if coded == large && replicated == small && work == 0 {
            return Ok(by_location(state));
        }
        Err(format!(
            "{coded} of {large} coded, {replicated} of {small} replicated, {work} garbage and repair rows"
        ))
    })
    .await
}

fn count_small_blobs(state: &Inventory) -> usize {
    let references = state.references();
    let small = references.filter(|reference| reference.shard.is_none() && reference.size < MIN_CODED);
    let blobs: BTreeSet<_> = small.map(|reference| &reference.blob).collect();
    blobs.len()
}

fn by_location(state: Inventory) -> Stored {
    let mut stored = Stored::new();
    for backend in state.backends {
        for reference in backend.references {
            stored.insert((backend.name.clone(), reference.key.clone()), reference);
        }
    }
    stored
}

async fn audit(cluster: &Cluster, servers: [&Server; 2]) {
    for server in servers {
        fs::remove_dir_all(server.store.folder()).unwrap();
        backend::mirror(&server.process, server.store.folder()).await;
    }
    cluster.assert_no_orphans().await;
}
