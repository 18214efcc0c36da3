//! An S3 backend stores objects under its prefix, using the key from the node's own configuration file.

use cluster_tests::{Cluster, Store, backend};
use cluster_tests_provider::SECRET_KEY;

#[tokio::test]
async fn objects_lie_under_the_prefix_and_cost_one_request_each_way() {
    let store = Store::s3("far").with("prefix", "team/a");
    let cluster = Cluster::start_over(1, &[&store], "").await;
    let (node, client) = (cluster.node(0), cluster.client(0));
    client.put("/bucket", "").await.expect(200);
    for length in [0, 4 << 10, 3 << 20] {
        let (path, body) = (format!("/bucket/{length}"), vec![7; length]);
        client.put(&path, body.clone()).await.expect(200);
        assert!(client.get(&path).await.expect(200).body == body);
    }
    let home = store.folder().join("team/a");
    let (attempts, requests) = (backend::attempts(&home), store.requests());
    let filled: Vec<_> = attempts.iter().filter(|file| file.size > 4 << 10).collect();
    assert_eq!(filled.len(), 2);
    for file in filled {
        let name = file.path.file_name().unwrap().to_str().unwrap();
        let of_it = requests.iter().filter(|request| request.ends_with(name));
        let operations: Vec<_> = of_it.filter_map(|request| request.split(' ').next()).collect();
        assert_eq!(operations, ["PutObject", "GetObject"]);
    }
    client.delete("/bucket/4096").await.expect(204);
    node.assert_no_orphans_in(&[&home]).await;
    assert!(!store.folder().join(".holdfast").exists());
}

#[tokio::test]
async fn a_reload_changes_the_key_of_a_backend_in_use() {
    let store = Store::s3("far");
    let cluster = Cluster::start_over(1, &[&store], "").await;
    let (node, client) = (cluster.node(0), cluster.client(0));
    client.put("/bucket", "").await.expect(200);
    client.put("/bucket/key", "body").await.expect(200);
    for (old, new, status) in [(SECRET_KEY, "revoked", 503), ("revoked", SECRET_KEY, 200)] {
        node.configure(old, new);
        node.reread().await;
        client.get("/bucket/key").await.expect(status);
    }
    assert!(!node.log().contains(SECRET_KEY));
    cluster.assert_no_orphans().await;
}

#[tokio::test]
async fn an_admin_has_a_provider_probed_anew() {
    let (far, disk) = (Store::s3("far"), Store::fs("disk"));
    let cluster = Cluster::start_over(1, &[&far, &disk], "").await;
    let probe = async |name| {
        cluster
            .node(0)
            .admin(&["--json", "backends", "probe", name])
            .await
    };
    let found: serde_json::Value = serde_json::from_str(&probe("far").await.unwrap()).unwrap();
    assert_eq!(found["checksums"], "header and trailer", "{found}");
    assert_eq!(found["conditions"], true, "{found}");
    assert_eq!(backend::all_files(&far.folder().join(".holdfast/probe")), []);

    far.down();
    for (name, why) in [
        ("far", "unavailable"),
        ("disk", "no provider"),
        ("other", "there is no backend other"),
    ] {
        let said = probe(name).await.unwrap_err();
        assert!(said.contains(why), "{said}");
    }
    far.up();
    cluster.assert_no_orphans().await;
}
