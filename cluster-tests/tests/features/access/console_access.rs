//! Permissions and the access log in the web console, over plain HTTP.

mod rights;

use std::io::{Cursor, read_to_string};

use cluster_tests::admin::admin_at;
use cluster_tests::node::{ACCESS_KEY, SECRET_KEY};
use cluster_tests::proxy::Link;
use cluster_tests::{Answer, Client, Cluster, Node, NodeConfig, Rng, Store};
use http::Method;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpSocket, TcpStream};
use zip::ZipArchive;

use crate::operations::telemetry::logged;

const CONFIG: &str = "  - {name: bob, access_key_id: bob-key, secret_access_key: first-secret-of-bob, create_buckets: true}\n\
                      ui: {enabled: true}\n";

pub(super) struct Session {
    client: Client,
    cookie: String,
    csrf_token: String,
}

impl Session {
    pub(super) async fn open(node: &Node, key: &str, secret: &str) -> Self {
        // The console ignores this client's signature.
        let client = Client::new(node.address(), "unused-key", "unused-secret");
        let form = format!(
            "access_key={key}&secret_key={}",
            utf8_percent_encode(secret, NON_ALPHANUMERIC)
        );
        let login = client
            .send(Method::POST, "/ui/login", &[], &[], form)
            .await
            .expect(303);
        let cookie = login
            .header("set-cookie")
            .unwrap()
            .split(';')
            .next()
            .unwrap()
            .to_owned();
        let mut session = Self {
            client,
            cookie,
            csrf_token: String::new(),
        };
        let page = session.get("buckets", &[]).await.expect(200).text();
        session.csrf_token = token_after(&page, "csrf-token\" content=\"");
        session
    }

    /// Gets a page of the bucket `files`.
    pub(super) async fn get(&self, page: &str, query: &[(&str, &str)]) -> Answer {
        let mut query = query.to_vec();
        query.push(("bucket", "files"));
        let headers = [("cookie", self.cookie.as_str())];
        self.client
            .send(Method::GET, &format!("/ui/{page}"), &query, &headers, "")
            .await
    }

    /// Starts a download from the bucket `files`, and reads only its status.
    async fn pause_download(&self, node: &Node, page: &str) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.set_recv_buffer_size(16 << 10).unwrap();
        let mut stream = socket.connect(node.address()).await.unwrap();
        let head = format!(
            "GET /ui/{page}&bucket=files HTTP/1.1\r\nHost: {}\r\nCookie: {}\r\n\r\n",
            node.address(),
            self.cookie
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        let mut status = [0_u8; 12];
        stream.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200", "{page}");
        stream
    }

    /// Runs an action on the bucket `files`.
    /// Sends every step of the action, and returns the last response.
    pub(super) async fn post(&self, action: &str, form: &str) -> Answer {
        let headers = [
            ("cookie", self.cookie.as_str()),
            ("x-csrf-token", self.csrf_token.as_str()),
        ];
        let path = format!("/ui/{action}");
        let mut position = String::new();
        loop {
            let form = format!("bucket=files&{form}&{position}");
            let answer = self.client.send(Method::POST, &path, &[], &headers, form).await;
            let done: serde_json::Value = serde_json::from_str(&answer.text()).unwrap_or_default();
            let Ok(next) = serde_json::from_value::<Vec<[String; 2]>>(done["next"].clone()) else {
                return answer;
            };
            let fields: Vec<_> = next.iter().map(|field| field.join("=")).collect();
            position = fields.join("&");
        }
    }

    /// The token of a new link to `f/a`.
    async fn share(&self) -> String {
        let done = self.post("share-link", "key=f/a&lifetime=1h").await.expect(200);
        token_after(&done.text(), "share?token=")
    }

    async fn follow(&self, token: &str) -> Answer {
        self.client
            .send(Method::GET, "/ui/share", &[("token", token)], &[], "")
            .await
    }
}

pub(super) fn token_after(text: &str, marker: &str) -> String {
    let (_, rest) = text.split_once(marker).unwrap();
    rest.split(['"', '\\', '<']).next().unwrap().to_owned()
}

/// A node with `f/a`, `f/b` and `f/c` in the bucket `files`, and a session of their owner.
pub(super) async fn start() -> (Node, Session) {
    let node = Node::start(&NodeConfig {
        extra: CONFIG.to_owned(),
        ..NodeConfig::default()
    })
    .await;
    node.waive_audit("the test is about permissions");
    fill(&node).await;
    let session = Session::open(&node, ACCESS_KEY, SECRET_KEY).await;
    (node, session)
}

