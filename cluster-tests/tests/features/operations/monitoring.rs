//! The shipped alert rules and dashboard, checked with a real Prometheus.

use std::process::Command;
use std::time::Duration;

use cluster_tests::port::Port;
use cluster_tests::{Client, Cluster, Store, tools, wait};
use cluster_tests_kit::process::Process;
use serde_json::{Value, json};

const DEPLOY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy");

fn expressions(value: &Value) -> Vec<&str> {
    match value {
        Value::Array(items) => items.iter().flat_map(expressions).collect(),
        Value::Object(fields) => value["expr"]
            .as_str()
            .into_iter()
            .chain(fields.values().flat_map(expressions))
            .collect(),
        _ => Vec::new(),
    }
}

#[test]
fn each_alert_fires_and_stays_quiet() {
    let Some(promtool) = tools::find_or_skip("alert tests", "promtool") else {
        return;
    };
    for arguments in [
        ["check", "config", "prometheus.yml"],
        ["test", "rules", "alerts.test.yml"],
    ] {
        tools::succeed(
            Command::new(&promtool)
                .args(arguments)
                .current_dir(format!("{DEPLOY}/prometheus")),
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn every_dashboard_query_returns_data() {
    let Some(prometheus) = tools::find_or_skip("dashboard test", "prometheus") else {
        return;
    };
    let store = Store::fs("disk")
        .with("quota_bytes", 1 << 30)
        .with("api_request_limit", 1_000_000);
    let mut cluster = Cluster::prepare_over(3, &[&store], "").await;
    for number in 0..3 {
        cluster.node(number).configure("users:\n", "users:\n  - {access_key_id: guest, secret_access_key: guest-secret-0123456789, allowed_buckets: [other]}\n");
    }
    cluster.run_all().await;
    let (folder, port) = (tempfile::tempdir().unwrap(), Port::reserve());
    let targets = [0, 1, 2].map(|number| cluster.node(number).address().to_string());
    let config = json!({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"},
        "rule_files": [format!("{DEPLOY}/prometheus/alerts.yml"), format!("{DEPLOY}/prometheus/legacy-names.yml")],
        "scrape_configs": [{"job_name": "holdfast", "static_configs": [{"targets": targets}]}],
    });
    std::fs::write(folder.path().join("config.yml"), config.to_string()).unwrap();
    let mut command = Command::new(prometheus);
    command
        .args(["--config.file=config.yml", "--storage.tsdb.path=data"])
        .current_dir(folder.path());
    command.arg(format!("--web.listen-address={}", port.address()));
    let _server = Process::spawn(&mut command, &folder.path().join("log")).unwrap();
    let has_data = |query: &str| {
        let query = query
            .replace("$job", "holdfast")
            .replace("$instance", ".*")
            .replace("$__rate_interval", "1m");
        let mut curl = Command::new("curl");
        curl.args([
            "--silent",
            "--noproxy",
            "*",
            "--data-urlencode",
            &format!("query={query}"),
        ]);
        let output = curl
            .arg(format!("http://{}/api/v1/query", port.address()))
            .output()
            .unwrap();
        let response: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        response["data"]["result"]
            .as_array()
            .is_some_and(|series| series.iter().any(|one| one["value"][1] != "NaN"))
    };

    let dashboard: Value =
        serde_json::from_slice(&std::fs::read(format!("{DEPLOY}/grafana/holdfast.json")).unwrap()).unwrap();
    let mut queries = expressions(&dashboard);
    assert!(queries.len() > 30);
    queries.extend([
        "s3_proxy_requests_total",
        "s3_proxy_rbac_denied_total",
        "s3proxy_encrypt_duration_seconds_count",
    ]);
    cluster.client(0).put("/bucket", "").await.expect(200);
    wait::until("data for every query", Duration::from_secs(120), || async {
        for number in 0..3 {
            let (s3, address) = (cluster.client(number), cluster.node(number).address());
            s3.put("/bucket/key", "body").await.expect(200);
            s3.get("/bucket/key").await.expect(200);
            s3.delete("/bucket/key").await.expect(204);
            Client::new(address, "guest", "guest-secret-0123456789")
                .get("/bucket/key")
                .await
                .expect(403);
            Client::new(address, "guest", "wrong")
                .get("/bucket/key")
                .await
                .expect(403);
        }
        queries
            .iter()
            .find(|query| !has_data(query))
            .map_or(Ok(()), |query| Err((*query).to_owned()))
    })
    .await;
    assert!(!has_data("ALERTS{alertstate='firing'}"));
    cluster.assert_no_orphans().await;
}
