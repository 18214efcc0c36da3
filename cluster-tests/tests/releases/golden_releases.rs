//! The data directory, Raft log and backups of each release open in this one, with that release's features in use.
//!
//! `cluster-tests/tools/write_golden_release.py` writes the fixtures in `cluster-tests/golden/releases`: an archive, and
//! a JSON file with requests and the release's responses. Never change an existing archive.
//!
//! The tests do not depend on the date, because the archives have paused the jobs that would expire their contents.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cluster_tests::admin::admin_at;
use cluster_tests::node::binary;
use cluster_tests::port::Port;
use cluster_tests::s3::etag_of;
use cluster_tests::tools::succeed;
use cluster_tests::{Client, Node, NodeConfig, backend, wait};
use http::Method;
use serde::Deserialize;
use serde_json::Value;
use sha2::{Digest, Sha256};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Where the node gets its metadata from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Source {
    /// The data directory as a SIGKILL left it.
    DataDirectory,
    /// The same with an early state, so that every later command is replayed.
    RaftLog,
    BackupFile,
    AutomaticBackups,
}

#[derive(Deserialize)]
struct Expected {
    /// Part of the `--json` output of each admin command.
    admin: BTreeMap<String, Value>,
    s3: Vec<Exchange>,
    /// The id of the multipart upload to `/uploads/open`.
    upload: String,
    /// The address for which events are queued.
    webhook: String,
    /// The type and subject of each queued event.
    events: Vec<String>,
    /// The name and key of each event that a notification rule has queued for the same address.
    #[serde(default)]
    rule_events: Vec<String>,
    /// The `Key` of those events whose rule sends MinIO's fields.
    #[serde(default)]
    minio_keys: Vec<String>,
    /// Part of the `--json` output of `site status`.
    site: Option<Value>,
    #[serde(default)]
    pages: Vec<Page>,
    #[serde(default)]
    recoveries: Vec<Recovery>,
    /// The counter of the archive's incarnation, unless it is the first.
    incarnation: Option<u32>,
}

/// A page of a website.
#[derive(Deserialize)]
struct Page {
    host: String,
    path: String,
    status: u16,
    /// Part of the response's headers or body.
    text: String,
}

/// An admin command that brings back an object.
#[derive(Deserialize)]
struct Recovery {
    command: String,
    path: String,
    body: String,
}

#[derive(Deserialize)]
struct Exchange {
    method: String,
    target: String,
    headers: BTreeMap<String, String>,
    body: String,
    /// The access key id and its secret.
    key: (String, String),
    status: u16,
    response: Response,
}

#[derive(Deserialize)]
struct Response {
    headers: BTreeMap<String, String>,
    /// The texts of an XML body's leaf elements.
    elements: BTreeMap<String, Vec<String>>,
    /// The digest of any other body.
    sha256: Option<String>,
}