async fn fill(node: &Node) {
    let s3 = node.client();
    s3.put("/files", "").await.expect(200);
    for name in ["a", "b", "c"] {
        s3.put(&format!("/files/f/{name}"), format!("content {name}"))
            .await
            .expect(200);
    }
}

async fn set_policy(node: &Node, statement: Value) {
    let policy = json!({"Version": "2012-10-17", "Statement": [statement]}).to_string();
    node.client()
        .send(Method::PUT, "/files", &[("policy", "")], &[], policy)
        .await
        .expect(204);
}

async fn deny_on_b(node: &Node, action: &str) {
    let resource = "arn:aws:s3:::files/f/b";
    set_policy(
        node,
        json!({"Effect": "Deny", "Principal": "*", "Action": action, "Resource": resource}),
    )
    .await;
}

async fn admit_bob(node: &Node) -> Session {
    let statement = json!({
        "Effect": "Allow",
        "Principal": {"AWS": "bob"},
        "Action": ["s3:ListBucket", "s3:GetObject"],
        "Resource": ["arn:aws:s3:::files", "arn:aws:s3:::files/*"],
    });
    set_policy(node, statement).await;
    Session::open(node, "bob-key", "first-secret-of-bob").await
}

async fn assert_logged(node: &Node, operation: &str, key: &str, status: u16) -> Value {
    let line = logged(
        node,
        json!({"operation": operation, "key": key, "status": status}),
    )
    .await;
    assert_eq!(line["bucket"], "files");
    assert_eq!(line["user"], ACCESS_KEY);
    assert!(line["client"].is_string(), "{line}");
    line
}

#[track_caller]
pub(super) fn assert_shows(answer: Answer, status: u16, texts: &[&str]) {
    let body = answer.expect(status).text();
    assert!(texts.iter().all(|text| body.contains(text)), "{body}");
}

