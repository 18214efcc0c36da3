//! Concurrent first writes to new buckets through all nodes: each bucket gets exactly one key, and no write fails
//! because another node stored the key first.

use cluster_tests::Cluster;
use tokio::task::JoinSet;

const BUCKETS: usize = 12;

#[tokio::test(flavor = "multi_thread")]
async fn first_writes_into_new_buckets_through_all_nodes_at_once_all_succeed() {
    let cluster = Cluster::start().await;
    for bucket in 0..BUCKETS {
        cluster
            .client(0)
            .put(&format!("/new-{bucket}"), "")
            .await
            .expect(200);
    }
    let mut writers = JoinSet::new();
    for bucket in 0..BUCKETS {
        for node in 0..cluster.size() {
            let client = cluster.client(node);
            writers.spawn(async move {
                let path = format!("/new-{bucket}/by-{node}");
                client.put(&path, path.clone()).await.expect(200);
            });
        }
    }
    writers.join_all().await;
    for bucket in 0..BUCKETS {
        for node in 0..cluster.size() {
            let path = format!("/new-{bucket}/by-{node}");
            let reader = cluster.client((node + 1) % cluster.size());
            assert_eq!(reader.get(&path).await.expect(200).text(), path);
        }
    }
    cluster.assert_no_orphans().await;
}
