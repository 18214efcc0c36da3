//! Nodes over real MinIO and Garage store objects and free their bytes, or report why they cannot.

use std::time::Duration;

use cluster_tests::{Cluster, Store, backend, wait};
use cluster_tests_provider::{BUCKET, Dialect, RealServer, ServerKind};
use futures_util::{StreamExt, stream};

use crate::storage::provider_faults::{node_with_one_object, until_problem};

const TIMEOUT: Duration = Duration::from_secs(120);
/// Requests in flight while a test writes or deletes many objects.
const CONCURRENCY: usize = 16;

/// Waits until the server holds exactly `count` versions of attempts, and audits them.
async fn audit(cluster: &Cluster, store: &Store, server: &RealServer, count: usize) {
    wait::until("the deletion of all garbage", TIMEOUT, || async {
        let versions = backend::attempt_versions(server).await?;
        (versions.len() == count)
            .then_some(())
            .ok_or(format!("{versions:?}"))
    })
    .await;
    backend::mirror(server, store.folder()).await;
    cluster.assert_no_orphans().await;
}

async fn assert_stores_and_frees(kind: ServerKind) {
    let Some(server) = RealServer::start(kind) else {
        return;
    };
    let store = Store::real("real", &server);
    let cluster = Cluster::start_over(3, &[&store], "").await;
    cluster.client(0).put("/bucket", "").await.expect(200);
    for length in [4 << 10, 3 << 20] {
        let (path, body) = (format!("/bucket/{length}"), vec![7; length]);
        cluster.client(0).put(&path, "overwritten").await.expect(200);
        cluster.client(1).put(&path, body.clone()).await.expect(200);
        assert!(cluster.client(2).get(&path).await.expect(200).body == body);
    }
    cluster.client(0).delete("/bucket/4096").await.expect(204);
    audit(&cluster, &store, &server, 1).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn minio_stores_and_frees_objects() {
    assert_stores_and_frees(ServerKind::Minio).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn versioned_minio_stores_and_frees_objects() {
    assert_stores_and_frees(ServerKind::MinioVersioned).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn encrypted_minio_stores_and_frees_objects() {
    assert_stores_and_frees(ServerKind::MinioEncrypted).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn object_lock_minio_stores_and_frees_objects() {
    assert_stores_and_frees(ServerKind::MinioObjectLock).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn garage_stores_and_frees_objects() {
    assert_stores_and_frees(ServerKind::Garage).await;
}

async fn assert_retention_is_reported(store: &Store) {
    let cluster = node_with_one_object(&[store], "").await;
    let (node, client) = (cluster.node(0), cluster.client(0));
    let streamed = vec![7; 3 << 20];
    client.put("/bucket/large", streamed.clone()).await.expect(200);
    assert!(client.get("/bucket/large").await.expect(200).body == streamed);
    client.delete("/bucket/first").await.expect(204);
    until_problem(node, "cannot be deleted").await;
    node.waive_audit("the provider retains garbage for a day");
}

#[tokio::test]
async fn default_retention_is_reported_on_minio() {
    if let Some(server) = RealServer::start(ServerKind::MinioRetention) {
        assert_retention_is_reported(&Store::real("locked", &server)).await;
    }
}

#[tokio::test]
async fn default_retention_is_reported_on_the_aws_double() {
    if let Some(server) = RealServer::start(ServerKind::MinioRetention) {
        assert_retention_is_reported(&Store::proxied("locked", Dialect::AwsRetention, &server)).await;
    }
}

/// MinIO appends a suffix to `NextKeyMarker`, so the marker sorts after the key whose versions the page splits.
#[tokio::test(flavor = "multi_thread")]
async fn versions_split_across_pages_are_freed() {
    // One garbage batch. With 11 versions per key, a page of 1,000 ends just before a key's oldest version.
    const OBJECTS: usize = 100;
    const ADDED_VERSIONS: usize = 10;
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let store = Store::real("real", &server);
    let mut cluster = Cluster::prepare_over(1, &[&store], "").await;
    // A hedged put leaves garbage of its own.
    cluster
        .node(0)
        .configure("server:\n", "server:\n  extra_requests: false\n");
    cluster.run_all().await;
    let (node, client, provider) = (cluster.node(0), &cluster.client(0), &backend::client_of(&server));
    node.admin(&["jobs", "pause", "collect"]).await.unwrap();
    client.put("/bucket", "").await.expect(200);
    // Replicas written before versioning have no recorded version id, so garbage collection must list their versions.
    stream::iter(0..OBJECTS)
        .for_each_concurrent(CONCURRENCY, |number| async move {
            let path = format!("/bucket/{number}");
            client.put(&path, "body").await.expect(200);
            client.delete(&path).await.expect(204);
        })
        .await;
    wait::until("garbage rows for all objects", TIMEOUT, || async {
        let garbage = node.metric("s3o_backend_garbage").await;
        (garbage == Some(OBJECTS as f64))
            .then_some(())
            .ok_or(format!("{garbage:?}"))
    })
    .await;

    let attempts = backend::attempt_versions(&server).await.unwrap();
    server.enable_versioning();
    for _ in 0..ADDED_VERSIONS {
        stream::iter(&attempts)
            .for_each_concurrent(CONCURRENCY, |(key, _)| async move {
                provider
                    .put(&format!("/{BUCKET}/{key}"), "newer")
                    .await
                    .expect(200);
            })
            .await;
    }
    node.admin(&["backends", "probe", "real"]).await.unwrap();
    node.admin(&["jobs", "resume", "collect"]).await.unwrap();
    audit(&cluster, &store, &server, 0).await;
}
