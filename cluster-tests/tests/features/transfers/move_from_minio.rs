//! Moves a real MinIO that is in use, with the commands of `docs/guides/switching.md#move-from-minio`.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use cluster_tests::{Answer, Client, Cluster, tools, wait};
use cluster_tests_provider::{RealServer, ServerKind};
use http::Method;

use crate::operations::job_board::admin;
use crate::storage::pass_through::direct;
use crate::transfers::commands::{PATIENCE, run};
use crate::transfers::migration_sources::rclone_check;

const TEST: &str = "moving a MinIO";
const BUCKETS: [&str; 3] = ["site", "store", "vault"];
const READER_POLICY: &str = r#"{"Version": "2012-10-17", "Statement": [{"Effect": "Allow",
    "Action": ["s3:GetObject", "s3:ListBucket"], "Resource": ["arn:aws:s3:::store", "arn:aws:s3:::store/*"]}]}"#;
const SETUP: &[&str] = &[
    "mb old/site",
    "anonymous set download old/site",
    "tag set old/store team=web",
    "ilm rule add old/store --prefix tmp/ --expire-days 30",
    "mb --with-lock old/vault",
    "cp reader.json old/vault/held",
    "cp reader.json old/vault/retained",
    "legalhold set old/vault/held",
    "retention set compliance 30d old/vault/retained",
    "retention set --default governance 1d old/vault",
    "admin user add old writer secret-of-the-writer",
    "admin user add old reader secret-of-the-reader",
    "admin policy create old read-store reader.json",
    "admin policy attach old read-store --user reader",
    "admin policy attach old readwrite --user writer",
    "admin cluster iam export old",
];

fn user(address: SocketAddr, name: &str) -> Client {
    Client::new(address, name, &format!("secret-of-the-{name}"))
}

async fn subresource(s3: &Client, path: &str, name: &str) -> Answer {
    s3.send(Method::GET, path, &[(name, "")], &[], "")
        .await
        .expect(200)
}

/// Creates buckets, locks and users, and exports the users into `home`.
fn configure(mc: &Path, server: &RealServer, home: &Path) {
    std::fs::write(home.join("reader.json"), READER_POLICY).unwrap();
    let alias = format!(
        "http://{}:{}@{}",
        RealServer::ACCESS_KEY,
        RealServer::SECRET_KEY,
        server.address()
    );
    for line in SETUP {
        let mut command = tools::command(mc, home);
        command
            .current_dir(home)
            .env("MC_HOST_old", &alias)
            .args(line.split(' '));
        tools::succeed_within(&mut command, PATIENCE);
    }
}

async fn fill(s3: &Client) {
    s3.put("/site/index.html", "public").await.expect(200);
    s3.put("/site/obsolete", "public").await.expect(200);
    s3.put("/store/report", "first").await.expect(200);
    s3.delete("/store/report").await.expect(204);
    let tags = [("x-amz-tagging", "state=final")];
    s3.send(Method::PUT, "/store/report", &[], &tags, "second")
        .await
        .expect(200);
    s3.put_in_parts("/store/parts", &[vec![1; 5 << 20], vec![2; 1 << 20]])
        .await;
}

