//! The `History` service.

use api_admin::port::{Admin, AdminCaller, AdminRole, CredentialKind};
use api_admin::proto::history_server::History;
use api_admin::proto::{RestorePlan, RestoreProgress};
use node_storage::objects::history::KeyVersions;
use node_storage::testing::{World, bytes};
use raft_types::BucketId;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tonic::{Request, Response, Status};

use super::admin_service;
use crate::servers::AdminServers;
use crate::{Administrator, roles};

/// A request about the world's bucket.
fn request<T: DeserializeOwned>(mut fields: Value) -> Request<T> {
    fields
        .as_object_mut()
        .unwrap()
        .entry("bucket")
        .or_insert(json!("bucket"));
    let mut request = Request::new(serde_json::from_value(fields).unwrap());
    request.extensions_mut().insert(Admin::Local { user: None });
    request
}

async fn with_objects(keys: &[&str]) -> (World, Administrator) {
    let world = World::new().await;
    for key in keys {
        world.put(key, &bytes(1, 10)).await.unwrap();
    }
    let admin = Administrator::default();
    admin.open(admin_service(&world));
    (world, admin)
}

async fn set_window(admin: &Administrator, millis: u64) {
    admin
        .set_history_window(request(json!({"window_ms": millis})))
        .await
        .unwrap();
}

async fn plan(admin: &Administrator, fields: Value) -> Result<RestorePlan, Status> {
    admin
        .plan_restore(request(fields))
        .await
        .map(Response::into_inner)
}

async fn restore(admin: &Administrator, plan: &RestorePlan) -> Result<RestoreProgress, Status> {
    admin
        .restore_objects(request(json!({"plan": plan})))
        .await
        .map(Response::into_inner)
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, Status>, cause: &str) {
    let status = result.unwrap_err();
    assert!(status.message().contains(cause), "{status}");
}

#[tokio::test]
async fn restore_is_repeatable_and_spares_later_writes() {
    let (world, admin) = with_objects(&["a", "ab", "overwritten", "raced"]).await;
    admin
        .create_snapshot(request(json!({"name": "s"})))
        .await
        .unwrap();
    for key in ["a", "ab", "raced"] {
        world.delete(key).await.unwrap();
    }
    for key in ["overwritten", "new"] {
        world.put(key, &bytes(2, 10)).await.unwrap();
    }
    let one = plan(&admin, json!({"snapshot": "s", "key": "a"})).await.unwrap();
    assert_eq!(restore(&admin, &one).await.unwrap().restored, 1);

    let all = json!({"snapshot": "s", "overwrites": true, "remove_new": true});
    let all = plan(&admin, all).await.unwrap();
    assert_refused(restore(&admin, &all).await, "could not be undone");
    set_window(&admin, 3_600_000).await;
    world.put("raced", &bytes(3, 10)).await.unwrap();
    for expected in [[1, 1, 1, 1], [0, 0, 0, 1]] {
        let done = restore(&admin, &all).await.unwrap();
        assert_eq!(
            [done.restored, done.replaced, done.removed, done.changed_later],
            expected
        );
    }
    assert_eq!(world.get("overwritten").await.unwrap(), bytes(1, 10));
    assert_eq!(world.get("raced").await.unwrap(), bytes(3, 10));
    world.shutdown().await;
}

#[tokio::test]
async fn deleted_bucket_returns_beside_its_successor() {
    let (world, admin) = with_objects(&["a"]).await;
    set_window(&admin, 3_600_000).await;
    let listed = admin.list_history(request(json!({}))).await.unwrap().into_inner();
    let second = admin.await_next_second(request(json!({"bucket_id": listed.buckets[0].bucket_id})));
    let at = second.await.unwrap().into_inner().time_ms;
    world.delete("a").await.unwrap();
    world.delete_bucket().await.unwrap();
    let stale = plan(&admin, json!({"at_ms": at})).await.unwrap();
    world.create_bucket().await;

    assert_refused(
        admin.restore_bucket(request(json!(stale))).await,
        "another bucket is named bucket",
    );
    assert_refused(plan(&admin, json!({"at_ms": 1000})).await, "did not exist");
    assert_refused(plan(&admin, json!({"at_ms": at})).await, "--as");
    let renamed = plan(&admin, json!({"at_ms": at, "new_name": "old"}))
        .await
        .unwrap();
    for expected in [1, 0] {
        admin.restore_bucket(request(json!(renamed))).await.unwrap();
        assert_eq!(restore(&admin, &renamed).await.unwrap().restored, expected);
    }
    assert!(world.get("a").await.is_err());

    let off = json!({"bucket": "old", "window_ms": 0});
    admin.set_history_window(request(off)).await.unwrap();
    assert_refused(restore(&admin, &renamed).await, "keeps no history");
    world.shutdown().await;
}

