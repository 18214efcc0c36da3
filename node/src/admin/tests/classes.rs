//! The `Classes` service, and drains that a class forbids.

use api::admin::proto::classes_server::Classes;
use api::admin::proto::{ClassChange, ClassList, ListClassesRequest, PreviewTransitionsRequest};
use api::documents::DAY_MILLIS;
use api::port::admin::{Admin, BackendAction, ChangeBackend};

use super::users::request;
use super::{admin_service, file};
use crate::admin::Administrator;
use crate::replicas::StoragePolicy;
use crate::testing::{Options, World, bytes};

const BACKENDS: &str = "
replication: {factor: 1}
backends:
  - {name: memory-1, type: memory, price: {storage_gb: 1}}
  - {name: memory-2, type: memory}
  - {name: memory-3, type: memory}
";
const SIZE: u64 = 1 << 20;

/// Three backends, and one object on the first.
async fn cluster() -> (World, Administrator) {
    let world = Box::pin(World::with(Options {
        backends: 3,
        ..Options::default()
    }))
    .await;
    world.put("a", &bytes(1, SIZE as usize)).await.unwrap();
    let service = admin_service(&world);
    Box::pin(service.agreement.reach(&file(BACKENDS))).await.unwrap();
    let admin = Administrator::default();
    admin.open(service);
    (world, admin)
}

fn coded(name: &str, erasure: &str) -> ClassChange {
    let mut change = ClassChange::default();
    change.name = name.to_owned();
    change.erasure = Some(erasure.to_owned());
    change.erasure_min_size = Some(4096);
    change
}

async fn list(admin: &Administrator) -> ClassList {
    let response = admin.list_classes(request(ListClassesRequest::default())).await;
    response.unwrap().into_inner()
}

#[tokio::test]
async fn dry_run_shows_the_effect_and_changes_nothing() {
    let (world, admin) = cluster().await;
    let preview = admin.preview_class(request(coded("STANDARD", "2+1"))).await;
    let preview = preview.unwrap().into_inner();
    assert_eq!(
        (preview.survivable_before, preview.survivable_after),
        (Some(0), Some(1))
    );
    for backend in &preview.backends {
        assert!(
            (SIZE / 2..SIZE * 6 / 10).contains(&backend.bytes_after),
            "{backend:?}"
        );
    }
    let priced = &preview.backends[0];
    assert!(priced.monthly_cost_after < priced.monthly_cost_before);
    assert!(priced.egress_bytes >= SIZE);
    assert!(list(&admin).await.classes.is_empty());
    world.finish().await;
}

#[tokio::test]
async fn class_is_set_listed_and_removed() {
    let (world, admin) = cluster().await;
    let mut change = coded("GLACIER", "2+1");
    let preview = admin.change_class(request(change.clone())).await.unwrap();
    assert_eq!(preview.get_ref().moved_blobs, 0);
    let listed = list(&admin).await;
    assert_eq!(listed.logical_bytes, SIZE);
    assert_eq!(listed.classes[0].usage.unwrap().stored_bytes, listed.stored_bytes);
    assert_eq!(listed.classes[1].erasure.as_deref(), Some("2+1"));
    change.remove = true;
    admin.change_class(request(change.clone())).await.unwrap();
    assert!(list(&admin).await.classes.is_empty());
    assert!(admin.change_class(request(change)).await.is_err());
    world.finish().await;
}

#[tokio::test]
async fn invalid_class_is_refused() {
    let (world, admin) = cluster().await;
    for (name, erasure) in [("COLD", "2+1"), ("STANDARD", "3+2"), ("STANDARD", "two")] {
        let result = admin.change_class(request(coded(name, erasure))).await;
        assert!(result.is_err(), "{name} {erasure}");
    }
    world.finish().await;
}

#[tokio::test]
async fn rule_preview_counts_due_objects() {
    let (world, admin) = cluster().await;
    let buckets = raft_machine::queries::buckets_after(&world.metadata.local(), None, 1).unwrap();
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/><Transition><Days>30</Days>\
                 <StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>";
    let mut query = PreviewTransitionsRequest::default();
    query.bucket = buckets[0].1.name.to_string();
    query.lifecycle = Some(rules.to_owned());
    let undefined = admin.preview_transitions(request(query.clone())).await;
    assert!(undefined.unwrap_err().message().contains("GLACIER"));
    admin
        .change_class(request(coded("GLACIER", "2+1")))
        .await
        .unwrap();
    for (days, moves) in [(1, false), (32, true)] {
        query.ahead_ms = days * DAY_MILLIS;
        let preview = admin.preview_transitions(request(query.clone())).await.unwrap();
        assert_eq!(preview.get_ref().moved_blobs > 0, moves, "{days}");
    }
    world.finish().await;
}

#[tokio::test]
async fn drain_must_leave_enough_backends_for_the_coding() {
    let (world, _) = cluster().await;
    let mut policy = StoragePolicy::clone(&world.attached.policy());
    policy.classes = file(&format!(
        "{BACKENDS}storage_classes: [{{name: GLACIER, erasure: '2+1'}}]"
    ))
    .classes;
    world.attached.set_policy(policy);
    let drain = ChangeBackend {
        backend: "memory-3".to_owned(),
        action: BackendAction::Drain,
    };
    let result = admin_service(&world)
        .change_backend(&Admin::Local { user: None }, drain)
        .await;
    assert!(result.unwrap_err().to_string().contains("storage class GLACIER"));
    world.finish().await;
}
