//! Compares rights, retentions and storage classes with those of a real MinIO.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use cluster_tests::{Client, Cluster, Store, backend, tools};
use cluster_tests_provider::{BUCKET, RealServer, ServerKind};
use http::Method;
use serde_json::{Value, json};

use crate::operations::job_board::admin;
use crate::storage::pass_through::direct;
use crate::transfers::commands::{PATIENCE, run};

const TEST: &str = "comparisons with MinIO";
const SECRET: &str = "secret-of-a-user";

/// Runs `mc` in `home`, with the alias `old` for the server.
fn run_mc(mc: &Path, server: &RealServer, home: &Path, line: &str) {
    let alias = format!(
        "http://{}:{}@{}",
        RealServer::ACCESS_KEY,
        RealServer::SECRET_KEY,
        server.address()
    );
    let mut command = tools::command(mc, home);
    command
        .current_dir(home)
        .env("MC_HOST_old", alias)
        .args(line.split(' '));
    tools::succeed_within(&mut command, PATIENCE);
}

fn remotes(server: &RealServer) -> String {
    format!(
        "remotes: [{{name: old, endpoint: 'http://{}', access_key_id: {}, secret_access_key: {}}}]\n",
        server.address(),
        RealServer::ACCESS_KEY,
        RealServer::SECRET_KEY
    )
}

fn statement(effect: &str, action: &str, keys: &str) -> Value {
    json!({"Effect": effect, "Action": [action], "Resource": [format!("arn:aws:s3:::store/{keys}")]})
}

/// The status of each of a user's requests.
async fn statuses(root: &Client, address: SocketAddr, name: &str) -> Vec<(&'static str, u16)> {
    root.put("/store/sec/a", "text").await.expect(200);
    let written = root.put("/store/pub/a", "text").await.expect(200);
    let version = [("versionId", written.header("x-amz-version-id").unwrap())];

    let mut statuses = Vec::new();
    for (request, method, path, has_version) in [
        ("get", Method::GET, "/store/pub/a", false),
        ("head", Method::HEAD, "/store/pub/a", false),
        ("get a version", Method::GET, "/store/pub/a", true),
        ("get in another folder", Method::GET, "/store/sec/a", false),
        ("list", Method::GET, "/store", false),
        ("put", Method::PUT, "/store/pub/a", false),
        ("delete", Method::DELETE, "/store/pub/a", false),
        ("delete a version", Method::DELETE, "/store/pub/a", true),
    ] {
        let query: &[(&str, &str)] = if has_version { &version } else { &[] };
        // MinIO may close the connection after a refusal, so each request gets a new one.
        let user = Client::new(address, name, SECRET);
        let response = user.send(method, path, query, &[], "").await;
        statuses.push((request, response.status.as_u16()));
    }
    statuses
}

