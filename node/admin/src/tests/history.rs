//! The `History` service.

use api_admin::proto::history_server::History;
use api_admin::proto::{ChangesPage, RestorePlan, RestoreProgress};
use api_admin::{AdminCaller, AdminRole, CredentialKind};
use api_s3::documents::replication::ReplicationRules;
use api_s3::documents::{acl_document, canned_acl};
use api_s3::port::Versioning;
use node_backend::Operation;
use node_backend::fault::{Fault, KeyFilter, Rule, When};
use node_storage::objects::history::KeyVersions;
use node_storage::testing::{Options, TestBody, World, bytes};
use raft_types::commands::{BucketTarget, ConfigureBucket};
use raft_types::document::PutDocument;
use raft_types::named_key::KeyName;
use raft_types::records::{BucketDocument, BucketDocumentKind, DocumentKind};
use raft_types::replication::ReplicationChange;
use raft_types::{BucketId, Command, Outcome};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tonic::{Request, Response, Status};

use super::admin_service;
use crate::Administrator;
use crate::base::roles;
use crate::dispatch::servers::AdminServers;

/// A request about the world's bucket.
fn request<T: DeserializeOwned>(mut fields: Value) -> Request<T> {
    fields
        .as_object_mut()
        .unwrap()
        .entry("bucket")
        .or_insert(json!("bucket"));
    let mut request = Request::new(serde_json::from_value(fields).unwrap());
    request.extensions_mut().insert(AdminCaller::local(None));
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

pub(super) async fn set_window(admin: &Administrator, millis: u64) {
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
async fn snapshot_copy_uses_extra_slots() {
    let (world, admin) = with_objects(&[]).await;
    for key in 0..40 {
        world.put(&key.to_string(), &bytes(1, 10)).await.unwrap();
    }
    admin
        .create_snapshot(request(json!({"name": "kept"})))
        .await
        .unwrap();
    let copy = |to: &str| request(json!({"name": "kept", "new_bucket": to}));
    // This opens the congestion window.
    admin.copy_snapshot(copy("first")).await.unwrap();

    let script = &world.backends[0].script;
    let stall = script.add(Rule {
        operation: Some(Operation::Put),
        // Only blobs, because all copies wait for the keyring with the new bucket's key.
        key: KeyFilter::Contains(format!("/{}-", world.identity.cluster)),
        when: When::Always,
        fault: Fault::Stall,
    });
    let release = async {
        let overlap = tokio::time::timeout(std::time::Duration::from_secs(30), script.until_fired(stall, 9));
        overlap.await.expect("more copies than regular slots");
        script.end(stall);
        script.release().await;
    };
    let (done, ()) = tokio::join!(admin.copy_snapshot(copy("second")), release);
    assert_eq!(done.unwrap().into_inner().restored, 40);
    world.shutdown().await;
}

#[tokio::test]
async fn purged_content_is_not_served_from_the_cache() {
    let (world, admin) = with_objects(&["a"]).await;
    set_window(&admin, 3_600_000).await;
    world.cache_chunks();
    for _ in 0..2 {
        assert_eq!(world.get("a").await.unwrap(), bytes(1, 10));
    }
    assert_eq!(world.client_downloads().0, 1);

    let lookups = world.chunks.lookups();
    admin.purge_key(request(json!({"key": "a"}))).await.unwrap();
    let read = world.get("a").await;
    assert!(
        matches!(read, Err(api_s3::port::Error::NoSuchKey { .. })),
        "{read:?}"
    );
    assert_eq!(world.chunks.lookups(), lookups);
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
        let now = world.metadata.agreed_time();
        KeyVersions::read(&world.metadata.local(), BucketId(1), &"a".parse().unwrap(), now)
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

/// Takes the snapshot `s`, deletes the key `a`, and plans its return.
async fn plan_after_deletion(world: &World, admin: &Administrator) -> RestorePlan {
    admin
        .create_snapshot(request(json!({"name": "s"})))
        .await
        .unwrap();
    world.delete("a").await.unwrap();
    plan(admin, json!({"snapshot": "s"})).await.unwrap()
}

#[tokio::test]
async fn previews_check_quotas_across_pages() {
    let (world, admin) = with_objects(&["a"]).await;
    world.set_versioning(Versioning::Enabled).await;
    let planned = plan_after_deletion(&world, &admin).await;
    let set_quota = |name: &str, quota: u64| {
        world.change_policy(|policy| {
            policy.buckets.entry(name.parse().unwrap()).or_default().quota = Some(quota);
        });
    };
    let preview = |earlier: i64| {
        let fields = json!({"plan": planned, "dry_run": true, "growth": {"net_bytes": earlier}});
        admin.restore_objects(request(fields))
    };
    set_quota("bucket", 19);
    assert_refused(preview(0).await, "would reach 20 B");
    assert_refused(restore(&admin, &planned).await, "would reach 20 B");
    set_quota("bucket", 20);
    assert_refused(preview(1).await, "would reach 21 B");
    assert_refused(preview(1_048_576).await, "a quota of 1048596 bytes");
    preview(0).await.unwrap();
    restore(&admin, &planned).await.unwrap();

    set_quota("copy", 9);
    let copy = request(json!({"name": "s", "new_bucket": "copy"}));
    assert_refused(admin.preview_snapshot_copy(copy).await, "would reach 10 B");
    world.shutdown().await;
}

#[tokio::test]
async fn plan_names_the_rules_that_send_objects_away() {
    let (world, admin) = with_objects(&["a"]).await;
    world.set_versioning(Versioning::Enabled).await;
    let planned = plan_after_deletion(&world, &admin).await;
    let events = "<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:::hook</Queue>\
                  <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>";
    let enabled = ReplicationRules::whole_bucket("peer", "bucket").to_xml();
    let disabled = enabled.replace("Enabled", "Disabled");
    for (kind, text, words, warns) in [
        (DocumentKind::Notification, events.to_owned(), "target hook", true),
        (DocumentKind::Replication, enabled, "replication rules", true),
        (DocumentKind::Replication, disabled, "replication rules", false),
    ] {
        let command = Command::PutDocument(Box::new(PutDocument {
            bucket: BucketId(planned.bucket_id),
            kind,
            text,
            seen: None,
        }));
        assert_eq!(world.metadata.execute(command).await.unwrap(), Outcome::Done);
        let warnings = plan(&admin, json!({"snapshot": "s"})).await.unwrap().warnings;
        assert_eq!(warnings.concat().contains(words), warns, "{warnings:?}");
    }
    world.shutdown().await;
}

#[tokio::test]
async fn preview_refuses_a_standby() {
    let (world, admin) = with_objects(&["a"]).await;
    world.set_versioning(Versioning::Enabled).await;
    let planned = plan_after_deletion(&world, &admin).await;
    let demote = ReplicationChange::Demote("peer".parse().unwrap());
    let command = Command::replication(BucketId(planned.bucket_id), demote);
    world.metadata.execute(command).await.unwrap();
    let preview = request(json!({"plan": planned, "dry_run": true}));
    assert_refused(admin.restore_objects(preview).await, "read-only standby");
    assert_refused(restore(&admin, &planned).await, "read-only standby");
    world.shutdown().await;
}

#[tokio::test]
async fn unusable_named_key_is_named() {
    let world = World::with(Options {
        encrypted: true,
        ..Options::default()
    })
    .await;
    let admin = Administrator::default();
    admin.open(admin_service(&world));
    let name = KeyName::new("acme").unwrap();
    world.keys.create_named(&name, None).await.unwrap();
    world.put_under(&name, "a", &bytes(1, 10)).await;
    let planned = plan_after_deletion(&world, &admin).await;

    let copy = request(json!({"name": "s", "new_bucket": "copy"}));
    let copy = admin.preview_snapshot_copy(copy).await.unwrap().into_inner();
    assert!(copy.warnings.concat().contains("grant acme --bucket copy"));

    world.keys.enable_named(&name, false).await.unwrap();
    let preview = request(json!({"plan": planned, "dry_run": true}));
    let preview = admin.restore_objects(preview).await.unwrap().into_inner();
    assert!(preview.warnings.concat().contains("acme is disabled"));

    let week = std::time::Duration::from_secs(7 * 86_400);
    world.keys.schedule_destruction(&name, week).await.unwrap();
    let done = restore(&admin, &planned).await.unwrap();
    assert!(done.warnings.concat().contains("acme awaits destruction"));
    assert_eq!(done.key_unusable, 1);
    world.shutdown().await;
}

#[tokio::test]
async fn restore_refuses_a_bucket_opened_since_the_plan() {
    let (world, admin) = with_objects(&["a"]).await;
    let planned = plan_after_deletion(&world, &admin).await;
    let acl = BucketDocument {
        kind: BucketDocumentKind::Acl,
        text: acl_document("owner", &canned_acl("public-read").unwrap()),
    };
    let command = Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(BucketId(1)),
        documents: vec![acl],
        lock: None,
    }));
    world.metadata.execute(command).await.unwrap();
    assert_refused(restore(&admin, &planned).await, "has become public");
    let informed = plan(&admin, json!({"snapshot": "s"})).await.unwrap();
    assert!(informed.warnings.concat().contains("public through its ACL"));
    assert_eq!(restore(&admin, &informed).await.unwrap().restored, 1);
    world.shutdown().await;
}

