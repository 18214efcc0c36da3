//! `encrypt-existing` and `decrypt-existing` change how objects are stored and nothing that clients see.

use std::time::Duration;

use cluster_tests::{Client, Cluster, Store, backend, wait};
use http::Method;
use serde_json::json;

use crate::keys::key_rotation::{arm_key_batch, rebuild};
use crate::operations::admin_api::{TOKEN, curl};
use crate::operations::job_board::{admin, until_answer};

const CANARY: &str = "plaintext-canary";
const ON: &str = "encryption:\n  enabled: true";
const OFF: &str = "encryption:\n  enabled: false";
const PATIENCE: Duration = Duration::from_secs(90);

async fn restart(cluster: &mut Cluster, from: &str, to: &str) {
    for number in 0..cluster.size() {
        cluster.node_mut(number).kill();
        cluster.node(number).configure(from, to);
    }
    cluster.run_all().await;
}

/// An unencrypted, versioned bucket with two versions of `key` and an empty object.
async fn unencrypted(size: usize, store: &Store) -> Cluster {
    let mut cluster =
        Cluster::prepare_over(size, &[store], &format!("admin_api: {{token: {TOKEN}}}\n")).await;
    restart(&mut cluster, ON, OFF).await;
    let (s3, enable) = (
        cluster.client(0),
        "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>",
    );
    s3.put("/bucket", "").await.expect(200);
    s3.send(Method::PUT, "/bucket", &[("versioning", "")], &[], enable)
        .await
        .expect(200);
    for (path, body) in [
        ("/bucket/key", format!("old {CANARY}")),
        ("/bucket/key", format!("new {CANARY}")),
        ("/bucket/empty", String::new()),
    ] {
        s3.send(Method::PUT, path, &[], &[("x-amz-meta-a", "b")], body)
            .await
            .expect(200);
    }
    cluster
}

/// The listing, and the bytes and metadata of every version. Checks the encryption header.
async fn contents(s3: &Client, encryption: Option<&str>) -> (String, Vec<(String, Option<String>)>) {
    let listing = s3
        .send(Method::GET, "/bucket", &[("versions", "")], &[], "")
        .await
        .expect(200);
    let mut versions = Vec::new();
    for (key, id) in listing
        .elements("Key")
        .into_iter()
        .zip(listing.elements("VersionId"))
    {
        let object = s3
            .send(
                Method::GET,
                &format!("/bucket/{key}"),
                &[("versionId", &id)],
                &[],
                "",
            )
            .await
            .expect(200);
        assert_eq!(object.header("x-amz-server-side-encryption"), encryption, "{key}");
        versions.push((
            cluster_tests::s3::etag_of(&object.body),
            object.header("x-amz-meta-a").map(str::to_owned),
        ));
    }
    (listing.text(), versions)
}

