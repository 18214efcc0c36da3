//! Data directories written by earlier releases open in this release with their contents intact.
//!
//! Add to `cluster-tests/golden/*.tar.gz`, but never change an existing archive.
//! `UPDATE_GOLDEN=name cargo test --test releases golden_directories` writes a new one with the current binary.
//! Each holds a node's data directory after a kill, its backend, its master key, and `contents`, the objects that a
//! client saw.

use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use cluster_tests::admin::admin_at;
use cluster_tests::machine::PATIENCE;
use cluster_tests::node::UNPROTECTED;
use cluster_tests::tools::succeed;
use cluster_tests::{Client, Node, NodeConfig, Rng, say, wait};
use http::Method;
use sha2::{Digest, Sha256};

/// What an archive holds beside `contents`, in the node's own folder.
const PARTS: [&str; 3] = ["data", "backend", "master.key"];
/// One line for each object: path, length, SHA-256. The last line names an upload that is open.
const CONTENTS: &str = "contents";
/// Lengths around the bounds at which a body is stored another way.
const LENGTHS: [usize; 6] = [0, 1, 4_096, 65_536, 65_537, 150_000];

#[tokio::test(flavor = "multi_thread")]
async fn data_directories_of_earlier_releases_open_intact() {
    if let Ok(name) = std::env::var("UPDATE_GOLDEN") {
        write_golden(&folder().join(format!("{name}.tar.gz"))).await;
    }
    let mut archives: Vec<_> = fs::read_dir(folder())
        .expect("the golden directories")
        .map(|entry| entry.expect("an entry").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "gz"))
        .collect();
    archives.sort();
    assert!(!archives.is_empty(), "no golden directory is there");
    for archive in &archives {
        open_golden(archive).await;
    }
    say(&format!("{} golden directories opened", archives.len()));
}

#[tokio::test(flavor = "multi_thread")]
async fn finalizing_turns_protection_on_without_a_restart() {
    let mut node = unpack(&folder().join("2026-12.tar.gz"));
    node.configure(UNPROTECTED, "");
    node.run();
    node.ready().await;
    node.waive_audit("the restore window keeps the garbage");
    let before = admin_at(node.data_dir(), &["status"]).out;
    assert!(
        before.contains("history off; scrub off; metadata backups off"),
        "{before}"
    );

    let words = admin_at(node.data_dir(), &["upgrade", "finalize"])
        .expect(0)
        .words;
    for key in [
        "history.window",
        "backup.enabled",
        "backup.restore_window",
        "integrity.enabled",
    ] {
        assert!(words.contains(key), "{words}");
    }
    wait::until("history, scrubbing and a backup", PATIENCE, || async {
        let status = admin_at(node.data_dir(), &["status"]).out;
        let is_on = status.contains("history 1 d; scrub on; last metadata backup");
        is_on.then_some(()).ok_or(status)
    })
    .await;
}

fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("golden")
}

async fn write_golden(archive: &Path) {
    let mut rng = Rng::of_test("write_golden");
    let mut node = Node::start(&NodeConfig::default()).await;
    let s3 = node.client();
    let mut contents = String::new();
    for bucket in ["golden", "golden.with-dots"] {
        s3.put(&format!("/{bucket}"), "").await.expect(200);
        for length in LENGTHS {
            let path = format!("/{bucket}/folder {length}/ümlaut+&");
            let body = rng.bytes(length);
            // Overwritten once, so that something died.
            s3.put(&path, "before").await.expect(200);
            s3.put(&path, body.clone()).await.expect(200);
            note(&mut contents, &path, &body);
        }
    }
    s3.put("/golden/deleted", "gone").await.expect(200);
    s3.delete("/golden/deleted").await.expect(204);
    let body = rng.bytes(20_000);
    let upload = begin(&s3, "/golden/in parts", body.clone()).await;
    complete(&s3, "/golden/in parts", &upload, &body).await;
    note(&mut contents, "/golden/in parts", &body);
    let open = begin(&s3, "/golden/open", "a part").await;
    writeln!(contents, "upload\t{open}").expect("a line");
    node.waive_audit("whoever opens the archive makes it");
    // Not in order: the log has to be replayed.
    node.kill();
    fs::write(node.folder().join(CONTENTS), contents).expect("the contents");
    succeed(
        Command::new("tar")
            .args(["--sparse", "--sort=name", "--owner=0", "--group=0", "-czf"])
            .arg(archive)
            .arg("-C")
            .arg(node.folder())
            .args(PARTS)
            .arg(CONTENTS),
    );
}

