//! Revocations outlast restores, fail-overs and resolves.

use super::*;

#[tokio::test]
async fn a_restored_primary_undoes_no_revocation() {
    for keeps_primary in [false, true] {
        let (a, b) = Box::pin(sites("", "")).await;
        a.edit("app", |user| user.disabled = true).await;
        a.done(set_policy(a.photos(), "")).await;
        a.add_admin("later", "later-key").await;
        assert!(a.sync().await.is_empty());
        a.roll_back("user/app", a.user_change("app", |user| user.disabled = false))
            .await;
        a.roll_back("bucket/photos", set_policy(a.photos(), PUBLIC)).await;
        let name = PrincipalName::new("later").unwrap();
        let later = queries::user(&a.world.metadata.local(), &name).unwrap().unwrap();
        a.roll_back("user/later", store::put_user(&name, later.revision, None))
            .await;
        assert!(a.accepts("app-key") && a.is_public());

        assert_eq!(a.sync().await, ["user/later"]);
        assert!(!a.accepts("app-key") && !b.accepts("app-key"));
        assert!(!a.is_public() && !b.is_public() && b.accepts("later-key"));

        let (winner, loser) = if keeps_primary { (&a, &b) } else { (&b, &a) };
        winner.resolve(keeps_primary).await.unwrap_err();
        loser.resolve(keeps_primary).await.unwrap();
        assert!(a.sync().await.is_empty());
        assert_eq!(
            [a.accepts("later-key"), b.accepts("later-key")],
            [!keeps_primary; 2]
        );
        shut_down([a, b]).await;
    }
}

#[tokio::test]
async fn a_returning_site_learns_revocations_but_no_local_user() {
    let (a, b) = Box::pin(sites(ANN, "")).await;
    b.join(&a, PairState::Primary).await;
    a.join(&b, PairState::Fenced).await;
    b.edit("ann", |user| user.keys = vec![b.key("ann-new")]).await;
    b.edit("app", |user| user.keys = vec![b.key("app-new")]).await;
    a.sync().await;
    assert!(!a.accepts("ann-key") && !a.accepts("app-key"));

    a.join(&b, PairState::Standby).await;
    assert!(b.sync().await.is_empty());
    assert!(a.accepts("ann-new") && a.accepts("app-new") && !a.accepts("root-key"));
    assert_eq!(a.policy().role("app-new"), None);

    a.edit("app", |user| user.disabled = true).await;
    assert_eq!(b.sync().await, ["user/app"]);
    assert!(!a.accepts("app-new"));
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_fenced_site_refuses_disabled_keys_and_users() {
    let (a, b) = Box::pin(sites("", "")).await;
    a.add_admin("app", "spare-key").await;
    assert!(a.sync().await.is_empty());
    b.join(&a, PairState::Primary).await;
    a.join(&b, PairState::Fenced).await;
    b.edit("app", |user| user.keys[0].disabled = true).await;
    a.sync().await;
    assert!(!a.accepts("app-key") && a.accepts("spare-key"));
    b.edit("app", |user| user.disabled = true).await;
    a.sync().await;
    assert!(!a.accepts("spare-key"));

    b.edit("app", |user| user.disabled = false).await;
    a.sync().await;
    assert!(!a.accepts("spare-key"));
    a.join(&b, PairState::Standby).await;
    assert!(b.sync().await.is_empty());
    assert!(!a.accepts("app-key") && a.accepts("spare-key"));
    shut_down([a, b]).await;
}
