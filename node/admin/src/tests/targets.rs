//! The `Targets` service.

use api_admin::proto::targets_server::Targets;
use api_admin::proto::tenants_server::Tenants;
use api_admin::proto::{AddTargetRequest, SkipEventRequest, TargetName};
use api_s3::documents::replication::ReplicationRules;
use api_s3::port::Versioning;
use node_cluster::warnings::collect;
use node_common::targets::TargetKind;
use node_storage::testing::World;
use raft_machine::queries;
use raft_types::document::PutDocument;
use raft_types::records::DocumentKind;
use raft_types::{Command, Outcome};
use serde_json::json;
use tonic::Code;

use super::cluster;
use super::users::request;
use crate::Administrator;

async fn cluster_with(kind: DocumentKind, text: String) -> (World, Administrator) {
    let (world, admin) = Box::pin(cluster()).await;
    world.set_versioning(Versioning::Enabled).await;
    let bucket = queries::buckets_after(&world.metadata.local(), None, 1).unwrap()[0].0;
    let command = Command::PutDocument(Box::new(PutDocument {
        bucket,
        kind,
        text,
        seen: None,
    }));
    assert_eq!(world.metadata.execute(command).await.unwrap(), Outcome::Done);
    (world, admin)
}

#[tokio::test]
async fn narrowing_names_the_stopped_notifications() {
    let rules = "<NotificationConfiguration><QueueConfiguration><Queue>arn:aws:sqs:us-east-1:000000000000:hook</Queue>\
                 <Event>s3:ObjectCreated:*</Event></QueueConfiguration></NotificationConfiguration>";
    let (world, admin) = Box::pin(cluster_with(DocumentKind::Notification, rules.to_owned())).await;
    let mut hook: AddTargetRequest = serde_json::from_value(json!({
        "name": "hook", "type": "webhook", "endpoint": "https://hook.invalid/canary", "secret": "${canary}",
        "grants": [{"bucket": "*"}],
    }))
    .unwrap();
    let list = admin
        .add_target(request(hook.clone()))
        .await
        .unwrap()
        .into_inner();
    assert!(rules.contains(&list.targets[0].arn));
    assert!(!format!("{list:?} {hook:?}").contains("canary"));
    let stored = admin.service().unwrap().current_settings().unwrap();
    let TargetKind::Webhook(webhook, _) = &stored.targets[0].kind else {
        panic!("{stored:?}");
    };
    assert_eq!(webhook.secret.as_ref().unwrap().as_str(), "${canary}");

    hook.grants[0].bucket = Some("other".to_owned());
    let taken = admin.add_target(request(hook.clone())).await.unwrap_err();
    assert_eq!(taken.code(), Code::FailedPrecondition);
    hook.replace = true;
    let (replaced, warnings) = collect(admin.add_target(request(hook))).await;
    assert_eq!(replaced.unwrap().into_inner().targets.len(), 1);
    assert!(
        warnings[0].starts_with("notifications to target hook stop"),
        "{warnings:?}"
    );
    assert!(warnings[0].ends_with("Buckets: bucket"), "{warnings:?}");
    world.finish().await;
}

#[tokio::test]
async fn removal_names_the_stopped_replication() {
    let rules = ReplicationRules::whole_bucket("site", "copy").to_xml();
    let (world, admin) = Box::pin(cluster_with(DocumentKind::Replication, rules)).await;
    let site: AddTargetRequest = serde_json::from_value(json!({
        "name": "site", "type": "s3", "endpoint": "https://site.invalid", "access_key_id": "id", "secret": "secret",
        "grants": [{"bucket": "bucket", "destination": "copy"}],
    }))
    .unwrap();
    admin.add_target(request(site)).await.unwrap();
    let name = TargetName {
        name: "site".to_owned(),
    };
    let (removed, warnings) = collect(admin.remove_target(request(name.clone()))).await;
    assert!(removed.unwrap().into_inner().targets.is_empty());
    assert!(
        warnings[0].starts_with("replication to target site stops"),
        "{warnings:?}"
    );
    let missing = admin.remove_target(request(name)).await.unwrap_err();
    assert_eq!(missing.code(), Code::NotFound);
    world.finish().await;
}

#[tokio::test]
async fn new_owner_inherits_no_rules() {
    for kind in [DocumentKind::Notification, DocumentKind::Replication] {
        let (world, admin) = Box::pin(cluster_with(kind, "rules".to_owned())).await;
        let change = serde_json::from_value(json!({"bucket": "bucket", "owner": "operator"})).unwrap();
        let (result, warnings) = collect(admin.set_bucket_owner(request(change))).await;
        result.unwrap();
        assert!(warnings[0].contains("rules were removed"), "{warnings:?}");
        assert!(
            queries::documents_of_kind(&world.metadata.local(), kind)
                .unwrap()
                .is_empty()
        );
        world.finish().await;
    }
}

#[tokio::test]
async fn only_the_next_event_can_be_skipped() {
    let (world, admin) = Box::pin(cluster_with(DocumentKind::Notification, "rules".to_owned())).await;
    for key in ["bad", "good"] {
        world.put(key, &node_storage::testing::bytes(1, 1)).await.unwrap();
    }
    let hook = json!({"name": "hook", "type": "webhook", "endpoint": "https://hook.invalid", "token": "t"});
    admin
        .add_target(request(serde_json::from_value(hook).unwrap()))
        .await
        .unwrap();
    for (target, number, expected) in [
        ("other", 0, None),
        ("hook", 1, None),
        ("hook", 0, Some("bad")),
        ("hook", 0, None),
    ] {
        let event = json!({"target": target, "bucket": "bucket"});
        let mut event: SkipEventRequest = serde_json::from_value(event).unwrap();
        event.number = number;
        let skipped = admin.skip_event(request(event)).await.ok();
        assert_eq!(skipped.map(|event| event.into_inner().key).as_deref(), expected);
    }
    world.finish().await;
}