fn unpack(archive: &Path) -> Node {
    let node = Node::prepare(&NodeConfig::default());
    for part in PARTS {
        let path = node.folder().join(part);
        // The harness has made some of them.
        let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
    }
    succeed(
        Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(node.folder()),
    );
    node
}

async fn open_golden(archive: &Path) {
    let mut node = unpack(archive);
    node.leave_history_unset();
    node.run();
    node.ready().await;
    assert_raised_by_hand_alone(&mut node).await;
    let contents = fs::read_to_string(node.folder().join(CONTENTS)).expect("the contents");
    let upload = assert_contents(&node.client(), &contents).await;
    let body = "a part";
    complete(&node.client(), "/golden/open", &upload, body).await;
    node.client().put("/golden/new", "written now").await.expect(200);
    node.client().delete("/golden/in parts").await.expect(204);
    node.assert_no_orphans().await;
    assert_eq!(node.stop().await.code(), Some(0), "{}", node.log());
    node.run();
    node.ready().await;
    let s3 = node.client();
    assert_eq!(s3.get("/golden/open").await.expect(200).text(), body);
    assert_eq!(s3.get("/golden/new").await.expect(200).text(), "written now");
    s3.get("/golden/in parts").await.expect(404);
    node.assert_no_orphans().await;
}

/// What earlier releases do not know is switched on by an operator, and stays so.
async fn assert_raised_by_hand_alone(node: &mut Node) {
    let level = |node: &Node, arguments: &[&str]| {
        let told = admin_at(node.data_dir(), &[arguments, &["--json"]].concat());
        let upgrade = told.expect(0).json();
        let number = |field: &str| upgrade[field].as_u64().expect("a level");
        (number("feature_level"), number("newest_level"))
    };
    let (before, newest) = level(node, &["upgrade"]);
    assert!(before <= newest);
    assert_eq!(node.stop().await.code(), Some(0));
    node.run();
    node.ready().await;
    assert_eq!(level(node, &["upgrade"]), (before, newest));
    assert_eq!(level(node, &["upgrade", "finalize"]), (newest, newest));
    node.kill();
    node.run();
    node.ready().await;
    assert_eq!(level(node, &["upgrade"]), (newest, newest));
}

/// Compares every object; the id of the open upload.
async fn assert_contents(s3: &Client, contents: &str) -> String {
    let mut upload = None;
    let mut objects = 0;
    for line in contents.lines() {
        match line.split('\t').collect::<Vec<_>>()[..] {
            ["upload", id] => upload = Some(id.to_owned()),
            [path, length, digest] => {
                let got = s3.get(path).await.expect(200).body;
                let found = (got.len().to_string(), hex::encode(Sha256::digest(&got)));
                assert_eq!(found, (length.to_owned(), digest.to_owned()), "{path}");
                objects += 1;
            }
            _ => panic!("{line:?} says nothing"),
        }
    }
    let listed = s3.list("golden").await.len() + s3.list("golden.with-dots").await.len();
    assert_eq!(listed, objects);
    upload.expect("an open upload")
}

fn note(contents: &mut String, path: &str, body: &[u8]) {
    let digest = hex::encode(Sha256::digest(body));
    writeln!(contents, "{path}\t{}\t{digest}", body.len()).expect("a line");
}

/// Opens an upload and stores its only part.
async fn begin(s3: &Client, path: &str, body: impl Into<bytes::Bytes>) -> String {
    let begun = s3.send(Method::POST, path, &[("uploads", "")], &[], "").await;
    let upload = begun.expect(200).element("UploadId").expect("an id");
    let part = [("partNumber", "1"), ("uploadId", &*upload)];
    s3.send(Method::PUT, path, &part, &[], body).await.expect(200);
    upload
}

async fn complete(s3: &Client, path: &str, upload: &str, body: impl AsRef<[u8]>) {
    let etag = cluster_tests::s3::etag_of(body.as_ref());
    let parts = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{etag}</ETag></Part></CompleteMultipartUpload>"
    );
    let done = s3
        .send(Method::POST, path, &[("uploadId", upload)], &[], parts)
        .await;
    assert!(done.expect(200).element("ETag").is_some());
}
