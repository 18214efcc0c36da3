//! The web console, driven by Chromium.

use cluster_tests::port::Port;
use cluster_tests::{Cluster, Store, console};

#[tokio::test(flavor = "multi_thread")]
async fn every_page_and_action_works_and_the_overview_follows_a_leader_kill() {
    let first = Store::fs("first").with("quota_bytes", "1GiB");
    let second = Store::fs("second").with("quota_bytes", "1GiB");
    let third = Store::s3("third")
        .with("quota_bytes", "1GiB")
        .with("api_request_limit", 100_000);
    let config = "logging: {level: info, object_keys: true}\nreplication: {factor: 2}\nrouting_strategy: spread\n\
                  rebalance: {strategy: spread, threshold: 0.001}\nrate_limit: {trusted_proxies: [127.0.0.1/32]}\n";
    let mut cluster = Cluster::start_over(
        3,
        &[&first, &second, &third],
        &(config.to_owned() + console::CONFIG),
    )
    .await;
    cluster.let_lead(2).await;
    let arguments = [console::url(cluster.node(1)), cluster.node(2).pid().to_string()];
    console::walk("every_page_and_action_works", "all", cluster.node(0), &arguments);
    cluster.node_mut(2).kill();
    cluster.run_all().await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_its_own_port_the_console_leaves_s3_responses_alone() {
    let port = Port::reserve();
    let config = format!(
        "ui: {{enabled: true, path: /my/console, listen_addr: \"{}\"}}\n",
        port.address()
    );
    let cluster = Cluster::start_with(1, &config).await;
    let browser = cluster_tests::Client::new(port.address(), "unused-key", "unused-secret");
    assert_eq!(
        browser.get("/my/console").await.expect(303).header("location"),
        Some("console/")
    );
    browser.get("/my/console/login").await.expect(200);
    assert_eq!(
        cluster
            .client(0)
            .get("/")
            .await
            .expect(200)
            .header("content-security-policy"),
        None
    );
    cluster
        .node(0)
        .configure("ui: {enabled: true", "ui: {enabled: false");
    cluster.reload().await;
    browser.get("/my/console/login").await.expect(404);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn console_handles_storage_classes() {
    let stores = ["first", "second", "third"].map(Store::fs);
    let config = "storage_classes: [{name: GLACIER_IR, erasure: '2+1', erasure_min_size: 4KiB}]\n\
                  default_storage_class: GLACIER_IR\nreplication: {worker_interval: 1s}\n";
    let cluster = Cluster::start_over(1, &stores.each_ref(), &(config.to_owned() + console::CONFIG)).await;
    console::walk("console_handles_storage_classes", "classes", cluster.node(0), &[]);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn console_browses_and_restores_history() {
    let config = "history: {window: 1h}\n".to_owned() + console::CONFIG;
    let cluster = Cluster::start_with(1, &config).await;
    console::walk(
        "console_browses_and_restores_history",
        "history",
        cluster.node(0),
        &[],
    );
    cluster.assert_no_orphans().await;
}