/// Declares the tests of each release.
macro_rules! releases {
    ($($module:ident: $version:literal,)+) => {
        const VERSIONS: &[&str] = &[$($version),+];

        $(mod $module {
            use super::{Source, check_release};

            #[tokio::test(flavor = "multi_thread")]
            async fn data_directory_opens() {
                Box::pin(check_release($version, Source::DataDirectory)).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn slow_raft_log_replays() {
                Box::pin(check_release($version, Source::RaftLog)).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn slow_backup_file_restores() {
                Box::pin(check_release($version, Source::BackupFile)).await;
            }

            #[tokio::test(flavor = "multi_thread")]
            async fn slow_automatic_backups_restore() {
                Box::pin(check_release($version, Source::AutomaticBackups)).await;
            }
        })+
    };
}

releases! {
    v0_7_0: "0.7.0",
    v0_6_0: "0.6.0",
    v0_5_0: "0.5.0",
    v0_4_0: "0.4.0",
    v0_3_0: "0.3.0",
    v0_2_0: "0.2.0",
}

#[test]
fn every_release_has_golden_data() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../CHANGELOG.md");
    let changelog = fs::read_to_string(path).expect("the changelog");
    let released: Vec<&str> = changelog
        .lines()
        .filter(|line| !line.ends_with("(unreleased)"))
        .filter_map(|line| line.strip_prefix("## ")?.split(' ').next())
        // `golden_directories` opens its data.
        .filter(|version| *version != "0.1.0")
        .collect();
    assert_eq!(
        released, VERSIONS,
        "add the release's stored data, as docs/dev/compatibility.md describes"
    );
}

/// Before level 11, an unset `backup.enabled` meant off, so any backups are leftovers and may hold revoked keys.
#[tokio::test(flavor = "multi_thread")]
async fn slow_rebuild_skips_leftover_backups_from_below_level_11() {
    let archive = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/releases/0.7.0.tar.gz");
    for is_turned_on in [true, false] {
        let fixture = Fixture::unpack(&archive);
        fs::remove_dir_all(fixture.node.data_dir()).expect("the data directory");
        if !is_turned_on {
            let path = fixture.node.folder().join("holdfast.yaml");
            let mut config: Value =
                serde_json::from_slice(&fs::read(&path).expect("the configuration")).expect("JSON");
            config["backup"]
                .as_object_mut()
                .expect("a section")
                .remove("enabled");
            fs::write(&path, config.to_string()).expect("the configuration");
        }
        let output = succeed(fixture.command().args(["rebuild", "--config", "holdfast.yaml"]));
        let report = String::from_utf8_lossy(&output.stdout);
        let warnings = String::from_utf8_lossy(&output.stderr);
        assert_eq!(
            report.lines().any(|line| line.starts_with("backup of")),
            is_turned_on,
            "{report}"
        );
        assert_eq!(
            warnings.contains("the automatic backups are not used"),
            !is_turned_on,
            "{warnings}"
        );
    }
}

async fn check_release(version: &str, source: Source) {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("golden/releases");
    let json = fs::read(folder.join(format!("{version}.json"))).expect("the expected responses");
    let expected = &serde_json::from_slice::<Expected>(&json).expect("valid JSON");
    let mut fixture = Fixture::unpack(&folder.join(format!("{version}.tar.gz")));
    fixture.prepare_metadata(source);
    fixture.start().await;
    // Before any S3 request, which would add to the usage counters and expire those older than two years.
    assert_admin_output(&fixture.node, expected).await;
    assert_s3_responses(&fixture.node, expected).await;
    let late = fixture.node.client().get("/uploads/after-backup").await;
    late.expect(if source == Source::BackupFile { 404 } else { 200 });

    // The hold works at the release's own feature level.
    let held = admin(&fixture.node, "jobs held --resume --yes").await;
    let is_restored = matches!(source, Source::BackupFile | Source::AutomaticBackups);
    assert_eq!(held.contains("lifecycle"), is_restored, "{held}");
    admin(&fixture.node, "upgrade finalize").await;
    fixture.node.kill();
    fixture.keep_unset_windows_off();
    fixture.start().await;
    let node = &fixture.node;
    // The expiry clock in an archive lags by the age of the release.
    admin(node, "cluster confirm-time --yes").await;
    assert_s3_responses(node, expected).await;
    if let Some(site) = &expected.site {
        assert_site_status(node, site);
    }
    assert_pages_served(fixture.website_port.address(), &expected.pages).await;
    assert_events_delivered(node, expected).await;
    assert_objects_recover(node, &expected.recoveries).await;
    assert_upload_completes(&node.client(), &expected.upload).await;
    assert_placement_holds(node).await;

    // The backend's counters include the imported original, so the audit passes only once that is deleted.
    node.client().delete("/transfers/imported").await.expect(204);
    admin(node, "import commit --bucket transfers --yes").await;
    if is_restored {
        let incarnation = expected.incarnation.unwrap_or(1);
        admin(node, &format!("quarantine end {incarnation} --yes")).await;
    }
    let backends = fixture.backends();
    let backends: Vec<&Path> = backends.iter().map(PathBuf::as_path).collect();
    node.assert_no_orphans_in(&backends).await;
}

/// A node whose config file, keys and data come from an archive.
struct Fixture {
    node: Node,
    peer_port: Port,
    admin_port: Port,
    website_port: Port,
}

impl Fixture {
    fn unpack(archive: &Path) -> Self {
        let fixture = Self {
            node: Node::prepare(&NodeConfig::default()),
            peer_port: Port::reserve(),
            admin_port: Port::reserve(),
            website_port: Port::reserve(),
        };
        let folder = fixture.node.folder();
        succeed(Command::new("tar").arg("-xzf").arg(archive).arg("-C").arg(folder));
        // Certificates expire, so the archive has none.
        succeed(fixture.command().args(["pki", "init", "--dir", "pki"]));
        succeed(fixture.command().args(["pki", "issue", "node-1", "--dir", "pki"]));
        fixture
    }

    /// The archive's config file takes its addresses from the environment and its paths from the working directory.
    fn command(&self) -> Command {
        let mut command = Command::new(binary().canonicalize().expect("the binary"));
        command
            .current_dir(self.node.folder())
            .env("S3_ADDR", self.node.address().to_string())
            .env("PEER_ADDR", self.peer_port.address().to_string())
            .env("ADMIN_ADDR", self.admin_port.address().to_string())
            .env("WEBSITE_ADDR", self.website_port.address().to_string());
        command
    }

    fn backends(&self) -> Vec<PathBuf> {
        fs::read_dir(self.node.folder())
            .expect("the unpacked archive")
            .map(|entry| entry.expect("an entry").path())
            .filter(|path| path.join(".holdfast/identity").exists())
            .collect()
    }

    fn prepare_metadata(&self, source: Source) {
        match source {
            Source::DataDirectory => {}
            Source::RaftLog => {
                let state = self.node.data_dir().join("state");
                fs::remove_dir_all(&state).expect("the final state");
                fs::rename(self.node.folder().join("early-state"), state).expect("the early state");
            }
            Source::BackupFile => self.restore(Some("manual.backup")),
            Source::AutomaticBackups => self.restore(None),
        }
    }

    /// After finalizing, unset windows keep deleted data for a day, and the audit waits for its deletion.
    fn keep_unset_windows_off(&self) {
        let path = self.node.folder().join("holdfast.yaml");
        let text = fs::read_to_string(&path).expect("the configuration");
        let edited = match serde_json::from_str::<Value>(&text) {
            Ok(mut config) => {
                for (section, key) in [("history", "window"), ("backup", "restore_window")] {
                    if config[section][key].is_null() {
                        config[section][key] = "0s".into();
                    }
                }
                config.to_string()
            }
            // Only the file of release 0.2.0 is not JSON.
            Err(_) => text.replace(
                "backup: {",
                "history: {window: 0s}\nbackup: {restore_window: 0s, ",
            ),
        };
        fs::write(&path, edited).expect("the configuration");
    }

    fn restore(&self, file: Option<&str>) {
        fs::remove_dir_all(self.node.data_dir()).expect("the data directory");
        succeed(
            self.command()
                .args(["restore", "--config", "holdfast.yaml"])
                .args(file),
        );
    }

    async fn start(&mut self) {
        let command = self.command();
        self.node.run_with(command);
        self.node.ready().await;
    }
}

/// Runs an admin command until it succeeds: some are refused until the node has reported its status.
async fn admin(node: &Node, command: &str) -> String {
    let arguments: Vec<_> = command.split(' ').collect();
    wait::until(command, TIMEOUT, || node.admin(&arguments)).await
}

async fn assert_admin_output(node: &Node, expected: &Expected) {
    for (command, wanted) in &expected.admin {
        // The fixtures up to 0.7.0 spell this command as their releases did.
        let command = if command == "class list" {
            "classes list"
        } else {
            command.as_str()
        };
        // After a restore, the key states settle only once the keyring has been written again.
        wait::until(command, TIMEOUT, || async move {
            let output = admin(node, &format!("--json {command}")).await;
            let found: Value = serde_json::from_str(&output).expect("JSON output");
            includes(&found, wanted)
                .then_some(())
                .ok_or_else(|| format!("{found} does not include {wanted}"))
        })
        .await;
    }
}

/// The other site is gone, so the command prints the pair and exits with 1.
fn assert_site_status(node: &Node, wanted: &Value) {
    let status = admin_at(node.data_dir(), &["--json", "site", "status"]);
    assert_eq!(status.code, 1, "{}", status.words);
    let found: Value = serde_json::from_str(&status.out).expect("JSON output");
    assert!(includes(&found, wanted), "{found} does not include {wanted}");
}

/// Whether the values are equal, apart from fields that only `found` has.
fn includes(found: &Value, wanted: &Value) -> bool {
    match (found, wanted) {
        (Value::Object(found), Value::Object(wanted)) => wanted
            .iter()
            .all(|(name, wanted)| found.get(name).is_some_and(|found| includes(found, wanted))),
        (Value::Array(found), Value::Array(wanted)) => {
            found.len() == wanted.len()
                && found
                    .iter()
                    .zip(wanted)
                    .all(|(found, wanted)| includes(found, wanted))
        }
        _ => found == wanted,
    }
}

async fn assert_s3_responses(node: &Node, expected: &Expected) {
    for exchange in &expected.s3 {
        let target = exchange.target.as_str();
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let query: Vec<_> = query
            .split_terminator('&')
            .map(|pair| pair.split_once('=').unwrap_or((pair, "")))
            .collect();
        let headers: Vec<_> = exchange
            .headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        let method: Method = exchange.method.parse().expect("a method");
        let (key_id, secret) = &exchange.key;
        let request = format!("{method} {target} by {key_id}");
        let client = Client::new(node.address(), key_id, secret);
        let found = client
            .send(method, path, &query, &headers, exchange.body.clone())
            .await;

        assert_eq!(
            found.status.as_u16(),
            exchange.status,
            "{request}: {}",
            found.text()
        );
        for (name, value) in &exchange.response.headers {
            assert_eq!(found.header(name), Some(value.as_str()), "{request}: {name}");
        }
        for (name, texts) in &exchange.response.elements {
            assert_eq!(found.elements(name), *texts, "{request}: {name}");
        }
        if let Some(digest) = &exchange.response.sha256 {
            assert_eq!(hex::encode(Sha256::digest(&found.body)), *digest, "{request}");
        }
    }
}

async fn assert_pages_served(address: SocketAddr, pages: &[Page]) {
    for page in pages {
        let request = format!(
            "GET {} HTTP/1.1\r\nhost: {}\r\nconnection: close\r\n\r\n",
            page.path, page.host
        );
        let mut stream = TcpStream::connect(address).await.expect("a connection");
        stream
            .write_all(request.as_bytes())
            .await
            .expect("a sent request");
        let mut response = String::new();
        wait::within(&request, TIMEOUT, stream.read_to_string(&mut response))
            .await
            .expect("a response");
        let status_line = format!("HTTP/1.1 {} ", page.status);
        assert!(response.starts_with(&status_line), "{request}{response}");
        assert!(response.contains(&page.text), "{request}{response}");
    }
}

async fn assert_objects_recover(node: &Node, recoveries: &[Recovery]) {
    let s3 = node.client();
    for Recovery { command, path, body } in recoveries {
        assert_ne!(s3.get(path).await.text(), *body, "before {command}");
        admin(node, command).await;
        assert_eq!(s3.get(path).await.text(), *body, "after {command}");
    }
}

/// The tests take turns at the webhook's fixed address. Delivery is paused in the archive, so a node sends events only
/// while its test holds that address.
async fn assert_events_delivered(node: &Node, expected: &Expected) {
    let address = expected.webhook.as_str();
    let listener = wait::until("a free webhook address", TIMEOUT, || async move {
        TcpListener::bind(address)
            .await
            .map_err(|error| error.to_string())
    })
    .await;
    admin(node, "jobs resume notify").await;
    let text = |value: &Value| value.as_str().expect("a string").to_owned();
    let mut events = Vec::new();
    let mut rule_events = Vec::new();
    let mut minio_keys = Vec::new();
    for _ in 0..expected.events.len() + expected.rule_events.len() {
        let event = wait::within("a queued event", TIMEOUT, receive_event(&listener)).await;
        if let Some(record) = event.pointer("/Records/0") {
            let key = text(&record["s3"]["object"]["key"]);
            rule_events.push(format!("{} {key}", text(&record["eventName"])));
            minio_keys.extend(event.get("Key").map(text));
        } else {
            events.push(format!("{} {}", text(&event["type"]), text(&event["subject"])));
        }
    }
    assert_eq!(events, expected.events);
    assert_eq!(rule_events, expected.rule_events);
    assert_eq!(minio_keys, expected.minio_keys);
    admin(node, "jobs pause notify").await;
}

async fn receive_event(listener: &TcpListener) -> Value {
    let (stream, _) = listener.accept().await.expect("a connection");
    let mut stream = BufReader::new(stream);
    let mut length: usize = 0;
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await.expect("a header");
        if line.trim().is_empty() {
            break;
        }
        if let Some(value) = line.to_ascii_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().expect("a length");
        }
    }
    let mut body = vec![0_u8; length];
    stream.read_exact(&mut body).await.expect("the body");
    let response = b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";
    stream.write_all(response).await.expect("a sent response");
    serde_json::from_slice(&body).expect("an event")
}

async fn assert_upload_completes(s3: &Client, upload: &str) {
    let etag = etag_of(b"a part");
    let part = format!("<Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part>");
    let list = format!("<CompleteMultipartUpload>{part}</CompleteMultipartUpload>");
    let query = [("uploadId", upload)];
    s3.send(Method::POST, "/uploads/open", &query, &[], list)
        .await
        .expect(200);
    assert_eq!(s3.get("/uploads/open").await.expect(200).text(), "a part");
}

/// The bucket's policy names two backends, which hold one replica each. The cordoned one gets no more.
async fn assert_placement_holds(node: &Node) {
    node.client().put("/placed/new", "new").await.expect(200);
    assert_eq!(backend::attempts(&node.folder().join("node-disk")).len(), 2);
    assert_eq!(backend::attempts(&node.folder().join("cordoned")).len(), 1);
}
