//! Buckets that the primary has deleted, and that the standby cannot.

use raft_machine::history;
use raft_types::commands::{ChangeObject, ObjectChange, SetVersioning};
use raft_types::history::{CreateSnapshot, HistoryChange};
use raft_types::records::{BucketLock, Versioning};

use super::*;

/// The standby has an unsent write, under a legal hold if `is_locked`, in a bucket that the primary has deleted.
async fn with_unsent_write(is_locked: bool) -> (Arc<Node>, Arc<Node>) {
    let (a, b) = Box::pin(sites("", "")).await;
    let bucket = a.share_data_bucket().await;
    if is_locked {
        let versioning = Versioning::Enabled;
        a.done(Command::SetVersioning(SetVersioning { bucket, versioning }))
            .await;
        let lock = ConfigureBucket {
            bucket: BucketTarget::Existing(bucket),
            documents: Vec::new(),
            lock: Some(BucketLock::default()),
        };
        a.done(Command::ConfigureBucket(Box::new(lock))).await;
        assert!(a.sync().await.is_empty());
    }
    b.join(&a, PairState::Primary).await;
    b.write_object("unsent").await;
    if is_locked {
        let bucket = b.data_bucket().unwrap();
        let (version, row) = replication::pending(&b.world.metadata.local(), bucket, None, 1)
            .unwrap()
            .remove(0);
        let hold = ChangeObject {
            bucket,
            key: row.key,
            version,
            change: ObjectChange::LegalHold(true),
            bypasses_governance: false,
        };
        b.done(Command::ChangeObject(Box::new(hold))).await;
    }
    b.join(&a, PairState::Standby).await;
    a.done(Command::DeleteBucket(DeleteBucket { bucket })).await;
    assert_eq!(a.sync().await, ["bucket/bucket"]);
    (a, b)
}

async fn resolve_deleted(node: &Node, keeps: bool) -> String {
    let channel = node.channel().await;
    let resolved = Box::pin(deleted::resolve(&node.service, &node.pair(), &channel, keeps)).await;
    resolved.unwrap().problems.concat()
}

#[tokio::test]
async fn discarding_lets_the_deletion_follow() {
    let (a, b) = Box::pin(with_unsent_write(false)).await;
    let bucket = b.data_bucket().unwrap();
    assert_eq!(resolve_deleted(&b, false).await, "");
    assert!(a.sync().await.is_empty());
    assert_eq!(b.data_bucket(), None);
    assert_eq!(
        history::record(&b.world.metadata.local(), bucket)
            .unwrap()
            .versions,
        1
    );
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_lock_is_named_and_a_kept_bucket_returns_after_a_switch() {
    let (a, b) = Box::pin(with_unsent_write(true)).await;
    let refusal = resolve_deleted(&b, false).await;
    assert!(refusal.contains(r#""unsent" by a legal hold"#), "{refusal}");
    assert!(refusal.contains("`site unpair`"), "{refusal}");
    assert_eq!(resolve_deleted(&b, true).await, "");
    assert!(a.sync().await.is_empty());
    Box::pin(b.world.get("unsent")).await.unwrap();

    a.join(&b, PairState::Standby).await;
    b.join(&a, PairState::Primary).await;
    Box::pin(removals::cover(&b.service, &b.pair())).await.unwrap();
    assert!(b.sync().await.is_empty());
    assert!(a.data_bucket().is_some());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn absence_proves_no_deletion() {
    let (a, b) = Box::pin(with_unsent_write(false)).await;
    let forgotten = Mirror {
        pair_revision: a.pair().revision,
        name: "bucket/bucket".to_owned(),
        record: None,
        command: None,
    };
    a.done(Command::Mirror(Box::new(forgotten))).await;
    resolve_deleted(&b, false).await;
    Box::pin(b.world.get("unsent")).await.unwrap();
    shut_down([a, b]).await;
}

#[tokio::test]
async fn only_the_same_owner_reuses_a_bucket_with_snapshots() {
    let (a, b) = Box::pin(sites("", "")).await;
    let held = b.photos();
    let snapshot = HistoryChange::CreateSnapshot(CreateSnapshot {
        name: "monday".parse().unwrap(),
        at: None,
        expires: None,
        is_scheduled: false,
    });
    b.execute(Command::history(held, snapshot)).await;
    a.done(Command::DeleteBucket(DeleteBucket { bucket: a.photos() }))
        .await;
    let bucket = a.add_photos().await;
    let give = |owner: &str| Command::SetBucketOwner(SetBucketOwner::new(bucket, owner.parse().unwrap()));
    a.done(give("stranger")).await;
    assert_eq!(a.sync().await, ["bucket/photos"]);
    assert!(resolve_deleted(&b, false).await.contains("monday"));

    a.done(give("app")).await;
    assert!(a.sync().await.is_empty());
    assert!(pair::is_announced(&a.world.metadata.local(), bucket).unwrap());
    assert!(b.photos() == held && !b.is_public());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_discard_survives_the_first_greeting() {
    let (a, b) = Box::pin(with_unsent_write(false)).await;
    a.done(Command::DeleteBucket(DeleteBucket { bucket: a.photos() }))
        .await;
    assert_eq!(a.sync().await, ["bucket/bucket"]);
    // The leader adopts the primary's period just after the command has read the pair.
    let mut read = b.pair();
    for node in [&a, &b] {
        let mut pair = node.pair();
        pair.period += 1;
        Box::pin(control::store(&node.service, &mut pair)).await.unwrap();
    }
    let channel = b.channel().await;
    let resolved = crate::handlers::sites::resolve(&b.service, &mut read, &channel, None, Some(false));
    Box::pin(resolved).await.unwrap();
    assert!(a.sync().await.is_empty());
    assert_eq!(b.data_bucket(), None);
    shut_down([a, b]).await;
}