#[tokio::test]
async fn history_counts_the_uploads_of_a_deleted_bucket() {
    let (world, admin) = with_objects(&["a"]).await;
    set_window(&admin, 3_600_000).await;
    let upload = world.create_upload("b", None).await;
    world
        .part("b", &upload, 1, TestBody::of(&bytes(2, 500)))
        .await
        .unwrap();
    world.delete("a").await.unwrap();
    let live = admin.list_history(request(json!({}))).await.unwrap().into_inner();
    assert_eq!(live.buckets[0].bytes, 10);

    world.delete_bucket().await.unwrap();
    let deleted = admin.list_history(request(json!({}))).await.unwrap().into_inner();
    assert_eq!(deleted.buckets[0].bytes, 510);
    assert_eq!(deleted.buckets[0].upload_bytes, 500);
    world.shutdown().await;
}

#[tokio::test]
async fn bound_quota_spares_a_successor_and_returns_with_its_bucket() {
    let (world, admin) = with_objects(&["a"]).await;
    set_window(&admin, 3_600_000).await;
    let listed = admin.list_history(request(json!({}))).await.unwrap().into_inner();
    let id = listed.buckets[0].bucket_id;
    world.change_policy(|policy| {
        let own = policy.buckets.entry("bucket".parse().unwrap()).or_default();
        own.quota = Some(50);
        own.quota_bucket = Some(BucketId(id));
    });
    let large = bytes(1, 100);
    assert!(world.put("large", &large).await.is_err());
    let second = admin.await_next_second(request(json!({"bucket_id": id})));
    let at = second.await.unwrap().into_inner().time_ms;
    world.delete("a").await.unwrap();
    world.delete_bucket().await.unwrap();

    world.create_bucket().await;
    world.put("large", &large).await.unwrap();
    world.delete("large").await.unwrap();
    world.delete_bucket().await.unwrap();

    let planned = plan(&admin, json!({"at_ms": at})).await.unwrap();
    admin.restore_bucket(request(json!(planned))).await.unwrap();
    world.put("small", &bytes(1, 10)).await.unwrap();
    assert!(world.put("large", &large).await.is_err());
    world.shutdown().await;
}

