//! Requests to a node whose jobs do not run, and whose stores are all the same directory.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use api_admin::proto::transfer_runs_server::TransferRuns;
use api_admin::proto::transfers_server::Transfers;
use api_admin::proto::{
    EstimateTransferRequest, RunRequest, TransferName, TransferOptions, TransferRequest, TransferStatus,
    VerifyTransferRequest,
};
use api_admin::{AdminCaller, AdminRole, CredentialKind};
use api_s3::port::Versioning;
use bytes::Bytes;
use node_backend::Reply;
use node_backend::plain::{Directory, PlainStore};
use node_storage::objects::Stores;
use node_storage::testing::{Options, World};
use raft_types::{BackendName, MillisUtc};
use serde_json::{Value, json};
use tempfile::TempDir;
use tonic::Request;

use crate::Administrator;
use crate::tests::admin_service;

#[derive(Debug)]
struct OneFolder(PathBuf);

impl Stores for OneFolder {
    fn open<'a>(&'a self, name: &'a BackendName, _is_backend: bool) -> Reply<'a, Arc<dyn PlainStore>> {
        let store: Arc<dyn PlainStore> = Arc::new(Directory::new(name.clone(), self.0.clone()));
        Box::pin(async move { Ok(store) })
    }
}

fn authenticated<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.extensions_mut().insert(AdminCaller::new(
        "ann",
        AdminRole::Admin,
        CredentialKind::Token,
        None,
    ));
    request
}

struct Fixture {
    admin: Administrator,
    world: World,
    folder: TempDir,
}

impl Fixture {
    async fn new() -> Self {
        let world = Box::pin(World::with(Options::two_copies())).await;
        let folder = tempfile::tempdir().unwrap();
        let mut service = admin_service(&world);
        service.stores = Arc::new(OneFolder(folder.path().to_owned()));
        let admin = Administrator::default();
        admin.open(service);
        Self { admin, world, folder }
    }

    /// `place` is a store, a colon and a prefix.
    async fn start(&self, kind: &str, place: &str, options: Value) -> Result<TransferStatus, String> {
        let (store, prefix) = place.split_once(':').unwrap();
        let run = RunRequest {
            transfer: Some(TransferRequest {
                kind: kind.to_owned(),
                bucket: "bucket".to_owned(),
                store: store.to_owned(),
                prefix: prefix.to_owned(),
                ..Default::default()
            }),
            options: Some(serde_json::from_value::<TransferOptions>(options).unwrap()),
        };
        let started = self.admin.start_run(authenticated(run)).await;
        started
            .map(tonic::Response::into_inner)
            .map_err(|status| status.message().to_owned())
    }
}

#[tokio::test]
async fn overlap_is_found_by_location() {
    let node = Fixture::new().await;
    node.start("export", "one:out/", json!({})).await.unwrap();
    let refusal = node.start("migrate", "two:out/a", json!({})).await.unwrap_err();
    assert!(refusal.contains("still uses"), "{refusal}");

    node.start("import", "memory-1:a/", json!({})).await.unwrap();
    let refusal = node.start("import", "memory-2:a/b", json!({})).await.unwrap_err();
    assert!(refusal.contains("only one owner"), "{refusal}");
    node.start("import", "memory-2:b/", json!({})).await.unwrap();
}

#[tokio::test]
async fn bad_options_are_refused() {
    let node = Fixture::new().await;
    for (kind, options, cause) in [
        ("export", json!({"deletes": true}), "only a migration"),
        ("export", json!({"follow_ms": 0}), "1 second to 30 days"),
        ("import", json!({"follow_ms": 1000}), "reconcile"),
        ("migrate", json!({"deletes": true}), "need update"),
        ("migrate", json!({"versions": true}), "needs versioning"),
        ("migrate", json!({"source_bucket": "a/b"}), "1 to 255"),
        ("migrate", json!({"source_bucket": "other"}), "is a directory"),
    ] {
        let refusal = node.start(kind, "memory-1:", options).await.unwrap_err();
        assert!(refusal.contains(cause), "{refusal}");
    }
}

#[tokio::test]
async fn export_estimate_counts_only_current_versions() {
    let node = Fixture::new().await;
    node.world.set_versioning(Versioning::Enabled).await;
    for (key, size) in [("a", 100), ("a", 1), ("b", 2), ("deleted", 400)] {
        node.world.put(key, &Bytes::from(vec![0_u8; size])).await.unwrap();
    }
    node.world.delete("deleted").await.unwrap();

    for (after, objects, bytes) in [("", 2, 3), ("a", 1, 2)] {
        let request = EstimateTransferRequest {
            transfer: Some(TransferRequest {
                kind: "export".to_owned(),
                bucket: "bucket".to_owned(),
                store: "site".to_owned(),
                ..Default::default()
            }),
            after: after.to_owned(),
        };
        let response = node.admin.estimate_transfer(authenticated(request)).await;
        let estimate = response.unwrap().into_inner();
        assert_eq!(estimate.objects, objects);
        assert_eq!(estimate.bytes, bytes);
        assert_eq!(estimate.copied_bytes, bytes);
        assert_eq!(estimate.next, None);
    }
}

#[tokio::test]
async fn cutover_ends_following() {
    let node = Fixture::new().await;
    node.start("migrate", "old:", json!({"update": true, "follow_ms": 1000}))
        .await
        .unwrap();
    let verify = VerifyTransferRequest {
        bucket: "bucket".to_owned(),
        id: 1,
        ..VerifyTransferRequest::default()
    };
    let comparison = node.admin.verify_transfer(authenticated(verify)).await.unwrap();
    assert!(comparison.get_ref().obstacles[0].contains("cutover"));

    let name = TransferName {
        bucket: "bucket".to_owned(),
        id: 1,
    };
    let last = node.admin.cut_over_transfer(authenticated(name)).await.unwrap();
    let options = last.into_inner().options.unwrap();
    assert_eq!((options.update, options.follow_ms), (true, None));
    let (_, row) = super::named(&node.world.metadata.local(), "bucket", 1).unwrap();
    assert!(row.spec.refreshes_attributes);
}

#[tokio::test]
async fn immediate_expiry_is_warned_of() {
    let node = Fixture::new().await;
    node.world
        .change_policy(|policy| policy.automation.rules = vec![("bucket/".to_owned(), 30)]);
    let file = std::fs::File::create(node.folder.path().join("k")).unwrap();
    let started = node.start("migrate", "old:", json!({})).await.unwrap();
    assert!(started.warnings.is_empty());

    file.set_modified(UNIX_EPOCH).unwrap();
    let started = node.start("migrate", "old:", json!({})).await.unwrap();
    assert!(started.warnings[0].contains("lifecycle.rules: bucket/"));
}

#[tokio::test]
async fn a_long_lag_is_a_problem() {
    let node = Fixture::new().await;
    node.start("export", "site:", json!({"follow_ms": 1000}))
        .await
        .unwrap();
    let (_, mut row) = super::named(&node.world.metadata.local(), "bucket", 1).unwrap();
    row.progress.current_as_of = MillisUtc(1);
    assert_eq!(super::problem("bucket", 1, &row, 3_600_000), None);
    assert!(
        super::problem("bucket", 1, &row, 48 * 3_600_000)
            .unwrap()
            .contains("behind")
    );
}
