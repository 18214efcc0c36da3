//! A node that is down blocks nothing, not even steps that need the agreement of all nodes.

use cluster_tests::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn first_write_to_new_bucket_succeeds_with_a_node_down() {
    let mut cluster = Cluster::start().await;
    for down in 0..cluster.size() {
        cluster.node_mut(down).kill();
        cluster.leader().await;
        let writer = (down + 1) % cluster.size();
        let reader = (down + 2) % cluster.size();
        let bucket = format!("/without-{down}");
        let object = format!("{bucket}/object");
        cluster.client(writer).put(&bucket, "").await.expect(200);
        // The bucket's key has not been proved by the node that is down, whose session is open.
        cluster.client(writer).put(&object, "first").await.expect(200);
        assert_eq!(
            cluster.client(reader).get(&object).await.expect(200).text(),
            "first"
        );
        cluster.node_mut(down).run();
        cluster.node_mut(down).ready().await;
        assert_eq!(
            cluster.client(down).get(&object).await.expect(200).text(),
            "first"
        );
    }
    cluster.assert_no_orphans().await;
}