#[tokio::test(flavor = "multi_thread")]
async fn previews_and_admin_reads_are_logged() {
    let (node, ui) = start().await;
    assert_shows(ui.get("object", &[("key", "f/a")]).await, 200, &["content a"]);
    assert_eq!(
        assert_logged(&node, "GetObject", "f/a", 200).await["bytes_out"],
        9
    );
    for (command, call) in [("stat", "StatObject"), ("verify", "VerifyObject")] {
        admin_at(node.data_dir(), &["object", command, "files", "f/b"]).expect(0);
        logged(
            &node,
            json!({"audit": "admin.object", "call": call, "key": "f/b"}),
        )
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zip_names_the_denied_object() {
    let (node, ui) = start().await;
    deny_on_b(&node, "s3:GetObject").await;
    let response = ui.get("zip", &[]).await.expect(200);
    let mut archive = ZipArchive::new(Cursor::new(&response.body[..])).unwrap();
    assert_eq!(archive.len(), 3);
    let mut content = |name: &str| read_to_string(archive.by_name(name).unwrap()).unwrap();
    assert_eq!(content("f/a"), "content a");
    assert_eq!(content("f/c"), "content c");
    let omissions = content("NOT-INCLUDED.txt");
    assert!(omissions.starts_with("\"f/b\": "), "{omissions}");
    assert!(!omissions.contains("content b"), "{omissions}");
    assert_logged(&node, "GetObject", "f/b", 403).await;
    assert_logged(&node, "GetObject", "f/c", 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_zip_reads_small_objects_ahead() {
    let provider = Store::s3("provider");
    let link = Link::open(provider.address()).await;
    let provider = provider.with("endpoint", format!("http://{}", link.address()));
    let cluster = Cluster::start_over(1, &[&provider], "ui: {enabled: true}\n").await;
    let node = cluster.node(0);
    let s3 = node.client();
    s3.put("/files", "").await.expect(200);
    // The empty objects open the window without a request to the provider.
    let mut contents = vec![String::new(); 8];
    contents.extend((8..20).map(|number| format!("content {number}")));
    let key = |number: usize| format!("f/{number:02}");
    for (number, content) in contents.iter().enumerate() {
        s3.put(&format!("/files/{}", key(number)), content.clone())
            .await
            .expect(200);
    }
    let large = "large".repeat(100_000);
    s3.put("/files/large", large.clone()).await.expect(200);
    let ui = Session::open(node, ACCESS_KEY, SECRET_KEY).await;

    link.cut();
    let while_cut = async {
        link.until(|counters| counters.to_target.held >= 8).await;
        // This object grows after it was listed. A copy within a bucket needs no provider.
        let source = [("x-amz-copy-source", "/files/large")];
        s3.send(Method::PUT, "/files/f/17", &[], &source, "")
            .await
            .expect(200);
        link.heal();
    };
    let (response, ()) = tokio::join!(ui.get("zip", &[("prefix", "f/")]), while_cut);
    contents[17] = large;

    let response = response.expect(200);
    let mut archive = ZipArchive::new(Cursor::new(&response.body[..])).unwrap();
    assert_eq!(archive.len(), contents.len());
    for (number, content) in contents.iter().enumerate() {
        let entry = read_to_string(archive.by_index(number).unwrap()).unwrap();
        assert!(entry == *content, "entry {number} differs");
        assert_logged(node, "GetObject", &key(number), 200).await;
    }
    let log = node.log();
    let lines = log
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok());
    let gets = lines.filter(|line| line["operation"] == "GetObject" && line["key"].is_string());
    assert_eq!(gets.count(), contents.len());
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn partial_failures_are_reported_and_logged() {
    let (node, ui) = start().await;
    deny_on_b(&node, "s3:DeleteObject").await;
    let moved = ui.post("move", "prefix=f/&to_bucket=files&to=g/").await;
    assert_shows(moved, 403, &["moved: 1 of 3", "\"f/b\"", "was copied"]);
    let deleted = ui.post("delete-folder", "prefix=f/").await;
    assert_shows(deleted, 403, &["deleted: 1 of 2", "\"f/b\""]);
    assert_eq!(node.client().list("files").await, ["f/b", "g/a", "g/b"]);
    assert_logged(&node, "CopyObject", "g/b", 200).await;
    for (key, status) in [("f/a", 204), ("f/b", 403), ("f/c", 204)] {
        assert_logged(&node, "DeleteObject", key, status).await;
    }
    logged(&node, json!({"action": "delete-folder", "status": 403})).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_long_move_finishes_and_counts_the_batch_of_a_failure() {
    let (node, ui) = start().await;
    deny_on_b(&node, "s3:DeleteObject").await;
    // After this many objects, `f/b` and `f/c` form the second batch of a step.
    let form = "prefix=f/&to_bucket=files&to=g/&after=f/&done=100&total=104";
    let counts = "moved: 102 of 104. Failed: 1. Not tried: 1.";
    assert_shows(ui.post("move", form).await, 403, &[counts, "\"f/b\""]);
    assert_eq!(node.client().list("files").await, ["f/b", "g/a", "g/b", "g/c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_goes_on_with_the_last_batch_size() {
    let (node, ui) = start().await;
    deny_on_b(&node, "s3:DeleteObject").await;
    node.client().put("/files/f/d", "content d").await.expect(200);
    // One batch has all four objects. Batches of one and two would stop before `f/d`.
    let form = "prefix=f/&to_bucket=files&to=g/&after=f/&done=100&total=104&last_batch=2";
    let counts = "moved: 103 of 104. Failed: 1. Not tried: 0.";
    assert_shows(ui.post("move", form).await, 403, &[counts]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_keeps_the_class_and_the_effective_acl() {
    let (node, ui) = start().await;
    let s3 = node.client();
    s3.put("/other", "").await.expect(200);
    let headers = [
        ("x-amz-acl", "public-read"),
        ("x-amz-storage-class", "STANDARD_IA"),
    ];
    s3.send(Method::PUT, "/files/one", &[], &headers, "x")
        .await
        .expect(200);
    let is_public = async |path: &str| {
        let acl = s3.send(Method::GET, path, &[("acl", "")], &[], "").await;
        acl.expect(200).text().contains("AllUsers")
    };
    ui.post("move", "key=one&to_bucket=files&to=two")
        .await
        .expect(200);
    assert!(is_public("/files/two").await);

    let block = "<PublicAccessBlockConfiguration><IgnorePublicAcls>true</IgnorePublicAcls></PublicAccessBlockConfiguration>";
    s3.send(Method::PUT, "/files", &[("publicAccessBlock", "")], &[], block)
        .await
        .expect(200);
    ui.post("move", "key=two&to_bucket=other&to=three")
        .await
        .expect(200);
    assert!(!is_public("/other/three").await);
    assert_eq!(
        s3.head("/other/three").await.header("x-amz-storage-class"),
        Some("STANDARD_IA")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_alone_allows_browsing() {
    let (node, _) = start().await;
    let outsider = Session::open(&node, "bob-key", "first-secret-of-bob").await;
    for page in ["browse", "object", "properties"] {
        outsider.get(page, &[("key", "f/a")]).await.expect(403);
    }
    let bob = admit_bob(&node).await;
    assert_shows(bob.get("browse", &[("flat", "on")]).await, 200, &["f/a"]);
    assert_shows(bob.get("object", &[("key", "f/a")]).await, 200, &["content a"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn uploads_notice_objects_without_read_access() {
    let (node, _) = start().await;
    admin_at(node.data_dir(), &["users", "create", "ann", "--buckets", "files"]).expect(0);
    for (allowed, form, expected) in [
        ("write,list", "key=f/a", "exists"),
        ("write,list", "key=f", ""),
        ("write", "key=f/a", "unknown"),
    ] {
        let command = ["--json", "access-keys", "create", "ann", "--allow", allowed];
        let key = admin_at(node.data_dir(), &command).expect(0).json();
        let [id, secret] = ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap());
        let done = Session::open(&node, id, secret)
            .await
            .post("exists", form)
            .await
            .expect(200);
        assert_eq!(
            serde_json::from_slice::<Value>(&done.body).unwrap()["message"],
            expected
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_ends_with_its_bucket() {
    let (node, ui) = start().await;
    let link = ui.share().await;
    assert_shows(ui.follow(&link).await, 200, &["content a"]);
    ui.post("delete-folder", "prefix=f/").await.expect(200);
    ui.post("delete-bucket", "").await.expect(200);
    fill(&node).await;
    ui.follow(&link).await.expect(403);
    assert_logged(&node, "GetObject", "f/a", 403).await;
    ui.follow(&ui.share().await).await.expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn links_and_sessions_end_with_their_secret() {
    let (node, _) = start().await;
    let bob = admit_bob(&node).await;
    let link = bob.share().await;
    bob.follow(&link).await.expect(200);
    node.reload(&CONFIG.replace("first-secret", "second-secret"))
        .await;
    bob.follow(&link).await.expect(403);
    bob.get("buckets", &[]).await.expect(303);
}

#[tokio::test(flavor = "multi_thread")]
async fn blocking_public_access_stops_links() {
    let (node, ui) = start().await;
    let link = ui.share().await;
    node.reload(&format!("{CONFIG}block_public_access: true\n")).await;
    assert_shows(ui.follow(&link).await, 403, &["block_public_access"]);
    ui.post("share-link", "key=f/a&lifetime=1h").await.expect(403);
}

#[tokio::test(flavor = "multi_thread")]
async fn downloads_count_against_their_users_share() {
    let mut node = Node::prepare(&NodeConfig {
        extra: CONFIG.to_owned(),
        ..NodeConfig::default()
    });
    node.configure("server:\n", "server:\n  max_concurrent_reads: 8\n");
    node.run();
    node.ready().await;
    node.waive_audit("the test is about admission");
    fill(&node).await;
    node.client()
        .put("/files/f/a", Rng::new(7).bytes(8 << 20))
        .await
        .expect(200);
    let ui = Session::open(&node, ACCESS_KEY, SECRET_KEY).await;
    let bob = admit_bob(&node).await;
    let token = ui.share().await;
    let link = format!("share?token={token}");
    let mut paused = Vec::new();
    for page in ["data?key=f/a", "zip?prefix=f/", link.as_str()].repeat(2) {
        paused.push(ui.pause_download(&node, page).await);
    }

    assert_shows(
        node.client().get("/files/f/a").await,
        503,
        &["max_concurrent_reads"],
    );
    assert_shows(ui.get("zip", &[("prefix", "f/")]).await, 429, &["your share"]);
    ui.get("data", &[("key", "f/a")]).await.expect(503);
    ui.follow(&token).await.expect(503);
    ui.get("data", &[("key", "f/b")]).await.expect(200);
    bob.get("data", &[("key", "f/a")]).await.expect(200);

    let top = node.admin(&["cluster", "top", "--duration", "1s"]).await.unwrap();
    let counts_all = |line: &str| line.split_whitespace().take(2).eq([ACCESS_KEY, "6"]);
    assert!(top.lines().any(counts_all), "{top}");
    drop(paused);
}
