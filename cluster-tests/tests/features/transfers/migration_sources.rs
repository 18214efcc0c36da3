//! Migrations from real SeaweedFS and Garage, checked by rclone.

use std::path::Path;

use cluster_tests::node::{ACCESS_KEY, SECRET_KEY};
use cluster_tests::{Client, Cluster, Store, tools};
use cluster_tests_provider::programs::rclone_remote;
use cluster_tests_provider::{RealServer, ServerKind};
use futures_util::{StreamExt, stream};
use http::Method;

use crate::operations::job_board::admin;
use crate::storage::pass_through::direct;
use crate::transfers::commands::{PATIENCE, remote, run, with_slow_ticks};

/// Compares the keys and bytes of a source bucket and a bucket of the cluster.
pub(crate) fn rclone_check(
    rclone: &Path,
    server: &RealServer,
    source: &str,
    cluster: &Cluster,
    bucket: &str,
) {
    let home = tempfile::tempdir().unwrap();
    let mut check = tools::command(rclone, home.path());
    check
        .args(["check", "--download", "--config", "/dev/null"])
        .arg(server.rclone_remote() + source)
        .arg(rclone_remote(cluster.node(0).address(), ACCESS_KEY, SECRET_KEY) + bucket);
    tools::succeed_within(&mut check, PATIENCE);
}

/// Returns the sorted keys. SeaweedFS lists `docs.zip` a page after the first key under `docs/`, which sorts later.
async fn fill(source: &Client) -> Vec<String> {
    let mut keys: Vec<_> = (0..1_010).map(|n| format!("docs/{n}")).collect();
    keys.extend(["docs.zip", "docs-old/a", "a b+ü%41"].map(str::to_owned));
    let headers = [("content-type", "text/x"), ("x-amz-meta-a", "b")];
    let puts = keys.iter().map(async |key| {
        let path = format!("/store/{key}");
        source
            .send(Method::PUT, &path, &[], &headers, key.clone())
            .await
            .expect(200)
    });
    // One at a time: a SeaweedFS that has just started fails concurrent writes while it creates its volumes.
    stream::iter(puts).buffered(1).count().await;
    source.put("/store/empty", "").await.expect(200);
    source
        .put_in_parts("/store/parts", &[vec![1; 5 << 20], vec![2; 1 << 20]])
        .await;
    keys.extend(["empty", "parts"].map(str::to_owned));
    keys.sort();
    keys
}

async fn assert_migrates(server: &RealServer) {
    let Some(rclone) = tools::find_or_skip("migrations from real servers", "rclone") else {
        return;
    };
    let source = direct(server);
    let keys = fill(&source).await;
    let store = Store::fs("disk");
    let remotes = format!("remotes:\n{}", remote("old", server, "store"));
    let cluster = with_slow_ticks(1, &store, &remotes).await;
    let s3 = cluster.client(0);

    let estimate = run(&cluster, "migrate old --bucket bucket --prefix docs --dry-run");
    assert_eq!(estimate["objects"], 1_012);

    admin(&cluster, 0, "jobs pause transfer").expect(0);
    run(&cluster, "migrate old --bucket bucket --detach");
    assert_eq!(s3.get("/bucket/docs.zip").await.expect(200).text(), "docs.zip");
    assert_eq!(s3.list("bucket").await, keys);
    admin(&cluster, 0, "jobs resume transfer").expect(0);
    assert_eq!(run(&cluster, "migrate old --bucket bucket")["left_objects"], 0);
    assert_eq!(s3.list("bucket").await, keys);
    let copy = s3.head("/bucket/docs/7").await.expect(200);
    let original = source.head("/store/docs/7").await.expect(200);
    for name in ["etag", "last-modified", "content-type", "x-amz-meta-a"] {
        assert_eq!(copy.header(name), original.header(name), "{name}");
    }

    source.put("/store/docs.zip", "changed").await.expect(200);
    source.delete("/store/docs/1").await.expect(204);
    admin(&cluster, 0, "transfers verify bucket 1").expect(1);
    run(&cluster, "migrate old --bucket bucket --update --deletes");
    run(&cluster, "transfers verify bucket 1 --bytes");
    rclone_check(&rclone, server, "store", &cluster, "bucket");
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn seaweedfs_is_migrated() {
    if let Some(server) = RealServer::seaweedfs() {
        assert_migrates(&server).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn garage_is_migrated() {
    if let Some(server) = RealServer::start(ServerKind::Garage) {
        assert_migrates(&server).await;
    }
}
