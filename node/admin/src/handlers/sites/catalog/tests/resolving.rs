//! Only a change of rights counts as a revocation.

use raft_types::commands::Batch;
use raft_types::document::PutDocument;

use super::*;

const RULE: &str = "<NotificationConfiguration><QueueConfiguration><Id>new</Id>\
    <Queue>arn:aws:sqs:::hook</Queue><Event>s3:ObjectCreated:*</Event>\
    </QueueConfiguration></NotificationConfiguration>";

async fn previewed(standby: &Node) -> Vec<String> {
    let channel = standby.channel().await;
    Box::pin(preview(&standby.service, &standby.pair(), &channel, true))
        .await
        .unwrap()
}

async fn set_buckets(node: &Node, buckets: &[&str]) {
    let buckets = buckets.iter().map(ToString::to_string).collect();
    node.edit("app", |user| user.buckets = buckets).await;
}

async fn buckets(node: &Node) -> Vec<String> {
    let Some(Entry::User(entry)) = node.entry("user/app").await else {
        panic!("no user");
    };
    entry.user.buckets
}

/// Sites that agree that `app` has the buckets `one` and `two`.
async fn agreed_sites() -> (Arc<Node>, Arc<Node>) {
    let (a, b) = Box::pin(sites("", "")).await;
    set_buckets(&a, &["one", "two"]).await;
    assert!(a.sync().await.is_empty());
    (a, b)
}

#[tokio::test]
async fn a_quota_holds_up_no_key_and_drops_no_grant() {
    let (a, b) = Box::pin(agreed_sites()).await;
    // As after an upgrade, the baseline is missing until the next exchange.
    let missing = Mirror {
        pair_revision: b.pair().revision,
        name: baseline::row_name("user/app"),
        record: None,
        command: None,
    };
    store::execute(&b.service, missing).await.unwrap();
    assert!(b.sync().await.is_empty());

    b.edit("app", |user| user.quota_bytes = 7).await;
    a.edit("app", |user| user.keys = vec![a.key("rotated")]).await;
    set_buckets(&a, &["two", "three"]).await;
    assert_eq!(a.sync().await, ["user/app"]);
    assert!(b.accepts("rotated") && !b.accepts("app-key"));
    assert_eq!(
        previewed(&b).await,
        ["user/app: this site loses its present quota"]
    );
    assert_eq!(buckets(&b).await, ["two"]);
    b.resolve(true).await.unwrap();
    assert!(a.sync().await.is_empty());
    assert_eq!(buckets(&b).await, ["two", "three"]);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_restored_primary_is_not_copied() {
    let (a, b) = Box::pin(agreed_sites()).await;
    b.edit("app", |user| user.quota_bytes = 7).await;
    set_buckets(&a, &["one"]).await;
    assert_eq!(a.sync().await, ["user/app"]);
    let undo = a.user_change("app", |user| user.buckets.push("two".to_owned()));
    a.roll_back("user/app", undo).await;
    assert_eq!(
        previewed(&b).await[1],
        "user/app: the other site loses bucket two"
    );
    b.resolve(true).await.unwrap();
    assert_eq!(buckets(&a).await, ["one"]);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn an_outdated_baseline_hides_no_revocation() {
    let (a, b) = Box::pin(agreed_sites()).await;
    let name = baseline::row_name("user/app");
    let mut outdated = pair::entry_row(&b.world.metadata.local(), name.clone()).unwrap();
    set_buckets(&a, &["one", "two", "three"]).await;
    assert!(a.sync().await.is_empty());
    outdated.revision += 100;
    let lost_write = Mirror {
        pair_revision: b.pair().revision,
        name,
        record: Some(outdated),
        command: None,
    };
    store::execute(&b.service, lost_write).await.unwrap();
    set_buckets(&b, &["one", "two"]).await;
    b.resolve(true).await.unwrap();
    assert_eq!(buckets(&a).await, ["one", "two"]);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn narrowing_keeps_notification_rules_and_common_rights() {
    let (a, b) = Box::pin(sites("", "")).await;
    let rule = PutDocument {
        bucket: a.photos(),
        kind: DocumentKind::Notification,
        text: RULE.to_owned(),
        seen: None,
    };
    a.done(Command::PutDocument(Box::new(rule))).await;
    // A standby admits the change only in a batch.
    let commands = vec![set_policy(
        b.photos(),
        &PUBLIC.replace("photos/*", "photos/open/*"),
    )];
    b.done(Command::Batch(Batch { commands })).await;
    b.resolve(true).await.unwrap();
    assert!(a.sync().await.is_empty());
    let Some(Entry::Bucket(bucket)) = a.entry("bucket/photos").await else {
        panic!("no bucket");
    };
    assert_eq!(bucket.text(DocumentKind::Notification), RULE);
    let policy = bucket.text(DocumentKind::Policy);
    assert!(
        policy.contains("photos/open/*") && !policy.contains("photos/*"),
        "{policy}"
    );
    shut_down([a, b]).await;
}
