//! Changes to users that a site's settings declare.

use super::*;

async fn declares_ann(node: &Node) -> bool {
    let (catalog, _) = survey(&node.service).await.unwrap();
    catalog.declared.contains_key("ann")
}

#[tokio::test]
async fn a_declared_user_follows_after_a_fail_over() {
    let (a, b) = Box::pin(sites(ANN, "")).await;
    b.join(&a, PairState::Primary).await;
    a.join(&b, PairState::Standby).await;
    b.edit("ann", |user| user.create_buckets = false).await;
    assert!(b.sync().await.is_empty());
    assert!(declares_ann(&a).await);
    assert_eq!(a.entry("user/ann").await, b.entry("user/ann").await);

    // The settings cannot express a grace period.
    let end = b.service.metadata.agreed_now().plus_millis(86_400_000);
    b.edit("ann", |user| user.keys[0].expires = Some(end)).await;
    b.add_admin("ann", "ann-new").await;
    assert!(b.sync().await.is_empty());
    a.load(ANN).await;
    assert!(!declares_ann(&a).await);
    assert_eq!(a.entry("user/ann").await, b.entry("user/ann").await);
    assert!(a.accepts("ann-key") && a.accepts("ann-new"));
    assert_eq!(a.policy().role("ann-new"), None);
    shut_down([a, b]).await;
}

fn pass_media_through(node: &Node) {
    let text = format!(
        "{ANN}backends: [{{name: memory-1, type: memory}}]\n\
         master_credentials: {{endpoint: 'http://127.0.0.1:1', region: local, access_key: id, secret_key: secret}}\n\
         pass_through: {{buckets: [media]}}\n"
    );
    let loaded = Loader::new().text("test", text.as_str()).load().unwrap();
    node.service.config.lock().node.pass_through = loaded.config.node.pass_through;
}

#[tokio::test]
async fn the_other_site_grants_no_pass_through_bucket() {
    let (a, b) = Box::pin(sites(ANN, "")).await;
    pass_media_through(&a);
    b.join(&a, PairState::Primary).await;
    a.join(&b, PairState::Standby).await;
    b.edit("ann", |user| user.create_buckets = false).await;
    assert!(b.sync().await.is_empty());
    b.edit("ann", |user| user.buckets = vec!["photos".to_owned()])
        .await;
    assert!(b.sync().await.is_empty());
    assert!(declares_ann(&a).await);

    let narrowed = a.entry("user/ann").await;
    b.edit("ann", |user| user.buckets = vec!["*".to_owned()]).await;
    assert_eq!(b.sync().await, ["user/ann"]);
    assert_eq!(a.entry("user/ann").await, narrowed);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_declared_user_follows_into_deletion() {
    let (a, b) = Box::pin(sites(ANN, "")).await;
    b.join(&a, PairState::Primary).await;
    a.join(&b, PairState::Standby).await;
    b.delete_user("ann").await;
    assert!(b.sync().await.is_empty());
    assert_eq!(a.entry("user/ann").await, None);
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_resolve_disables_a_declared_user() {
    let (a, b) = Box::pin(sites(ANN, "")).await;
    b.edit("ann", |user| user.disabled = true).await;
    b.resolve(true).await.unwrap();
    assert!(a.sync().await.is_empty());
    assert!(!a.accepts("ann-key") && !b.accepts("ann-key"));
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_resolve_revives_no_key_that_a_file_has_replaced() {
    let (a, b) = Box::pin(sites(ANN, ANN)).await;
    b.load(&ANN.replace("ann-key", "ann-new")).await;
    assert_eq!(a.sync().await, ["user/ann"]);
    let refusal = b.resolve(true).await.unwrap_err().to_string();
    assert!(refusal.contains("settings declare"), "{refusal}");
    assert!(a.accepts("ann-key") && !b.accepts("ann-key"));
    shut_down([a, b]).await;
}