/// Overwrites and deletes a few keys. The limit keeps all versions on one page of a listing.
async fn keep_writing(s3: Client, stops: Arc<AtomicBool>) {
    for turn in 0..900 {
        if stops.load(Ordering::Relaxed) {
            break;
        }
        let path = format!("/store/live/{}", turn % 3);
        if turn % 5 == 4 {
            s3.delete(&path).await.expect(204);
        } else {
            s3.put(&path, format!("turn {turn}")).await.expect(200);
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// The key and ETag of every version in `store`, in order. A delete marker has no ETag.
async fn history(s3: &Client) -> Vec<(String, Option<String>)> {
    let listing = subresource(s3, "/store", "versions").await;
    let mut versions = Vec::new();
    for (key, id) in listing
        .elements("Key")
        .into_iter()
        .zip(listing.elements("VersionId"))
    {
        let path = format!("/store/{key}");
        let response = s3
            .send(Method::HEAD, &path, &[("versionId", id.as_str())], &[], "")
            .await;
        let is_marker = response.status == 405;
        let etag = (!is_marker).then(|| response.expect(200).header("etag").unwrap().to_owned());
        versions.push((key, etag));
    }
    versions
}

async fn assert_same_documents(old: &Client, new: &Client) {
    for (path, name, element) in [
        ("/store", "versioning", "Status"),
        ("/store", "tagging", "Value"),
        ("/store", "lifecycle", "Days"),
        ("/store/report", "tagging", "Value"),
        ("/vault", "object-lock", "Mode"),
        ("/vault/held", "legal-hold", "Status"),
        ("/vault/retained", "retention", "Mode"),
    ] {
        let expected = subresource(old, path, name).await.element(element).unwrap();
        assert_eq!(
            subresource(new, path, name).await.elements(element),
            [expected],
            "{path}?{name}"
        );
    }
    assert_eq!(retained_until(new).await, retained_until(old).await);
    assert!(
        subresource(new, "/site", "policy")
            .await
            .text()
            .contains("s3:GetObject")
    );
}

async fn retained_until(s3: &Client) -> jiff::Timestamp {
    let retention = subresource(s3, "/vault/retained", "retention").await;
    retention.element("RetainUntilDate").unwrap().parse().unwrap()
}

/// What the two users may do, before and after the move.
async fn assert_permissions(address: SocketAddr) {
    let writer = user(address, "writer");
    let reader = user(address, "reader");
    writer.put("/store/note", "note").await.expect(200);
    assert_eq!(reader.get("/store/report").await.expect(200).text(), "second");
    assert!(reader.list("store").await.contains(&"note".to_owned()));
    reader.put("/store/note", "denied").await.expect(403);
    reader.delete("/store/note").await.expect(403);
    reader.get("/vault/held").await.expect(403);
}

/// Runs the guide's search on the server's drive. Returns the command that verifies with its result.
fn search_drive(server: &RealServer, home: &Path) -> String {
    let guide = include_str!("../../../../docs/guides/switching.md");
    let block = guide.split("```").find(|block| block.contains("xl.meta"));
    let script = block.unwrap().strip_prefix("sh").unwrap();
    let mut search = tools::command(Path::new("/bin/sh"), home);
    search.current_dir(server.minio_drive()).args(["-c", script]);
    tools::succeed(&mut search);
    let file = home.join("hidden-keys.txt");
    format!("transfers verify --remote old --hidden-keys {}", file.display())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_minio_is_moved_under_writes() {
    let [Some(mc), Some(rclone)] = ["mc", "rclone"].map(|name| tools::find_or_skip(TEST, name)) else {
        return;
    };
    let Some(server) = RealServer::start(ServerKind::MinioVersioned) else {
        return;
    };
    let home = tempfile::tempdir().unwrap();
    let old = direct(&server);
    configure(&mc, &server, home.path());
    fill(&old).await;
    assert_permissions(server.address()).await;
    let remotes = format!(
        "remotes: [{{name: old, endpoint: 'http://{}', access_key_id: {}, secret_access_key: {}}}]\n",
        server.address(),
        RealServer::ACCESS_KEY,
        RealServer::SECRET_KEY
    );
    let cluster = Cluster::start_with(1, &remotes).await;
    let new = cluster.client(0);

    let stops = Arc::new(AtomicBool::new(false));
    let writes = tokio::spawn(keep_writing(user(server.address(), "writer"), Arc::clone(&stops)));
    run(
        &cluster,
        "migrate old --all-buckets --versions --deletes --follow --interval 1s --allow-public",
    );
    run(
        &cluster,
        &format!("users import {}", home.path().join("old-iam-info.zip").display()),
    );
    old.put("/site/index.html", "followed").await.expect(200);
    wait::until("the next run", PATIENCE, || async {
        let text = new.get("/site/index.html").await.text();
        (text == "followed").then_some(()).ok_or(text)
    })
    .await;
    admin(&cluster, 0, &search_drive(&server, home.path())).expect(1);

    stops.store(true, Ordering::Relaxed);
    writes.await.unwrap();
    old.delete("/site/obsolete").await.expect(204);
    run(&cluster, "transfers cutover --remote old");
    let unsearched = admin(&cluster, 0, "--json transfers verify --remote old").expect(1);
    assert_eq!(unsearched.json()[0]["may_hide_keys"], true);
    let verify = search_drive(&server, home.path());
    let verified = run(&cluster, &format!("{verify} --bytes"));
    assert_eq!(verified.as_array().unwrap().len(), BUCKETS.len());
    for bucket in BUCKETS {
        rclone_check(&rclone, &server, bucket, &cluster, bucket);
    }
    assert_eq!(history(&new).await, history(&old).await);
    assert_same_documents(&old, &new).await;

    old.put("/site/index.html/hidden", "text").await.expect(200);
    let verify = search_drive(&server, home.path());
    let refused = admin(&cluster, 0, &verify).expect(1);
    assert!(refused.out.contains("index.html/hidden"), "{}", refused.out);
    new.put("/site/index.html/hidden", "text").await.expect(200);
    run(&cluster, &verify);
    old.put("/late", "").await.expect(200);
    admin(&cluster, 0, &verify).expect(1);

    drop(server);
    assert_permissions(cluster.node(0).address()).await;
    let retained = new.get("/vault/retained").await.expect(200);
    let version = [("versionId", retained.header("x-amz-version-id").unwrap())];
    new.send(Method::DELETE, "/vault/retained", &version, &[], "")
        .await
        .expect(403);
    cluster.assert_no_orphans().await;
}
