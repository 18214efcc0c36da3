//! The read cache of a cluster: never stale, free of provider requests, and on disk only as ciphertext.

use std::fs;
use std::time::Duration;

use cluster_tests::admin::admin_at;
use cluster_tests::{Cluster, Store, wait};

const SECRET: &str = "a line that no cache file may hold\n";

#[tokio::test(flavor = "multi_thread")]
async fn hits_need_no_provider_and_survive_a_restart() {
    let store = Store::s3("far");
    let mut cluster =
        Cluster::prepare_over(3, &[&store], "cache: {enabled: true, disk_size: 128MiB}\n").await;
    let dir = cluster.node(0).folder().join("cache");
    cluster
        .node(0)
        .configure("cache: {", &format!("cache: {{dir: {}, ", dir.display()));
    cluster.run_all().await;
    let (reader, writer, body) = (cluster.client(0), cluster.client(1), SECRET.repeat(10_000));
    writer.put("/bucket", "").await.expect(200);
    for body in ["old", &body] {
        writer.put("/bucket/key", body.to_owned()).await.expect(200);
        for _ in 0..3 {
            assert!(reader.get("/bucket/key").await.expect(200).body == body);
        }
    }
    assert_eq!(cluster.node(0).metric("s3o_cache_misses_total").await, Some(2.0));
    let requests = store.requests().len();
    reader.get("/bucket/key").await.expect(200);
    assert!(
        store.requests()[requests..]
            .iter()
            .all(|request| !request.starts_with("GetObject"))
    );
    let usage = admin_at(cluster.node(0).data_dir(), &["--json", "usage"])
        .expect(0)
        .json();
    assert_eq!(usage[0]["saved"]["get"], 5, "{usage}");

    let written = || {
        let files = fs::read_dir(&dir)
            .unwrap()
            .map(|file| fs::read(file.unwrap().path()).unwrap());
        files
            .filter(|file| file.get(..8192).is_some_and(|start| start != [0; 8192]))
            .collect::<Vec<_>>()
            .concat()
    };
    let is_flushed = || written().iter().take(1 << 20).filter(|byte| **byte != 0).count() > body.len() / 2;
    wait::until_true("the entry on disk", Duration::from_secs(30), is_flushed).await;
    assert!(!String::from_utf8_lossy(&written()[..1 << 20]).contains(SECRET));
    cluster.node_mut(0).stop().await;
    cluster.node_mut(0).run();
    cluster.node_mut(0).ready().await;
    assert!(reader.get("/bucket/key").await.expect(200).body == body);
    assert_eq!(cluster.node(0).metric("s3o_cache_hits_total").await, Some(1.0));

    writer.delete("/bucket/key").await.expect(204);
    reader.get("/bucket/key").await.expect(404);
    cluster.assert_no_orphans().await;
}
