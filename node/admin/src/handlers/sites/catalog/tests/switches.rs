//! Demotions and promotions.

use super::*;

#[tokio::test]
async fn failed_removals_stop_neither_other_buckets_nor_writes() {
    let (a, b) = Box::pin(sites("", "")).await;
    a.done(Command::DeleteBucket(DeleteBucket { bucket: a.photos() }))
        .await;
    assert!(a.sync().await.is_empty());
    let version = VersionId::from_bytes([1; 16]);
    for (id, name) in [(101, "locked"), (102, "broken"), (103, "healthy")] {
        let removal = Some(Removal {
            bucket: name.parse().unwrap(),
            key: "key".parse().unwrap(),
            origin: replication::first_origin(&a.world.metadata.local(), MillisUtc(0)).unwrap(),
            expired: None,
            period: 1,
            is_null: false,
            legal_hold: 0,
        });
        let edits = vec![QueueEdit {
            bucket: BucketId(id),
            position: version,
            version,
            removal,
        }];
        a.done(PairChange::EditQueue(QueueEdits { edits }).command())
            .await;
    }
    let channel = a.channel().await;
    let problems = Box::pin(removals::send(&a.service, &channel)).await.unwrap();
    assert_eq!(problems.len(), 2, "{problems:?}");
    assert_eq!(
        pair::removals(a.world.view().await.tables(), None, 3)
            .unwrap()
            .len(),
        2
    );

    let before = a.pair();
    let options = SiteOptions::default();
    let refusal = Box::pin(switching::demote(&a.service, &AdminCaller::local(None), &options)).await;
    assert!(refusal.unwrap_err().to_string().contains("locks end"));
    assert_eq!(a.pair(), before);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_promotion_warns_of_later_sequencers() {
    let (a, b) = Box::pin(sites("", "")).await;
    a.join(&b, PairState::HandedOver).await;
    let status = Box::pin(switching::promote(&b.service, &AdminCaller::local(None), false)).await;
    let warnings = status.unwrap().warnings;
    assert!(
        warnings[0].contains("restores the bucket's own window"),
        "{warnings:?}"
    );
    assert_eq!(warnings[1..], [raft_machine::feed::SEQUENCER_WARNING]);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_bucket_whose_owner_does_not_follow_is_named() {
    let (a, b) = Box::pin(sites("", "")).await;
    a.join(&b, PairState::Standby).await;
    b.join(&a, PairState::Primary).await;
    for (owner, is_named) in [("root", true), ("app", false)] {
        let set = SetBucketOwner::new(b.photos(), owner.parse().unwrap());
        b.done(Command::SetBucketOwner(set)).await;
        let status = Box::pin(crate::handlers::sites::status::stored(&b.service))
            .await
            .unwrap();
        let warning = format!("bucket photos: its owner {owner} is this site's own user");
        assert_eq!(status.warnings.concat().contains(&warning), is_named, "{owner}");
    }
    shut_down([a, b]).await;
}
