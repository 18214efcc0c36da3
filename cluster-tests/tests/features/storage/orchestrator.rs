//! The production configuration of s3-orchestrator runs against MinIO, changed only in addresses and paths.

use cluster_tests::{Client, Node, NodeConfig, backend};
use cluster_tests_provider::{BUCKET, REGION, RealServer, ServerKind};

use crate::storage::provider_faults::until_problem;

const CONFIG: &str = include_str!("../../../../node/config/src/tests/seeds/orchestrator-systemd.yaml");

#[tokio::test(flavor = "multi_thread")]
async fn the_systemd_configuration_starts_serves_and_reloads() {
    let Some(minio) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    backend::client_of(&minio)
        .put(&format!("/{BUCKET}/default/old.txt"), "old")
        .await
        .expect(200);
    let mut node = Node::prepare(&NodeConfig::default());
    let folder = node.folder().to_owned();
    let config = CONFIG.replace(":9000", &node.address().to_string());
    std::fs::write(
        folder.join("holdfast.yaml"),
        config.replace("/var/lib/s3-orchestrator", folder.to_str().unwrap()),
    )
    .unwrap();
    // The helpers expect the data directory here.
    std::os::unix::fs::symlink(folder.join("holdfast"), node.data_dir()).unwrap();
    for (name, value) in [
        ("BACKEND1_NAME", "oci"),
        ("BACKEND1_ENDPOINT", &format!("http://{}", minio.address())),
        ("BACKEND1_REGION", REGION),
        ("BACKEND1_BUCKET", BUCKET),
        ("BACKEND1_ACCESS_KEY", RealServer::ACCESS_KEY),
        ("BACKEND1_SECRET_KEY", RealServer::SECRET_KEY),
        ("BUCKET_ACCESS_KEY", "your-client-access-key"),
        ("BUCKET_SECRET_KEY", "your-client-secret-key"),
    ] {
        node.set_variable(name, value);
    }
    node.run();
    node.ready().await;
    node.waive_audit("MinIO's files are not attempts");

    assert_eq!(node.status_of("/health").await, Some(200));
    let client =
        Client::new(node.address(), "your-client-access-key", "your-client-secret-key").without_retries();
    client.put("/default/testfile.txt", "test").await.expect(200);
    assert_eq!(client.list("default").await, ["testfile.txt"]);
    assert_eq!(client.get("/default/testfile.txt").await.text(), "test");
    let code = until_problem(&node, "holds objects under default/").await;
    assert_eq!(code, "unknown-objects");

    node.configure("requests_per_sec: 100", "requests_per_sec: 0.001");
    node.configure("burst: 200", "burst: 1");
    node.configure("api_request_limit: 50000", "api_request_limit: 60000");
    node.configure("\"spread\"", "pack");
    node.reread().await;
    client.get("/default/testfile.txt").await.expect(200);
    client.get("/default/testfile.txt").await.expect(429);
    assert!(node.admin(&["usage"]).await.unwrap().contains("60000"));
}
