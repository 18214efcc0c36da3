//! Bucket replication between two clusters, and to MinIO.

mod locks;
mod rehearsal;
mod site;
mod site_roles;
pub(crate) mod whole_sites;

use std::cell::Cell;

use cluster_tests::s3::etag_of;
use cluster_tests::{Client, wait};
use cluster_tests_provider::{RealServer, ServerKind};
use http::Method;

use self::site::{PATIENCE, Site, change_attributes, contents, versions, write_all_kinds};
use crate::storage::pass_through::direct;

const WRITES: usize = 30;

/// Overwrites a few keys with distinct bodies, each until it is acknowledged, and runs `fault` in the middle.
async fn write_during(s3: &Client, phase: &str, fault: impl Future<Output = ()>) -> Vec<String> {
    let bodies = Vec::from_iter((0..WRITES).map(|number| format!("{phase} {number}")));
    let done = Cell::new(0);
    let writes = async {
        for (number, body) in bodies.iter().enumerate() {
            let path = format!("/store/busy-{}", number % 4);
            wait::until("an acknowledged write", PATIENCE, || async {
                match s3.try_send(Method::PUT, &path, &[], &[], body.clone()).await {
                    Ok(response) if response.status.is_success() => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            })
            .await;
            done.set(number);
        }
    };
    let faults = async {
        wait::until_true("the first writes", PATIENCE, || done.get() >= WRITES / 3).await;
        fault.await;
    };
    tokio::join!(Box::pin(writes), Box::pin(faults));
    bodies
}

#[tokio::test(flavor = "multi_thread")]
async fn two_clusters_converge_through_faults_and_a_fail_over() {
    let mut a = Site::source(3).await;
    let mut b = Site::start(3).await;
    let at_a = a.cluster.client(1);
    let at_b = b.cluster.client(1);
    write_all_kinds(&at_a, "existing").await;
    a.pair_with(&b);
    at_b.put("/store/refused", "x").await.expect(409);
    assert!(b.run("promote store").expect(1).words.contains("is a primary"));

    let mut acknowledged = write_during(&at_a, "cut", async { b.inbound.cut() }).await;
    write_all_kinds(&at_a, "backlog").await;
    let unsent = at_a.head("/store/backlog-parts").await;
    assert_eq!(unsent.header("x-amz-replication-status"), Some("PENDING"));
    b.inbound.reset();
    b.inbound.heal();
    acknowledged.extend(write_during(&at_a, "source killed", Box::pin(a.kill_leader())).await);
    acknowledged.extend(write_during(&at_a, "standby killed", Box::pin(b.kill_leader())).await);
    change_attributes(&at_a, "existing").await;
    a.until_succeeds("verify store").await;
    assert_eq!(versions(&at_a).await, versions(&at_b).await);

    // Both sides accept writes during the partition.
    a.inbound.cut();
    b.inbound.cut();
    at_a.put("/store/conflict", "earlier").await.expect(200);
    at_a.put("/store/stranded", "stranded").await.expect(200);
    let promoted = b.run("promote store --force --json").expect(0).json();
    assert!(promoted["promotion_risk"].is_string(), "{promoted}");
    assert!(promoted["here"].is_object(), "{promoted}");
    at_b.put("/store/conflict", "later").await.expect(200);
    write_all_kinds(&at_b, "failed-over").await;
    change_attributes(&at_b, "backlog").await;
    acknowledged.extend(["earlier", "stranded", "later"].map(String::from));
    a.inbound.heal();
    b.inbound.heal();
    assert!(
        a.run("status store")
            .expect(1)
            .out
            .contains("both sides accept writes")
    );

    let demoted = a.run("demote store").expect(1);
    assert!(demoted.out.contains("\"stranded\""), "{demoted:?}");
    assert!(!demoted.out.contains("both sides"), "{demoted:?}");
    at_a.put("/store/refused", "x").await.expect(409);
    b.until_succeeds("verify store").await;

    b.run("demote store").expect(0);
    a.run("promote store").expect(0);
    at_a.put("/store/back", "back").await.expect(200);
    a.until_succeeds("verify store").await;
    let end = versions(&at_b).await;
    assert_eq!(versions(&at_a).await, end);
    assert_eq!(at_b.get("/store/conflict").await.text(), "later");
    for body in acknowledged {
        let etag = etag_of(body.as_bytes());
        assert!(
            end.iter().any(|(content, _)| content.contains(&etag)),
            "{body} is lost"
        );
    }
    for site in [&a, &b] {
        site.run("remove store").expect(0);
        site.cluster.assert_no_orphans().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn verify_notices_a_version_removed_from_minio() {
    let Some(minio) = RealServer::start(ServerKind::MinioObjectLock) else {
        return;
    };
    let site = Site::source(1).await;
    let here = site.cluster.client(0);
    let there = direct(&minio);
    write_all_kinds(&here, "existing").await;
    site.send_to(minio.address(), RealServer::ACCESS_KEY, "a-wrong-secret")
        .expect(1);
    let corrected = site.send_to(minio.address(), RealServer::ACCESS_KEY, RealServer::SECRET_KEY);
    assert!(!corrected.expect(0).out.contains("problem in"));
    assert!(site.run("promote store").expect(1).words.contains("not paired"));
    site.run("verify store").expect(0);
    write_all_kinds(&here, "new").await;
    change_attributes(&here, "existing").await;
    site.run("verify store").expect(0);
    assert_eq!(contents(&here).await, contents(&there).await);

    let replica = there.head("/store/new-parts").await.expect(200);
    let query = [("versionId", replica.header("x-amz-version-id").unwrap())];
    there
        .send(Method::DELETE, "/store/new-parts", &query, &[], "")
        .await
        .expect(204);
    let found = site.run("verify store --json").expect(1).json();
    assert_eq!(found["different"], 1, "{found}");
    assert_eq!(found["differences"][0]["key"], "new-parts");
    site.run("verify store --repair").expect(0);
    assert_eq!(contents(&here).await, contents(&there).await);

    here.put("/store/folder/", "").await.expect(200);
    here.delete("/store/never-written").await.expect(204);
    site.run("verify store").expect(0);
    there.head("/store/folder/").await.expect(200);
    site.cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn restored_source_does_not_overwrite_a_newer_target() {
    let mut a = Site::source(1).await;
    let b = Site::start(1).await;
    let at_b = b.cluster.client(0);
    a.pair_with(&b);
    a.run("verify store").expect(0);

    // In the backup, the old version has yet to be sent.
    b.inbound.cut();
    a.cluster.client(0).put("/store/key", "old").await.expect(200);
    let backup = a.cluster.node(0).folder().join("backup");
    a.admin(&format!("backups create {}", backup.display())).expect(0);
    b.inbound.heal();
    a.cluster.client(0).put("/store/key", "new").await.expect(200);
    a.run("verify store").expect(0);
    let before = versions(&at_b).await;

    a.restore(&backup).await;
    let at_a = a.cluster.client(0);
    assert_eq!(at_a.get("/store/key").await.text(), "old");
    assert!(a.run("status store").expect(1).out.contains("jobs held"));
    a.admin("jobs held --resume replicate-buckets --yes").expect(0);
    let found = a.run("verify store").expect(1);
    assert!(found.out.contains("another version is current"), "{found:?}");
    assert!(found.out.contains("since a restore"), "{found:?}");
    assert_eq!(versions(&at_b).await, before);

    // Switching roles brings back what the backup lacked.
    a.run("demote store").expect(0);
    b.run("promote store").expect(0);
    b.run("verify store").expect(0);
    assert_eq!(versions(&at_a).await, before);
    a.cluster
        .node(0)
        .waive_audit("the restore quarantines the blob that its backup does not know");
    b.cluster.assert_no_orphans().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_reports_keys_settings_and_the_return_link() {
    let a = Site::source(1).await;
    let b = Site::start(1).await;
    a.pair_with(&b);
    a.run("verify store").expect(0);
    for site in [&a, &b] {
        site.admin("access users create shop --buckets store").expect(0);
    }
    a.admin("access access-keys create shop").expect(0);
    let policy = r#"{"Statement": [{"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::store/*"}]}"#;
    let at_b = b.cluster.client(0);
    let stored = at_b
        .send(Method::PUT, "/store", &[("policy", "")], &[], policy)
        .await;
    assert!(stored.status.is_success());
    let shown = a.run("status store").expect(0);
    assert!(
        shown.out.contains("shop") && shown.out.contains("Policy"),
        "{shown:?}"
    );

    a.inbound.cut();
    assert!(a.run("status store").expect(1).out.contains("cannot reach"));
    a.run("verify store").expect(1);
    a.cluster.assert_no_orphans().await;
    b.cluster.assert_no_orphans().await;
}
