//! Switching encryption on and off: encrypted objects stay readable, data that should be encrypted is never stored
//! in plaintext, objects report their actual encryption, and a node that lacks a key in use is not ready.

use std::time::Duration;

use cluster_tests::s3::Answer;
use cluster_tests::{Client, Node, NodeConfig, backend, wait};
use http::Method;

const PATIENCE: Duration = Duration::from_secs(60);
const SEALED: &str = "x-amz-server-side-encryption";
const CANARY: &str = "CANARY-5b1e2f7a9c-CANARY";

/// A node with an object in the bucket `sealed`, stopped, whose file says now that nothing is encrypted.
async fn switched_off() -> Node {
    let mut node = Node::start(&NodeConfig::default()).await;
    let s3 = node.client();
    s3.put("/sealed", "").await.expect(200);
    s3.put("/sealed/old", "old").await.expect(200);
    node.stop().await;
    node.configure("enabled: true", "enabled: false");
    node
}

fn key_line(node: &Node) -> String {
    format!("  master_key_file: {}\n", node.master_key().display())
}

#[tokio::test(flavor = "multi_thread")]
async fn disabling_encryption_affects_only_keyless_buckets() {
    let mut node = switched_off().await;
    node.run();
    node.ready().await;
    let s3 = node.client();
    assert_eq!(s3.get("/sealed/old").await.expect(200).text(), "old");
    let put = s3.put("/sealed/new", CANARY).await.expect(200);
    assert_eq!(put.header(SEALED), Some("AES256"));
    assert_eq!(s3.get("/sealed/new").await.expect(200).text(), CANARY);
    assert!(
        backend::files_with(node.backend(), CANARY.as_bytes()).is_empty(),
        "its bucket was promised to be encrypted"
    );
    s3.put("/clear", "").await.expect(200);
    let put = s3.put("/clear/new", CANARY).await.expect(200);
    assert_eq!(put.header(SEALED), None);
    assert_eq!(s3.get("/clear/new").await.expect(200).text(), CANARY);
    assert_eq!(
        backend::files_with(node.backend(), CANARY.as_bytes()).len(),
        1,
        "the operator said so"
    );
    node.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn node_is_unready_while_a_needed_master_key_is_missing() {
    let mut node = switched_off().await;
    let key = key_line(&node);
    node.run();
    node.ready().await;
    let s3 = node.client();
    s3.put("/clear", "").await.expect(200);
    s3.put("/clear/one", "1").await.expect(200);
    node.stop().await;

    node.configure(&key, "");
    node.run();
    serves_but_is_not_ready(&node).await;
    node.until_logged("encryption.master_key_file").await;
    s3.get("/sealed/old").await.expect(500);
    s3.put("/sealed/new", CANARY).await.expect(503);
    s3.put("/clear/two", "2").await.expect(200);
    assert!(backend::files_with(node.backend(), CANARY.as_bytes()).is_empty());
    node.stop().await;

    node.configure("  enabled: false\n", &format!("  enabled: false\n{key}"));
    node.run();
    node.ready().await;
    assert_eq!(s3.get("/sealed/old").await.expect(200).text(), "old");
    s3.put("/sealed/new", CANARY).await.expect(200);
    node.stop().await;

    // Whoever has lost the key gives up what it wraps.
    node.configure(&key, "");
    node.run();
    serves_but_is_not_ready(&node).await;
    for path in ["/sealed/old", "/sealed/new", "/sealed"] {
        s3.delete(path).await.expect(204);
    }
    node.ready().await;
    assert_eq!(node.metric("s3o_encryption_keys_locked").await, Some(0.0));
    assert_eq!(s3.get("/clear/two").await.expect(200).text(), "2");
    node.assert_no_orphans().await;
}

/// Begins an upload.
async fn begin(s3: &Client, path: &str) -> String {
    let begun = s3.send(Method::POST, path, &[("uploads", "")], &[], "").await;
    begun.expect(200).element("UploadId").expect("an upload id")
}

/// Stores a part, of the least size that a part may have; its ETag.
async fn part(s3: &Client, path: &str, upload: &str, number: &str) -> String {
    let query = [("partNumber", number), ("uploadId", upload)];
    let stored = s3.send(Method::PUT, path, &query, &[], vec![7; 5 << 20]).await;
    stored.expect(200).header("etag").expect("an ETag").to_owned()
}

async fn complete(s3: &Client, path: &str, upload: &str, etags: [&str; 2]) -> Answer {
    let mut list = String::from("<CompleteMultipartUpload>");
    for (number, etag) in (1..).zip(etags) {
        list += &format!("<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>");
    }
    list += "</CompleteMultipartUpload>";
    s3.send(Method::POST, path, &[("uploadId", upload)], &[], list)
        .await
}

/// Whether an object is shown as encrypted, by HEAD and by GET alike.
async fn is_shown_as_sealed(s3: &Client, path: &str) -> bool {
    let head = s3.send(Method::HEAD, path, &[], &[], "").await.expect(200);
    let get = s3.get(path).await.expect(200);
    assert_eq!(head.header(SEALED), get.header(SEALED), "{path}");
    head.header(SEALED) == Some("AES256")
}

#[tokio::test(flavor = "multi_thread")]
async fn what_was_stored_in_clear_is_not_shown_as_encrypted_once_its_bucket_is() {
    let mut node = Node::prepare(&NodeConfig::default());
    node.configure("enabled: true", "enabled: false");
    node.run();
    node.ready().await;
    let s3 = node.client();
    s3.put("/both", "").await.expect(200);
    s3.put("/both/old", "old").await.expect(200);
    let whole = begin(&s3, "/both/whole").await;
    let of_whole = [
        part(&s3, "/both/whole", &whole, "1").await,
        part(&s3, "/both/whole", &whole, "2").await,
    ];
    let mixed = begin(&s3, "/both/mixed").await;
    let clear = part(&s3, "/both/mixed", &mixed, "2").await;
    node.stop().await;

    node.configure("enabled: false", "enabled: true");
    node.run();
    node.ready().await;
    s3.put("/both/new", "new").await.expect(200);
    assert!(!is_shown_as_sealed(&s3, "/both/old").await);
    assert!(is_shown_as_sealed(&s3, "/both/new").await);
    s3.put("/both/old", "another").await.expect(200);
    assert!(is_shown_as_sealed(&s3, "/both/old").await);

    // Begun and stored before, completed after.
    let [one, two] = &of_whole;
    let completed = complete(&s3, "/both/whole", &whole, [one, two]).await.expect(200);
    assert_eq!(completed.header(SEALED), None);
    assert!(!is_shown_as_sealed(&s3, "/both/whole").await);

    // One object is not of both forms: the part from before has to be uploaded again.
    let sealed = part(&s3, "/both/mixed", &mixed, "1").await;
    let refused = complete(&s3, "/both/mixed", &mixed, [&sealed, &clear])
        .await
        .expect(400);
    assert_eq!(refused.element("Code").as_deref(), Some("InvalidPart"));
    let again = part(&s3, "/both/mixed", &mixed, "2").await;
    for _ in 0..2 {
        let completed = complete(&s3, "/both/mixed", &mixed, [&sealed, &again])
            .await
            .expect(200);
        assert_eq!(completed.header(SEALED), Some("AES256"));
    }
    assert!(is_shown_as_sealed(&s3, "/both/mixed").await);

    let begun_after = begin(&s3, "/both/after").await;
    let after = [
        part(&s3, "/both/after", &begun_after, "1").await,
        part(&s3, "/both/after", &begun_after, "2").await,
    ];
    let [one, two] = &after;
    let completed = complete(&s3, "/both/after", &begun_after, [one, two])
        .await
        .expect(200);
    assert_eq!(completed.header(SEALED), Some("AES256"));
    assert!(is_shown_as_sealed(&s3, "/both/after").await);
    node.assert_no_orphans().await;
}

async fn serves_but_is_not_ready(node: &Node) {
    let s3 = node.client();
    wait::until("a node that serves", PATIENCE, || async {
        let sent = s3.try_send(Method::GET, "/clear/one", &[], &[], "");
        match sent.await {
            Ok(answer) if answer.status == 200 => Ok(()),
            other => Err(format!("{other:?}")),
        }
    })
    .await;
    assert_eq!(node.status_of("/health/ready").await, Some(503));
    assert_eq!(node.status_of("/health").await, Some(200));
    wait::until("the number of locked keys", PATIENCE, || async {
        let locked = node.metric("s3o_encryption_keys_locked").await;
        (locked == Some(1.0)).then_some(()).ok_or(format!("{locked:?}"))
    })
    .await;
}