async fn changes(admin: &Administrator, fields: Value) -> ChangesPage {
    admin.list_changes(request(fields)).await.unwrap().into_inner()
}

async fn next_second(admin: &Administrator, bucket_id: u64) {
    let plan = request(json!({"bucket_id": bucket_id}));
    admin.await_next_second(plan).await.unwrap();
}

async fn starting_second(admin: &Administrator, bucket_id: u64) -> u64 {
    let plan = request(json!({"bucket_id": bucket_id, "is_starting": true}));
    admin.await_next_second(plan).await.unwrap().into_inner().time_ms
}

#[tokio::test]
async fn restore_waits_only_for_a_second_with_changes() {
    let (world, admin) = with_objects(&["a"]).await;
    set_window(&admin, 3_600_000).await;
    let id = changes(&admin, json!({})).await.bucket_id;
    world.put("earlier", &bytes(1, 10)).await.unwrap();
    let waited = starting_second(&admin, id).await;

    // A call that waits never returns the previous call's second. A slow machine can cross into the next one anyway.
    let mut seconds = vec![waited];
    for _ in 0..4 {
        seconds.push(starting_second(&admin, id).await);
    }
    assert!(seconds.windows(2).any(|pair| pair[0] == pair[1]), "{seconds:?}");

    world.put("later", &bytes(1, 10)).await.unwrap();
    for at in [waited, seconds[4]] {
        let undo = plan(&admin, json!({"at_ms": at, "remove_new": true}))
            .await
            .unwrap();
        let preview = request(json!({"plan": undo, "dry_run": true}));
        let changes = admin.restore_objects(preview).await.unwrap().into_inner();
        assert_eq!((changes.removed, changes.unchanged), (1, 2));
    }
    world.shutdown().await;
}

