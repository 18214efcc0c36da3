//! The manual's example of combined free tiers runs against doubles, changed only in addresses, buckets and paths.

use std::time::Duration;

use cluster_tests::{Client, Node, NodeConfig, Store, backend, wait};
use cluster_tests_provider::{ACCESS_KEY, BUCKET, Dialect, SECRET_KEY};

const EXAMPLE: &str = include_str!("../../../../deploy/examples/free-tiers.yaml");
const TIMEOUT: Duration = Duration::from_secs(60);
const OBJECTS: usize = 6;

/// `stores` are in the order of the example's backends.
async fn start(stores: &[Store]) -> (Node, Client) {
    let mut node = Node::prepare(&NodeConfig::default());
    let mut config = EXAMPLE
        // The harness reads them on the S3 port.
        .replace("metrics:\n  address: \"127.0.0.1:9300\"\n", "")
        .replace(":9000", &node.address().to_string())
        .replace("my-bucket", BUCKET)
        .replace("/var/lib/holdfast/metadata", node.data_dir().to_str().unwrap())
        .replace(
            "/etc/holdfast/keys/master.key",
            node.master_key().to_str().unwrap(),
        );
    let endpoints = EXAMPLE
        .lines()
        .filter_map(|line| line.trim().strip_prefix("endpoint: "));
    for (endpoint, store) in endpoints.zip(stores) {
        config = config.replace(endpoint, &format!("http://{}", store.address()));
        let name = store.name().to_uppercase();
        node.set_variable(&format!("{name}_ACCESS_KEY"), ACCESS_KEY);
        node.set_variable(&format!("{name}_SECRET_KEY"), SECRET_KEY);
    }
    assert!(!config.contains("https://"), "a provider has no double");
    std::fs::write(node.folder().join("holdfast.yaml"), config).unwrap();
    node.set_variable("HOLDFAST_ADMIN_ACCESS_KEY", "your-client-access-key");
    node.set_variable("HOLDFAST_ADMIN_SECRET_KEY", "your-client-secret-key");
    node.run();
    node.ready().await;
    node.waive_audit("the test ends with a provider down");
    let client = Client::new(node.address(), "your-client-access-key", "your-client-secret-key");
    (node, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_example_survives_the_loss_of_a_provider() {
    let stores = [
        Store::imitating("r2", Dialect::R2),
        Store::imitating("oci", Dialect::Oci),
        Store::imitating("b2", Dialect::B2),
    ];
    let (node, client) = start(&stores).await;
    client.put("/photos", "").await.expect(200);
    for number in 0..OBJECTS {
        client
            .put(&format!("/photos/{number}"), "content")
            .await
            .expect(200);
    }
    wait::until_true("two replicas of each object", TIMEOUT, || {
        let held = stores.iter().map(|store| backend::attempts(store.folder()).len());
        held.sum::<usize>() >= 2 * OBJECTS
    })
    .await;
    let usage = node.admin(&["backends", "usage", "--json"]).await.unwrap();
    let usage: serde_json::Value = serde_json::from_str(&usage).unwrap();
    let mut backends = usage.as_array().unwrap().iter();
    let priced = backends.find(|backend| backend["name"] == "r2").unwrap();
    assert_eq!(priced["cost_forecast"], 0.0);

    stores[0].down();
    for number in 0..OBJECTS {
        assert_eq!(client.get(&format!("/photos/{number}")).await.text(), "content");
    }
}
