//! A first start survives transient provider errors, and explains a misconfigured backend with its remedy.

use cluster_tests::{Cluster, Store};
use cluster_tests_provider::{Dialect, Fault, REGION, RealServer, ServerKind};

const OTHER_REGION: &str = "eu-west-2";
const OTHER_ENDPOINT: &str = "store.elsewhere.invalid";

/// Asserts that a new node with only `store` exits with a message that contains `expected`.
async fn assert_refused(store: Store, expected: &str) {
    let mut cluster = Cluster::prepare_over(1, &[&store], "").await;
    let node = cluster.node_mut(0);
    node.run();
    let status = node
        .ready_or_ended()
        .await
        .expect("the node must not become ready");
    let message = node.last_words();
    assert!(!status.success(), "{message}");
    assert!(message.contains(expected), "no {expected:?} in: {message}");
    assert!(!message.contains("may belong to"), "{message}");
}

async fn assert_mistakes_are_explained(kind: ServerKind) {
    let Some(server) = RealServer::start(kind) else {
        return;
    };
    for (key, value, expected) in [
        ("secret_access_key", "mistyped", "secret_access_key"),
        ("bucket", "absent", "does not exist"),
        ("region", OTHER_REGION, REGION),
    ] {
        assert_refused(Store::real("far", &server).with(key, value), expected).await;
    }
}

#[tokio::test]
async fn transient_errors_do_not_stop_a_first_start() {
    for status in [500, 503] {
        let store = Store::s3("far");
        store.double().set_fault(Fault::FailFirst { requests: 3, status });
        let cluster = Cluster::start_over(1, &[&store], "").await;
        cluster.client(0).put("/bucket", "").await.expect(200);
        cluster.client(0).put("/bucket/key", "body").await.expect(200);
        cluster.assert_no_orphans().await;
    }
}

#[tokio::test]
async fn a_versioned_gcs_bucket_is_refused() {
    assert_refused(Store::imitating("far", Dialect::GcsVersioned), "versioning").await;
}

#[tokio::test]
async fn a_wrong_secret_and_a_missing_bucket_are_explained() {
    let aws = || Store::imitating("far", Dialect::Aws);
    assert_refused(aws().with("secret_access_key", "mistyped"), "secret_access_key").await;
    assert_refused(aws().with("bucket", "absent"), "does not exist").await;
}

#[tokio::test]
async fn a_redirect_names_the_right_region_or_endpoint() {
    for (status, expected) in [(301, OTHER_REGION), (307, OTHER_ENDPOINT)] {
        let store = Store::imitating("far", Dialect::Aws);
        store.double().set_fault(Fault::Redirect {
            status,
            region: OTHER_REGION,
            endpoint: OTHER_ENDPOINT,
        });
        assert_refused(store, expected).await;
    }
}

#[tokio::test]
async fn mistakes_are_explained_on_minio() {
    assert_mistakes_are_explained(ServerKind::Minio).await;
}

#[tokio::test]
async fn mistakes_are_explained_on_garage() {
    assert_mistakes_are_explained(ServerKind::Garage).await;
}