#[tokio::test]
async fn listed_times_undo_a_deletion_and_its_restore() {
    let (world, admin) = with_objects(&["f/a", "f/b", "f/c"]).await;
    set_window(&admin, 3_600_000).await;
    let id = changes(&admin, json!({})).await.bucket_id;
    next_second(&admin, id).await;
    world.delete("f/a").await.unwrap();
    world.delete("f/b").await.unwrap();
    world.put("f/c", &bytes(2, 10)).await.unwrap();
    // A slow machine can split them into several groups.
    let removals = changes(&admin, json!({})).await.removals;
    assert_eq!(removals.iter().map(|group| group.deleted).sum::<u64>(), 2);
    assert_eq!(removals.iter().map(|group| group.overwritten).sum::<u64>(), 1);
    let first = removals.last().unwrap();
    assert_eq!(first.first_key, "f/a");
    let older = changes(&admin, json!({"before_ms": first.at_ms})).await;
    assert!(older.removals.is_empty());

    let fields = json!({"at_ms": first.at_ms, "prefix": "f/", "overwrites": true});
    let planned = plan(&admin, fields).await.unwrap();
    next_second(&admin, id).await;
    restore(&admin, &planned).await.unwrap();
    assert_eq!(world.get("f/a").await.unwrap(), bytes(1, 10));
    assert_eq!(world.get("f/c").await.unwrap(), bytes(1, 10));
    next_second(&admin, id).await;
    world.put("f/later", &bytes(3, 10)).await.unwrap();

    let restores = changes(&admin, json!({})).await.restores;
    assert_eq!(restores.len(), 1);
    let past = &restores[0];
    assert_eq!((past.objects, past.path.as_deref()), (3, Some("f/")));
    let undo = json!({
        "at_ms": past.at_ms,
        "until_ms": past.until_ms,
        "prefix": past.path,
        "overwrites": past.overwrites,
        "remove_new": past.remove_new,
    });
    restore(&admin, &plan(&admin, undo).await.unwrap()).await.unwrap();
    assert!(world.get("f/a").await.is_err());
    assert_eq!(world.get("f/c").await.unwrap(), bytes(2, 10));
    assert_eq!(world.get("f/later").await.unwrap(), bytes(3, 10));
    world.shutdown().await;
}

#[tokio::test]
async fn changes_say_when_a_deleted_bucket_was_emptied() {
    let (world, admin) = with_objects(&["a"]).await;
    set_window(&admin, 3_600_000).await;
    let id = changes(&admin, json!({})).await.bucket_id;
    next_second(&admin, id).await;
    world.delete("a").await.unwrap();
    world.delete_bucket().await.unwrap();
    world.create_bucket().await;
    assert!(changes(&admin, json!({})).await.removals.is_empty());
    let unknown = request(json!({"bucket_id": id + 99}));
    assert_refused(admin.list_changes(unknown).await, "has this id");

    let listed = changes(&admin, json!({"bucket_id": id})).await;
    assert!(listed.deleted_ms.is_some());
    let fields = json!({"at_ms": listed.removals[0].at_ms, "new_name": "old"});
    let planned = plan(&admin, fields).await.unwrap();
    admin.restore_bucket(request(json!(planned))).await.unwrap();
    assert_eq!(restore(&admin, &planned).await.unwrap().restored, 1);
    world.shutdown().await;
}

#[tokio::test]
async fn purge_erases_the_recorded_restore_of_its_key() {
    let (world, admin) = with_objects(&["secret", "other"]).await;
    set_window(&admin, 3_600_000).await;
    let id = changes(&admin, json!({})).await.bucket_id;
    next_second(&admin, id).await;
    for key in ["secret", "other"] {
        world.delete(key).await.unwrap();
    }
    let at = changes(&admin, json!({})).await.removals.last().unwrap().at_ms;
    for key in ["secret", "other"] {
        let planned = plan(&admin, json!({"at_ms": at, "prefix": key})).await.unwrap();
        restore(&admin, &planned).await.unwrap();
    }
    assert_eq!(changes(&admin, json!({})).await.restores.len(), 2);

    admin.purge_key(request(json!({"key": "secret"}))).await.unwrap();
    let restores = changes(&admin, json!({})).await.restores;
    let paths = Vec::from_iter(restores.iter().map(|past| past.path.as_deref()));
    assert_eq!(paths, [Some("other")]);
    world.shutdown().await;
}