#[tokio::test]
async fn outdated_plan_is_refused_with_its_cause() {
    let (world, admin) = with_objects(&["a"]).await;
    admin
        .create_snapshot(request(json!({"name": "s"})))
        .await
        .unwrap();
    world.delete("a").await.unwrap();
    let mut outdated = plan(&admin, json!({"snapshot": "s"})).await.unwrap();
    outdated.bucket = "renamed".to_owned();
    assert_refused(
        admin.restore_bucket(request(json!(outdated))).await,
        "already back as bucket",
    );

    // The last digit of the incarnation's tag.
    let digit = outdated.until_position.pop();
    outdated
        .until_position
        .push(if digit == Some('0') { '1' } else { '0' });
    let cause = "metadata was restored";
    assert_refused(admin.restore_bucket(request(json!(outdated))).await, cause);
    assert_refused(admin.await_next_second(request(json!(outdated))).await, cause);
    assert_refused(restore(&admin, &outdated).await, cause);
    assert!(world.get("a").await.is_err());
    world.shutdown().await;
}

#[tokio::test]
async fn snapshot_is_purged_and_copied() {
    let (world, admin) = with_objects(&["a", "ab"]).await;
    assert_refused(
        admin.create_snapshot(request(json!({"name": "daily-1"}))).await,
        "reserved",
    );
    assert_refused(
        admin.set_snapshot_schedule(request(json!({"daily": 300}))).await,
        "at most",
    );
    admin
        .create_snapshot(request(json!({"name": "kept"})))
        .await
        .unwrap();
    world.put("a", &bytes(2, 10)).await.unwrap();
    assert_refused(admin.purge_key(request(json!({"key": "a"}))).await, "kept");
    let purged = admin.purge_key(request(json!({"key": "a", "from_snapshots": true})));
    assert_eq!(purged.await.unwrap().into_inner().versions, 2);

    let copy = |to: &str| request(json!({"name": "kept", "new_bucket": to}));
    assert_refused(admin.copy_snapshot(copy("bucket")).await, "not a copy");
    for expected in [[1, 0], [0, 1]] {
        let done = admin.copy_snapshot(copy("copy")).await.unwrap().into_inner();
        assert_eq!([done.restored, done.unchanged], expected);
    }
    world.shutdown().await;
}

#[tokio::test]
async fn purge_of_one_version_spares_the_others() {
    let (world, admin) = with_objects(&["a"]).await;
    set_window(&admin, 3_600_000).await;
    admin
        .create_snapshot(request(json!({"name": "kept"})))
        .await
        .unwrap();
    for seed in [2, 3] {
        world.put("a", &bytes(seed, 10)).await.unwrap();
    }
    let versions = || {
        KeyVersions::read(&world.metadata.local(), BucketId(1), &"a".parse().unwrap())
            .unwrap()
            .versions
    };
    let before = versions();
    let purge = |index: usize| request(json!({"key": "a", "version_id": before[index].to_string()}));
    assert_refused(admin.purge_key(purge(0)).await, "kept");
    assert_refused(admin.purge_key(purge(2)).await, "if it is live");
    admin.purge_key(purge(1)).await.unwrap();
    assert_eq!(versions(), [before[0], before[2]]);
    world.shutdown().await;
}

#[tokio::test]
async fn admin_key_cannot_get_around_protection() {
    let (world, admin) = with_objects(&[]).await;
    let key = roles::of_key("ann", AdminRole::Admin, None);
    let invite = || roles::authorize(&admin, &key, roles::AdminCall::InviteMachine);
    let is_offered = || {
        let permission = roles::AdminCall::InviteMachine.permission();
        permission.refusal(&key, &world.metadata.local()).is_none()
    };
    let window = json!({"window_ms": 3_600_000, "is_protected": true});
    admin.set_history_window(request(window)).await.unwrap();
    assert_refused(invite().await, "protected window");
    set_window(&admin, 3_600_000).await;
    invite().await.unwrap();
    assert!(is_offered());
    admin
        .create_snapshot(request(json!({"name": "s"})))
        .await
        .unwrap();
    assert_refused(invite().await, "snapshot");
    assert!(!is_offered());
    assert!(
        invite()
            .await
            .unwrap_err()
            .message()
            .ends_with("use `holdfast admin`")
    );

    let api = AdminServers::new(admin.clone()).http_api();
    let token = AdminCaller::new("ann with a key", AdminRole::Admin, CredentialKind::Token, None);
    for (caller, method, path, is_refused) in [
        (&key, "POST", "v1/Admin/ApplySettings", true),
        (&key, "DELETE", "backends/other", true),
        (&key, "POST", "v1/History/PlanRestore", false),
        (&token, "DELETE", "backends/other", false),
        (&token, "POST", "v1/Admin/ApplySettings", false),
    ] {
        let head = http::Request::builder()
            .method(method)
            .uri(format!("/admin/api/{path}"));
        let response = Box::pin(api.answer(caller.clone(), head.body("".into()).unwrap())).await;
        let text = String::from_utf8_lossy(response.body());
        assert_eq!(text.contains("protected window"), is_refused, "{path}: {text}");
    }
    world.shutdown().await;
}