#[tokio::test(flavor = "multi_thread")]
async fn versions_and_parts_survive_encryption_a_leader_kill_and_decryption() {
    let store = Store::fs("disk");
    let mut cluster = unencrypted(3, &store).await;
    let s3 = cluster.client(0);
    s3.put_in_parts("/bucket/parts", &[CANARY.repeat(330_000).into(), CANARY.into()])
        .await;
    s3.send(
        Method::PUT,
        "/bucket/shared",
        &[],
        &[("x-amz-copy-source", "/bucket/parts")],
        "",
    )
    .await
    .expect(200);
    let before = contents(&s3, None).await;
    assert!(
        admin(&cluster, 0, "keys encrypt-existing")
            .expect(1)
            .words
            .contains("encryption.enabled: true")
    );

    restart(&mut cluster, OFF, ON).await;
    let batch = arm_key_batch(&cluster);
    admin(&cluster, 0, "keys encrypt-existing --detach").expect(0);
    let held = wait::within("a rewrite", PATIENCE, batch.reached()).await;
    cluster.node_mut(held.node).kill();
    drop(batch);
    cluster.run_all().await;
    let status = || {
        curl(
            cluster.node(0).address(),
            TOKEN,
            "POST /v1/Keys/GetConversion",
            "",
        )
        .1
    };
    wait::until_true("the new leader's run", PATIENCE, || status()["running"] == false).await;
    assert_eq!(contents(&s3, Some("AES256")).await, before);
    cluster.assert_no_orphans().await;
    assert_eq!(backend::files_with(store.folder(), CANARY.as_bytes()).len(), 0);
    let again = curl(cluster.node(1).address(), TOKEN, "POST /encrypt-existing", "");
    assert_eq!(
        again,
        (
            200,
            json!({"status": "complete", "encrypted": 0, "failed": 0, "total": 0})
        )
    );

    restart(&mut cluster, ON, OFF).await;
    assert_eq!(
        admin(&cluster, 0, "keys decrypt-existing --yes --json")
            .expect(0)
            .json()["failed"],
        0
    );
    until_answer(&cluster, 0, "keys list", |list| list["master_keys"] == json!([])).await;
    restart(&mut cluster, "master_key_file:", "# removed:").await;
    assert_eq!(contents(&s3, None).await, before);
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_delete_beats_the_rewrite_and_a_rebuild_keeps_the_order_of_versions() {
    let store = Store::fs("disk");
    let mut cluster = unencrypted(1, &store).await;
    let s3 = cluster.client(0);
    let before = contents(&s3, None).await.1;
    let doomed = s3.put("/bucket/doomed", "x").await.expect(200);
    restart(&mut cluster, OFF, ON).await;
    let batch = arm_key_batch(&cluster);
    admin(&cluster, 0, "keys encrypt-existing --detach").expect(0);
    let mut held = Vec::new();
    for _ in 0..4 {
        held.push(wait::within("a rewrite", PATIENCE, batch.reached()).await);
    }
    let version = [("versionId", doomed.header("x-amz-version-id").unwrap())];
    s3.send(Method::DELETE, "/bucket/doomed", &version, &[], "")
        .await
        .expect(204);
    drop((batch, held));
    assert_eq!(
        admin(&cluster, 0, "keys encrypt-existing --json")
            .expect(0)
            .json()["failed"],
        0
    );
    cluster.assert_no_orphans().await;
    rebuild(&mut cluster, &[]).await;
    assert_eq!(contents(&s3, Some("AES256")).await.1, before);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_run_waits_for_budget() {
    let store = Store::s3("only").with("ingress_byte_limit", 3_000_000);
    let mut cluster = unencrypted(1, &store).await;
    cluster
        .client(0)
        .put("/bucket/large", vec![7; 2_000_000])
        .await
        .expect(200);
    cluster.node_mut(0).stop().await;
    restart(&mut cluster, OFF, ON).await;
    admin(&cluster, 0, "keys encrypt-existing --detach").expect(0);
    until_answer(&cluster, 0, "jobs", |jobs| {
        jobs.to_string().contains("a monthly budget is spent")
    })
    .await;
    cluster.node(0).configure("3000000", "9000000");
    cluster.reload().await;
    let end = admin(&cluster, 0, "keys encrypt-existing --json")
        .expect(0)
        .json();
    assert_eq!(end["failed"], 0);
    contents(&cluster.client(0), Some("AES256")).await;
    cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_decrypted_cluster_is_rebuilt_without_its_master_key() {
    let store = Store::fs("disk");
    let mut cluster = Cluster::start_over(1, &[&store], "").await;
    let s3 = cluster.client(0);
    s3.put("/bucket", "").await.expect(200);
    s3.put("/bucket/key", CANARY).await.expect(200);
    let upload = s3
        .send(Method::POST, "/bucket/open", &[("uploads", "")], &[], "")
        .await
        .element("UploadId")
        .unwrap();
    s3.send(
        Method::PUT,
        "/bucket/open",
        &[("partNumber", "1"), ("uploadId", &upload)],
        &[],
        "part",
    )
    .await
    .expect(200);
    restart(&mut cluster, ON, OFF).await;
    let end = admin(&cluster, 0, "keys decrypt-existing --yes --json")
        .expect(1)
        .json();
    assert_eq!([&end["objects"], &end["failed"]], [1, 1]);
    s3.send(Method::DELETE, "/bucket/open", &[("uploadId", &upload)], &[], "")
        .await
        .expect(204);
    until_answer(&cluster, 0, "keys list", |list| list["master_keys"] == json!([])).await;
    cluster.assert_no_orphans().await;
    cluster.node(0).configure("master_key_file:", "# removed:");
    rebuild(&mut cluster, &[]).await;
    assert_eq!(s3.get("/bucket/key").await.expect(200).text(), CANARY);
}
