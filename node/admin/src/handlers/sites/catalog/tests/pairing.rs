//! Pairing with a site that has users or buckets.

use super::*;

#[tokio::test]
async fn former_replicas_are_converted() {
    let (a, b) = Box::pin(sites("", "")).await;
    let replica = b.photos();
    for node in [&a, &b] {
        node.unpair().await;
    }
    let offered = offer(&a.service, &a.key("link")).await.unwrap();
    for convert in [false, true] {
        let checked = check_offer(&b.service, &b.key("link"), offered.clone(), convert).await;
        assert_eq!(checked.is_ok(), convert, "{checked:?}");
    }
    a.join(&b, PairState::Primary).await;
    b.join(&a, PairState::Standby).await;
    a.done(PairChange::Cover(a.photos()).command()).await;
    assert!(a.sync().await.is_empty());
    assert!(replication::is_standby(&b.world.metadata.local(), replica).unwrap());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn pairing_again_keeps_a_newer_role_and_yields_to_a_newer_key() {
    let (a, b) = Box::pin(sites("", "")).await;
    let with_key = |pair: &PairRecord, id| PairRecord {
        keys: vec![a.key(id)],
        ..pair.clone()
    };
    let mut before = a.pair();
    let mut fenced = PairRecord {
        state: PairState::Fenced,
        period: 3,
        ..a.pair()
    };
    control::store(&a.service, &mut fenced).await.unwrap();

    let mut first = with_key(&before, "first");
    control::store_link(&a.service, Some(&mut before), &mut first)
        .await
        .unwrap();
    assert_eq!((a.pair().state, a.pair().period), (PairState::Fenced, 3));
    assert_eq!(a.pair().keys[0].id, "first");
    assert_eq!(before, fenced, "a failed pairing returns to this row");

    let mut second = with_key(&before, "second");
    let late = control::store_link(&a.service, Some(&mut before), &mut second).await;
    assert!(matches!(late, Err(Error::Changed(_))), "{late:?}");
    assert_eq!(a.pair(), first);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn an_offer_is_refused_for_clashes_and_own_buckets() {
    let file = format!("{ANN}buckets: [{{name: declared}}]");
    let a = Box::pin(Node::new(1, &file)).await;
    let b = Box::pin(Node::new(2, &file)).await;
    a.add_admin("app", "app-key").await;
    b.add_admin("root", "root-key").await;
    let offered = offer(&a.service, &a.key("link")).await.unwrap();
    assert!(!has_secret(&offered));
    let key = b.key("link");
    assert_eq!(
        check_offer(&b.service, &key, offered.clone(), false)
            .await
            .unwrap(),
        ["root"]
    );
    b.add_admin("app", "other-key").await;
    b.add_admin("root", "app-key").await;
    b.execute(create("own")).await;
    let refusal = check_offer(&b.service, &key, offered, true).await.unwrap_err();
    for name in ["user/app:", "user/root:", "bucket/own:"] {
        assert!(refusal.to_string().contains(name), "{refusal}");
    }
    shut_down([a, b]).await;
}

#[tokio::test]
async fn pairing_again_widens_no_rights() {
    let (a, b) = Box::pin(sites("", "")).await;
    for node in [&a, &b] {
        node.unpair().await;
    }
    b.edit("app", |user| user.disabled = true).await;
    b.done(set_policy(b.photos(), "")).await;
    a.join(&b, PairState::Primary).await;
    b.join(&a, PairState::Standby).await;
    a.done(PairChange::Cover(a.photos()).command()).await;
    assert_eq!(a.sync().await, ["user/app", "bucket/photos"]);
    assert!(!b.accepts("app-key") && !b.is_public());
    b.resolve(true).await.unwrap();
    assert!(a.sync().await.is_empty());
    for node in [&a, &b] {
        assert!(!node.accepts("app-key") && !node.is_public());
    }
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_standby_lists_its_own_bucket_as_not_covered() {
    let (a, b) = Box::pin(sites("", "")).await;
    let uncovered = || removals::uncovered(&a.service, &a.world.metadata.local(), &a.pair()).unwrap();
    let created = a.execute(create("own")).await;
    assert!(matches!(created, Outcome::BucketCreated(_)));
    assert!(uncovered().is_empty());
    a.join(&b, PairState::Standby).await;
    assert_eq!(Vec::from_iter(uncovered().into_keys()), ["own"]);
    shut_down([a, b]).await;
}
