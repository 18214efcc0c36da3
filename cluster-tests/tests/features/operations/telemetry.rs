//! Traces, the access log, events and probes.

use std::net::{TcpListener, TcpStream};
use std::process::Command;
use std::time::Duration;

use cluster_tests::node::ACCESS_KEY;
use cluster_tests::port::Port;
use cluster_tests::{Client, Cluster, Node, Store, tools, wait};
use cluster_tests_kit::process::Process;
use http::Method;
use serde_json::{Value, json};

use crate::operations::job_board::admin;

const PATIENCE: Duration = Duration::from_secs(90);
const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const CALLER: &str = "00f067aa0ba902b7";

/// Waits for a JSON line in `text` that has all fields of `wanted`.
async fn line_in(text: impl Fn() -> String, wanted: Value) -> Value {
    wait::until(&wanted.to_string(), PATIENCE, || async {
        let text = text();
        let mut lines = text
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let matches = |line: &Value| {
            wanted
                .as_object()
                .unwrap()
                .iter()
                .all(|(name, value)| line[name] == *value)
        };
        lines.find(matches).ok_or(text.clone())
    })
    .await
}

pub(crate) async fn logged(node: &Node, wanted: Value) -> Value {
    line_in(|| node.log(), wanted).await
}

async fn assert_one_trace(protocol: &str, configure: impl Fn(&mut Node, &str)) {
    let python = format!(
        "{}-data/bin/python",
        std::env::var("HOLDFAST_VENV").unwrap_or_default()
    );
    let Some(python) = tools::find_or_skip("OTLP tests", &python) else {
        return;
    };
    let (port, folder, store) = (
        Port::reserve(),
        tempfile::tempdir().unwrap(),
        Store::s3("provider"),
    );
    let (address, output) = (port.address().to_string(), folder.path().join("spans"));
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/otlp_receiver.py");
    let _receiver = Process::spawn(Command::new(python).args([script, protocol, &address]), &output).unwrap();
    wait::until_true("the receiver", PATIENCE, || TcpStream::connect(&address).is_ok()).await;
    let mut cluster = Cluster::prepare_over(3, &[&store], "").await;
    for number in 0..3 {
        cluster
            .node_mut(number)
            .set_variable("OTEL_EXPORTER_OTLP_HEADERS", "authorization=canary");
        configure(cluster.node_mut(number), &address);
    }
    cluster.run_all().await;
    cluster.let_lead(0).await;
    let (s3, parent) = (cluster.client(1), format!("00-{TRACE}-{CALLER}-01"));
    s3.put("/bucket", "").await.expect(200);
    s3.put("/bucket/key", "replaced").await.expect(200);
    s3.send(
        Method::PUT,
        "/bucket/key",
        &[],
        &[("traceparent", &parent)],
        "body",
    )
    .await
    .expect(200);

    let spans = || std::fs::read_to_string(&output).unwrap();
    let child = async |parent: &Value, name: &str, node| {
        let wanted = json!({"trace": TRACE, "parent": parent["id"], "name": name, "service.instance.id": cluster.name(node)});
        line_in(spans, wanted).await
    };
    let root = child(&json!({"id": CALLER}), "s3.PutObject", 1).await;
    let attributes = [
        "service.name",
        "s3o.key",
        "http.response.status_code",
        "authorization",
    ]
    .map(|name| &root[name]);
    assert_eq!(json!(attributes), json!(["holdfast", "key", 200, "canary"]));
    child(&child(&root, "authenticate", 1).await, "raft.read_barrier", 1).await;
    let commit = line_in(
        spans,
        json!({"parent": root["id"], "raft.command": "CommitObject"}),
    )
    .await;
    child(&commit, "raft.propose", 0).await;
    let put = child(&root, "backend.put", 1).await;
    let sent = format!("00-{TRACE}-{}-01", put["id"].as_str().unwrap());
    assert!(
        store.requests().iter().any(|request| request.contains(&sent)),
        "{:?}",
        store.requests()
    );
    logged(
        cluster.node(1),
        json!({"message": "request", "trace_id": TRACE, "span_id": root["id"]}),
    )
    .await;

    let job = line_in(spans, json!({"name": "job.collect"})).await;
    line_in(spans, json!({"parent": job["id"]})).await;
    assert!(!spans().contains("job.scrub"), "an idle job has no trace");
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_through_a_follower_is_one_trace_over_grpc() {
    assert_one_trace("grpc", |node, address| {
        let section = format!(
            "telemetry: {{tracing: {{enabled: true, endpoint: '{address}', insecure: true}}}}\nusers:"
        );
        node.configure("users:", &section);
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_put_through_a_follower_is_one_trace_over_http() {
    assert_one_trace("http", |node, address| {
        node.set_variable("OTEL_EXPORTER_OTLP_ENDPOINT", &format!("http://{address}"));
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_collector_that_never_responds_loses_spans_and_no_requests() {
    let collector = TcpListener::bind("127.0.0.1:0").unwrap();
    let tracing = format!(
        "telemetry: {{tracing: {{enabled: true, endpoint: 'http://{}'}}}}\n",
        collector.local_addr().unwrap()
    );
    let cluster = Cluster::start_with(1, &tracing).await;
    let (node, s3) = (cluster.node(0), cluster.client(0).without_retries());
    wait::until("a counted drop", PATIENCE, || async {
        s3.get("/").await.expect(200);
        node.metric("s3o_trace_spans_dropped_total")
            .await
            .ok_or_else(String::new)
    })
    .await;
    node.until_logged("cannot export spans").await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_and_metrics_name_the_client_and_the_cause() {
    let extra =
        "rate_limit: {trusted_proxies: [127.0.0.1/32]}\nmetrics: {labels: [bucket], max_label_sets: 1}\n";
    let mut cluster = Cluster::start_with(1, extra).await;
    let (node, s3) = (cluster.node(0), cluster.client(0));
    s3.put("/bucket", "").await.expect(200);
    s3.send(
        Method::PUT,
        "/bucket/one",
        &[],
        &[("x-forwarded-for", "192.0.2.7")],
        "1",
    )
    .await
    .expect(200);
    logged(
        node,
        json!({"client": "192.0.2.7", "bucket": "bucket", "key": "one", "bytes_in": 1}),
    )
    .await;
    s3.send(Method::GET, "/bucket/one", &[("torrent", "")], &[], "")
        .await
        .expect(501);
    assert!(
        logged(node, json!({"status": 501})).await["cause"]
            .as_str()
            .unwrap()
            .contains("torrent")
    );
    s3.send(
        Method::PUT,
        "/bucket/one",
        &[],
        &[("x-amz-content-sha256", &"0".repeat(64))],
        "1",
    )
    .await
    .expect(400);
    logged(
        node,
        json!({"level": "WARN", "audit": "s3.PayloadHashMismatch", "security": true}),
    )
    .await;

    assert_eq!(
        admin(&cluster, 0, "log-level debug").expect(0).out.trim(),
        "debug"
    );
    Client::new(node.address(), ACCESS_KEY, "wrong")
        .get("/bucket/one")
        .await
        .expect(403);
    logged(
        node,
        json!({"access_key": ACCESS_KEY, "client": "127.0.0.1", "auth_error": "signature_mismatch"}),
    )
    .await;
    let mismatch = logged(node, json!({"message": "signature mismatch"})).await;
    let signed = mismatch["string_to_sign"].as_str().unwrap();
    assert!(signed.starts_with("AWS4-HMAC-SHA256\n"), "{signed}");
    assert!(
        mismatch["canonical_request"]
            .as_str()
            .unwrap()
            .starts_with("GET\n/bucket/one\n")
    );
    admin(&cluster, 0, "log-level error").expect(0);
    assert!(
        logged(node, json!({"audit": "admin.log_level", "log_level": "error"})).await["admin"].is_string()
    );

    s3.put("/second", "").await.expect(200);
    for series in [
        r#"s3o_transfer_bytes_total{direction="in",bucket="bucket",user=""} 2"#,
        r#"s3o_client_requests_total{method="PUT",status_code="200",bucket="(other)",user=""} 1"#,
        r#"s3o_errors_total{code="NotImplemented"} 1"#,
    ] {
        wait::until(series, PATIENCE, || async {
            let metrics = node.metrics().await;
            metrics.contains(series).then_some(()).ok_or(metrics)
        })
        .await;
    }

    node.configure("users:", "logging: {object_keys: false, level: trace}\nusers:");
    cluster.node_mut(0).kill();
    cluster.run_all().await;
    Client::new(cluster.node(0).address(), ACCESS_KEY, "wrong")
        .get("/bucket/private")
        .await
        .expect(403);
    s3.put("/bucket/private", "last").await.expect(200);
    logged(cluster.node(0), json!({"bytes_in": 4})).await;
    assert!(!cluster.node(0).log().contains("private"));
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn readiness_follows_the_breakers_and_events_are_logged() {
    let (one, two) = (
        Store::s3("one").with("ingress_byte_limit", 1_000_000),
        Store::s3("two"),
    );
    let breaker = "backend_circuit_breaker: {failure_threshold: 1, open_timeout: 200ms}\n";
    let cluster = Cluster::start_over(1, &[&one, &two], breaker).await;
    let (node, s3) = (cluster.node(0), cluster.client(0).without_retries());
    s3.put("/readyz", "").await.expect(200);
    s3.put("/readyz/key", vec![0; 600_000]).await.expect(200);
    assert_eq!(s3.list("readyz").await, ["key"]);
    let probes = async || {
        [
            node.status_of("/healthz").await.unwrap(),
            node.status_of("/readyz").await.unwrap(),
        ]
    };
    assert_eq!(probes().await, [200, 200]);
    logged(
        node,
        json!({"message": "monthly budget reached a threshold", "backend": "one"}),
    )
    .await;

    one.down();
    two.down();
    wait::until("open breakers", PATIENCE, || async {
        s3.get("/readyz/key").await;
        s3.put("/readyz/other", "x").await;
        (probes().await == [200, 503])
            .then_some(())
            .ok_or_else(String::new)
    })
    .await;
    two.up();
    wait::until("a closed breaker", PATIENCE, || async {
        (probes().await == [200, 200])
            .then_some(())
            .ok_or_else(String::new)
    })
    .await;
    one.up();
    logged(node, json!({"audit": "backend.circuit.closed", "backend": "one"})).await;

    admin(&cluster, 0, "backends drain one").expect(0);
    for message in [
        "leadership changed",
        "membership changed",
        "drain started",
        "drain finished",
    ] {
        logged(node, json!({"level": "INFO", "message": message})).await;
    }
    cluster.assert_no_orphans().await;
}
