//! A standby that leaves the pair, and returns.

use super::*;

/// Returns the warnings.
async fn pair_again(a: &Arc<Node>, b: &Node) -> Vec<String> {
    let offered = offer(&a.service, &a.key("link")).await.unwrap();
    b.join(a, PairState::Standby).await;
    let warnings = check_offer(&b.service, &b.key("link"), offered.clone(), true).await;
    Box::pin(rejoin(&b.service, &b.pair(), offered)).await.unwrap();
    warnings.unwrap()
}

#[tokio::test]
async fn a_rehearsal_changes_nothing_in_production() {
    let (a, b) = Box::pin(sites("", "")).await;
    for name in ["retired", "tested"] {
        a.add_admin(name, name).await;
    }
    assert!(a.sync().await.is_empty());
    let replica = b.photos();
    b.unpair().await;
    a.add_admin("app", "new-key").await;
    a.delete_user("retired").await;
    b.delete_user("tested").await;
    b.edit("app", |user| user.keys = vec![b.key("test-key")]).await;
    b.done(set_policy(replica, "")).await;

    let warnings = Box::pin(pair_again(&a, &b)).await.concat();
    assert!(warnings.contains("user/app") && warnings.contains("bucket/photos"));
    assert!(warnings.contains("user/tested, whose deletion"), "{warnings}");
    assert!(a.sync().await.is_empty() && b.sync().await.is_empty());
    for node in [&a, &b] {
        assert!(node.accepts("app-key") && node.accepts("new-key") && node.accepts("tested"));
        assert!(node.is_public() && !node.accepts("test-key"));
        assert_eq!(node.entry("user/retired").await, None);
    }
    assert!(b.accepts("root-key"));
    assert!(replication::is_standby(&b.world.metadata.local(), replica).unwrap());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn earlier_revocations_and_deleted_buckets_outlast_a_rehearsal() {
    let (a, b) = Box::pin(sites("", "")).await;
    b.edit("app", |user| user.disabled = true).await;
    b.unpair().await;
    a.done(Command::DeleteBucket(DeleteBucket { bucket: a.photos() }))
        .await;
    Box::pin(pair_again(&a, &b)).await;
    assert_eq!(a.sync().await, ["user/app"]);
    assert!(!b.accepts("app-key"));
    assert_eq!(b.entry("bucket/photos").await, None);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_key_deleted_before_unpair_does_not_return() {
    let (a, b) = Box::pin(sites("", "")).await;
    b.edit("app", |user| user.keys.clear()).await;
    b.unpair().await;
    let offered = offer(&a.service, &a.key("link")).await.unwrap();
    b.join(&a, PairState::Standby).await;
    let refusal = check_offer(&b.service, &b.key("link"), offered, true).await;
    assert!(refusal.unwrap_err().to_string().contains("user/app"));
    shut_down([a, b]).await;
}
