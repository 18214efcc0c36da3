//! A backend can take its credentials from the AWS chain.

use cluster_tests::{Cluster, Store};
use cluster_tests_provider::{ACCESS_KEY, SECRET_KEY};
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpListener;

/// Answers like a container's credential endpoint.
async fn serve_credentials(listener: TcpListener) {
    let body = format!(
        r#"{{"AccessKeyId":"{ACCESS_KEY}","SecretAccessKey":"{SECRET_KEY}","Token":"token","Expiration":"2999-01-01T00:00:00Z"}}"#
    );
    loop {
        let mut lines = BufReader::new(listener.accept().await.unwrap().0).lines();
        while lines
            .next_line()
            .await
            .unwrap()
            .is_some_and(|line| !line.is_empty())
        {}
        let response = format!(
            "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        );
        lines.get_mut().write_all(response.as_bytes()).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_container_role_signs_requests() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}/credentials", listener.local_addr().unwrap());
    tokio::spawn(serve_credentials(listener));
    let store = Store::s3("far")
        .with("credential_source", "default_chain")
        .with("max_connections", 4);
    let store = store
        .with("access_key_id", "null")
        .with("secret_access_key", "null");
    let mut cluster = Cluster::prepare_over(1, &[&store], "").await;
    for (name, value) in [
        ("AWS_CONTAINER_CREDENTIALS_FULL_URI", endpoint.as_str()),
        ("AWS_EC2_METADATA_DISABLED", "true"),
        // The earlier links of the chain must find nothing.
        ("AWS_ACCESS_KEY_ID", ""),
        ("AWS_CONFIG_FILE", "/dev/null"),
        ("AWS_SHARED_CREDENTIALS_FILE", "/dev/null"),
    ] {
        cluster.node_mut(0).set_variable(name, value);
    }
    cluster.run_all().await;
    let client = cluster.client(0);
    client.put("/bucket", "").await.expect(200);
    // The second size is streamed through the SDK.
    for length in [1, 1 << 20] {
        client.put("/bucket/key", vec![7; length]).await.expect(200);
        assert_eq!(client.get("/bucket/key").await.expect(200).body.len(), length);
    }
    cluster.assert_no_orphans().await;
}
