//! Sites at different feature levels.

use raft_types::document::PutDocument;
use raft_types::teams::NamedText;

use super::*;
use crate::base::error::Error;

const UNKNOWN_ACTION: &str =
    r#"{"Statement": {"Effect": "Allow", "Action": "s3:HeadBucket", "Resource": "*"}}"#;
const MINIO_RULE: &str = "<NotificationConfiguration><QueueConfiguration><Id>new</Id>\
    <Queue>arn:minio:sqs::hook:webhook</Queue><Event>s3:ObjectCreated:*</Event>\
    <SendsMinioName>true</SendsMinioName></QueueConfiguration></NotificationConfiguration>";

async fn allow_unknown_action(node: &Node, kind: EntityKind, name: &str) -> Result<(), Error> {
    let entity = EntityRecord {
        documents: vec![NamedText {
            name: "v1".to_owned(),
            text: UNKNOWN_ACTION.to_owned(),
            created: MillisUtc(0),
        }],
        ..EntityRecord::default()
    };
    let key = kind.key(name);
    let edit = node.service.edit_entity(&key, |_| Ok(Some(entity.clone())));
    Box::pin(edit).await.map(drop)
}

#[tokio::test]
async fn new_syntax_waits_for_the_standbys_upgrade() {
    let (a, b) = Box::pin(sites("", "")).await;
    assert!(a.sync().await.is_empty());
    // The standby has confirmed level 9, and is then restored to an earlier release.
    b.is_earlier_release.store(true, Ordering::Relaxed);
    for kind in [EntityKind::Policy, EntityKind::Group, EntityKind::User] {
        allow_unknown_action(&a, kind, "app").await.unwrap();
    }
    a.done(set_policy(a.photos(), &PUBLIC.replace("GetObject", "HeadBucket")))
        .await;
    a.add_admin("bob", "bob-key").await;
    let mut waiting = a.sync().await;
    waiting.sort();
    assert_eq!(waiting, ["bucket/photos", "group/app", "policy/app", "user/app"]);
    for name in &waiting {
        assert_ne!(a.entry(name).await, b.entry(name).await, "{name}");
    }
    assert!(b.accepts("bob-key"));

    // A deleted key does not wait for its user's entry.
    a.edit("app", |user| user.keys.clear()).await;
    assert_eq!(a.sync().await.len(), waiting.len());
    assert!(!b.accepts("app-key"));

    b.is_earlier_release.store(false, Ordering::Relaxed);
    *a.service.last_catalog_sync.lock() = None;
    assert!(a.sync().await.is_empty());
    for name in &waiting {
        assert_eq!(a.entry(name).await, b.entry(name).await, "{name}");
    }
    shut_down([a, b]).await;
}

#[tokio::test]
async fn level_8_refuses_new_syntax_from_admins_and_sites() {
    let a = Box::pin(Node::new(1, "")).await;
    let world = Box::pin(World::at_level(8)).await;
    let b = Box::pin(Node::on(world, 2, "")).await;
    let refusal = allow_unknown_action(&b, EntityKind::Group, "team")
        .await
        .unwrap_err();
    assert!(refusal.to_string().contains("feature level 9"), "{refusal}");

    allow_unknown_action(&a, EntityKind::Group, "team").await.unwrap();
    a.join(&b, PairState::Primary).await;
    b.join(&a, PairState::Standby).await;
    let rule = PutDocument {
        bucket: a.add_photos().await,
        kind: DocumentKind::Notification,
        text: MINIO_RULE.to_owned(),
        seen: None,
    };
    a.done(Command::PutDocument(Box::new(rule))).await;
    let channel = a.channel().await;
    let problems = Box::pin(sync(&a.service, &a.pair(), &channel)).await.unwrap();
    for name in ["group/team", "bucket/photos"] {
        let problem = problems.iter().find(|line| line.starts_with(name)).unwrap();
        assert!(problem.contains("both sites need feature level 9"), "{problem}");
        let put = Put {
            name: name.to_owned(),
            entry: a.entry(name).await,
            ..Put::default()
        };
        let sent = call::<Verdict>(&channel, CatalogRequest::Put(put));
        let refusal = Box::pin(sent).await.unwrap_err();
        assert!(refusal.to_string().contains("level 9"), "{refusal}");
        assert_eq!(b.entry(name).await, None);
    }
    shut_down([a, b]).await;
}

#[tokio::test]
async fn primary_refuses_new_syntax_until_the_standby_confirms() {
    let a = Box::pin(Node::new(1, "")).await;
    let b = Box::pin(Node::new(2, "")).await;
    b.is_earlier_release.store(true, Ordering::Relaxed);
    a.join(&b, PairState::Primary).await;
    b.join(&a, PairState::Standby).await;
    a.sync().await;
    let refusal = allow_unknown_action(&a, EntityKind::Group, "team")
        .await
        .unwrap_err();
    assert!(refusal.to_string().contains("paired site"), "{refusal}");

    b.is_earlier_release.store(false, Ordering::Relaxed);
    a.sync().await;
    allow_unknown_action(&a, EntityKind::Group, "team").await.unwrap();
    a.sync().await;
    assert!(b.entry("group/team").await.is_some());
    shut_down([a, b]).await;
}
