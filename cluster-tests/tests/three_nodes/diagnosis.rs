//! `trace`, `top` and the support bundle cover all nodes, show no secret, and outlast the quorum.

use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cluster_tests::node::{SECRET_KEY, binary};
use cluster_tests::{Client, Cluster, wait};
use cluster_tests_kit::process::Process;
use http::Method;
use serde_json::Value;

use crate::admin::{ask, issue, over_the_network};

const PATIENCE: Duration = Duration::from_secs(60);
/// Part of every planted secret.
const PLANTED: &str = "PLANTED";

fn read_without_secrets(file: &Path) -> String {
    let text = fs::read_to_string(file).unwrap();
    for line in text.lines() {
        for secret in [PLANTED, SECRET_KEY, "PRIVATE KEY"] {
            assert!(!line.contains(secret), "{line}");
        }
    }
    text
}

/// A running `trace` or `top`.
struct Watch {
    _process: Process,
    output: PathBuf,
}

impl Watch {
    fn start(way: &[String], command: &str, output: PathBuf) -> Self {
        let file = File::create(&output).unwrap();
        let child = Command::new(binary())
            .arg("admin")
            .args(way)
            .args([
                "--json",
                "cluster",
                command,
                "--bucket",
                "bucket",
                "--duration",
                "5m",
            ])
            .env_clear()
            .stdout(file.try_clone().unwrap())
            .stderr(file)
            .spawn();
        Self {
            _process: Process(child.unwrap()),
            output,
        }
    }

    /// Waits for a whole line that contains `wanted`.
    async fn line(&self, wanted: &str) -> String {
        wait::until(wanted, PATIENCE, || async {
            let text = read_without_secrets(&self.output);
            let found = text
                .split_inclusive('\n')
                .find(|line| line.ends_with('\n') && line.contains(wanted))
                .map(str::to_owned);
            found.ok_or(text)
        })
        .await
    }

    async fn request(&self, wanted: &str) -> Value {
        serde_json::from_str(&self.line(wanted).await).unwrap()
    }
}

fn waits(request: &Value, kind: &str) -> usize {
    let all = request["waits"].as_array().unwrap().iter();
    all.filter(|wait| wait["kind"] == kind && wait["time_us"] != 0)
        .count()
}

/// Returns the bundle, and the number of nodes with a complete report.
fn bundle(way: &[String], file: &Path) -> (Value, usize) {
    let command = ["cluster", "support-bundle", file.to_str().unwrap()];
    ask(way, &command).expect(0);
    ask(way, &command).expect(1);
    assert_eq!(fs::metadata(file).unwrap().permissions().mode() & 0o777, 0o600);
    let bundle: Value = serde_json::from_str(&read_without_secrets(file)).unwrap();
    assert!(bundle["settings"].as_str().unwrap().contains("<secret>"));
    let nodes = bundle["nodes"].as_array().unwrap();
    assert_eq!(nodes.len(), 3);
    let is_complete = |node: &&Value| {
        ["limits", "metrics", "events"]
            .into_iter()
            .all(|part| node[part][0].is_string())
    };
    let complete = nodes.iter().filter(is_complete).count();
    (bundle, complete)
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_an_operator_diagnoses_with_and_without_a_quorum() {
    let extra = format!("admin_api:\n  token: {PLANTED}-token-0123456789abcdefghijklmnop\n");
    let mut cluster = Cluster::start_with(3, &extra).await;
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str| folder.path().join(name);
    issue(&cluster.pki(), &["--admin", "olga", "--role", "operator"]);
    issue(&cluster.pki(), &["--admin", "vera", "--role", "viewer"]);
    let operator = over_the_network(&cluster, 0, "olga");
    let viewer = over_the_network(&cluster, 0, "vera");
    for command in [
        ["cluster", "trace", "--duration=1s"],
        ["cluster", "top", "--duration=1s"],
        ["cluster", "support-bundle", file("refused").to_str().unwrap()],
    ] {
        let said = ask(&viewer, &command);
        assert!(said.words.contains("requires the role operator"), "{said:?}");
    }
    ask(
        &operator,
        &["cluster", "trace", "--node=nowhere", "--duration=1s"],
    )
    .expect(1);
    cluster.client(0).put("/bucket", "").await.expect(200);

    let trace = Watch::start(&operator, "trace", file("trace"));
    let top = Watch::start(&operator, "top", file("top"));
    for node in 0..3 {
        let watching = format!("watching {}", cluster.name(node));
        trace.line(&watching).await;
        top.line(&watching).await;
        let key = format!("object-{node}");
        let path = format!("/bucket/{key}");
        let headers = [("x-amz-meta-note", PLANTED)];
        let client = cluster.client(node);
        client
            .send(Method::PUT, &path, &[], &headers, PLANTED.repeat(400_000))
            .await
            .expect(200);
        let put = trace.request(&format!(r#""key":"{key}","status":200"#)).await;
        assert_eq!(put["node"], cluster.name(node));
        assert!(waits(&put, "raft") == 1 && waits(&put, "backend") >= 2, "{put}");
    }
    let query = [("response-content-language", PLANTED)];
    cluster
        .client(1)
        .send(Method::GET, "/bucket/object-0", &query, &[], "")
        .await
        .expect(200);
    let get = trace.request(r#""bytes_out":2800000"#).await;
    assert!(waits(&get, "client") == 1 && waits(&get, "backend") >= 1, "{get}");
    let swapped = Client::new(cluster.node(2).address(), PLANTED, "the-access-key");
    swapped.get("/bucket/object-0").await.expect(403);
    trace.line("InvalidAccessKeyId").await;
    for kind in ["user", "bucket", "backend"] {
        top.line(&format!(r#""kind":"{kind}""#)).await;
    }
    let (healthy, complete) = bundle(&operator, &file("healthy"));
    assert_eq!(complete, 3);
    assert!(healthy["jobs"].is_array() && healthy["status"]["leader"].is_string());
    drop((trace, top));

    cluster.node_mut(1).kill();
    cluster.node_mut(2).kill();
    let top = ask(&operator, &["cluster", "top", "--duration=1s"]).expect(0);
    let missing = format!("{} is missing", cluster.name(2));
    assert!(top.out.contains(&missing), "{top:?}");
    let (broken, complete) = bundle(&operator, &file("broken"));
    assert_eq!(complete, 1);
    assert!(broken["jobs"]["error"].is_string());
    let trace = Watch::start(&operator, "trace", file("alone"));
    trace.line(&missing).await;
    let client = cluster.client(0).without_retries();
    client.put("/bucket/refused", "").await.expect(503);
    let refused = trace.request(r#""key":"refused""#).await;
    assert_eq!(waits(&refused, "raft"), 1, "{refused}");
    ask(&operator, &["cluster", "log-level", "debug"]).expect(0);
    cluster.run_all().await;
    cluster.assert_no_orphans().await;
}