/// The results of what rclone, Mastodon and copying tools send.
async fn application_results(root: &Client, address: SocketAddr, name: &str) -> Value {
    let user = || Client::new(address, name, SECRET);
    let tags = [("x-amz-tagging", "class=secret")];
    root.send(Method::PUT, "/store/pub/tagged", &[], &tags, "text")
        .await
        .expect(200);
    let created = user().put("/store", "").await;
    let public = [("x-amz-acl", "public-read")];
    let uploaded = user()
        .send(Method::PUT, "/store/pub/open", &[], &public, "")
        .await;
    let acl = root
        .send(Method::GET, "/store/pub/open", &[("acl", "")], &[], "")
        .await;
    let source = [("x-amz-copy-source", "store/pub/tagged")];
    let copied = user()
        .send(Method::PUT, "/store/pub/copy", &[], &source, "")
        .await;
    let kept = root
        .send(Method::GET, "/store/pub/copy", &[("tagging", "")], &[], "")
        .await;
    let has = |body: &[u8], text: &str| String::from_utf8_lossy(body).contains(text);
    json!({
        "may use the bucket": has(&created.body, "BucketAlreadyOwnedByYou"),
        "upload with public-read": uploaded.status.as_u16(),
        "is public": has(&acl.body, "AllUsers"),
        "copy": copied.status.as_u16(),
        "has tags": has(&kept.body, "secret"),
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_users_get_the_same_responses() {
    let Some(program) = tools::find_or_skip(TEST, "mc") else {
        return;
    };
    let Some(server) = RealServer::start(ServerKind::MinioVersioned) else {
        return;
    };
    let home = tempfile::tempdir().unwrap();
    let mc = |line: &str| run_mc(&program, &server, home.path(), line);
    let all_but =
        |action: &str, keys: &str| vec![statement("Allow", "s3:*", "*"), statement("Deny", action, keys)];
    let users = [
        ("reader", vec![statement("Allow", "s3:GetObject", "*")]),
        ("folder", vec![statement("Allow", "s3:*", "pub/*")]),
        ("versions", vec![statement("Allow", "s3:GetObjectVersion", "*")]),
        ("wildcard", vec![statement("Allow", "s3:GetObjectVersion*", "*")]),
        ("purger", vec![statement("Allow", "s3:DeleteObjectVersion", "*")]),
        ("writer", vec![statement("Allow", "s3:*", "*")]),
        ("no-tags", all_but("s3:GetObjectTagging", "*")),
        ("no-purges", all_but("s3:DeleteObjectVersion", "*")),
        ("no-folder", all_but("s3:*", "sec/*")),
        ("no-versions", all_but("s3:GetObjectVersion", "*")),
        ("no-deletes", all_but("s3:DeleteObject", "*")),
    ];
    for (name, statements) in &users {
        let policy = json!({"Version": "2012-10-17", "Statement": statements});
        std::fs::write(home.path().join("policy.json"), policy.to_string()).unwrap();
        mc(&format!("admin policy create old {name} policy.json"));
        mc(&format!("admin user add old {name} {SECRET}"));
        mc(&format!("admin policy attach old {name} --user {name}"));
    }
    mc("admin cluster iam export old");
    let store = Store::fs("disk");
    let cluster = Cluster::start_over(1, &[&store], &remotes(&server)).await;
    run(&cluster, "migrate old --all-buckets --versions");
    let export = home.path().join("old-iam-info.zip");
    run(&cluster, &format!("users import {}", export.display()));

    for (name, _) in &users {
        let old = statuses(&direct(&server), server.address(), name).await;
        let new = statuses(&cluster.client(0), cluster.node(0).address(), name).await;
        assert_eq!(new, old, "{name}");
    }
    for name in ["writer", "no-tags", "no-deletes"] {
        let old = Box::pin(application_results(&direct(&server), server.address(), name)).await;
        let new = Box::pin(application_results(
            &cluster.client(0),
            cluster.node(0).address(),
            name,
        ))
        .await;
        assert_eq!(new, old, "{name}");
    }
    cluster.assert_no_orphans().await;
}

async fn set_default_retention(s3: &Client, bucket: &str) {
    let document = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention>\
         <Mode>COMPLIANCE</Mode><Days>2</Days></DefaultRetention></Rule></ObjectLockConfiguration>";
    s3.send(Method::PUT, bucket, &[("object-lock", "")], &[], document)
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn migration_applies_only_the_operators_default_retention() {
    let Some(server) = RealServer::start(ServerKind::MinioObjectLock) else {
        return;
    };
    let old = direct(&server);
    old.put("/store/older", "text").await.expect(200);
    let period = Duration::from_secs(5);
    let until = format!("{:.0}", jiff::Timestamp::now() + period);
    let retention = [
        ("x-amz-object-lock-mode", "COMPLIANCE"),
        ("x-amz-object-lock-retain-until-date", until.as_str()),
        ("content-md5", "HLJR7A1WjeapKbUgxK7Y0Q=="),
    ];
    old.send(Method::PUT, "/store/ended", &[], &retention, "text")
        .await
        .expect(200);
    set_default_retention(&old, "/store").await;
    old.put("/store/retained", "text").await.expect(200);
    tokio::time::sleep(period).await;

    let store = Store::fs("disk");
    let cluster = Cluster::start_over(1, &[&store], &remotes(&server)).await;
    let new = cluster.client(0);
    let lock = [("x-amz-bucket-object-lock-enabled", "true")];
    new.send(Method::PUT, "/own", &[], &lock, "").await.expect(200);
    set_default_retention(&new, "/own").await;
    for (target, notice) in [
        ("--all-buckets --versions", "nothing else is locked"),
        (
            "--bucket own --source-bucket store",
            "for 2 days in COMPLIANCE mode",
        ),
    ] {
        let preview = admin(&cluster, 0, &format!("migrate old {target} --dry-run")).expect(0);
        assert!(preview.words.contains(notice), "{}", preview.words);
        run(&cluster, &format!("migrate old {target}"));
    }
    let cleared =
        "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
    old.send(Method::PUT, "/store", &[("object-lock", "")], &[], cleared)
        .await
        .expect(200);
    old.put("/store/later", "text").await.expect(200);
    run(
        &cluster,
        "migrate old --bucket store --source-bucket store --versions",
    );
    new.put("/store/fresh", "text").await.expect(200);
    for (path, mode) in [
        ("/store/later", None),
        ("/store/older", None),
        ("/store/ended", None),
        ("/store/retained", Some("COMPLIANCE")),
        ("/store/fresh", Some("COMPLIANCE")),
        ("/own/older", Some("COMPLIANCE")),
        ("/own/ended", None),
        ("/own/retained", Some("COMPLIANCE")),
    ] {
        let head = new.head(path).await.expect(200);
        assert_eq!(head.header("x-amz-object-lock-mode"), mode, "{path}");
    }
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_get_the_provider_class() {
    let Some(server) = RealServer::start(ServerKind::Minio) else {
        return;
    };
    let store = Store::real("real", &server);
    let classes = "storage_classes: [{name: STANDARD_IA, backends: [real], replication_factor: 1, \
                   provider_class: REDUCED_REDUNDANCY}]\n";
    let cluster = Cluster::start_over(1, &[&store], classes).await;
    let s3 = cluster.client(0);
    s3.put("/bucket", "").await.expect(200);
    let class = [("x-amz-storage-class", "STANDARD_IA")];
    for length in [4 << 10, 3 << 20] {
        let path = format!("/bucket/{length}");
        let body = vec![7_u8; length];
        s3.send(Method::PUT, &path, &[], &class, body.clone())
            .await
            .expect(200);
        assert!(s3.get(&path).await.expect(200).body == body);
    }
    let provider = direct(&server);
    let replicas = backend::attempt_versions(&server).await.unwrap();
    assert_eq!(replicas.len(), 2, "{replicas:?}");
    for (key, _) in replicas {
        let head = provider.head(&format!("/{BUCKET}/{key}")).await.expect(200);
        assert_eq!(head.header("x-amz-storage-class"), Some("REDUCED_REDUNDANCY"));
    }
    let identity = provider.head(&format!("/{BUCKET}/.holdfast/identity")).await;
    assert_eq!(identity.expect(200).header("x-amz-storage-class"), None);
    backend::mirror(&server, store.folder()).await;
    cluster.assert_no_orphans().await;
}
