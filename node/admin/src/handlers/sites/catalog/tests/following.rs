//! What follows the primary.

use super::*;

#[tokio::test]
async fn every_declared_table_follows() {
    let (a, b) = Box::pin(sites(&format!("{ANN}{ISSUER}{ROLE}"), ISSUER)).await;
    // A site's first exchange records the other's feature level.
    assert!(b.sync().await.is_empty());
    let bucket = a.photos();
    for table in Table::ALL
        .iter()
        .filter(|table| table.in_pair() == InPair::Catalog)
    {
        let name = match table {
            Table::Principals => "user/app",
            Table::Settings => "role/staff",
            Table::Buckets | Table::BucketDocuments => "bucket/photos",
            Table::Entities => {
                let key = EntityKind::Group.key("team");
                let added = a.service.edit_entity(&key, |_| Ok(Some(EntityRecord::default())));
                Box::pin(added).await.unwrap();
                "group/team"
            }
            Table::FormerNames => {
                let put = PutFormerName::new(NameKind::User, "old", FormerNameRecord::default());
                a.done(Command::PutFormerName(put)).await;
                "former-user/old"
            }
            Table::Revoked => {
                a.edit("app", |user| user.keys = vec![a.key("rotated")]).await;
                "user/app"
            }
            Table::NamedKeys => {
                let key = KeyName::new("vault").unwrap();
                Box::pin(a.service.keys.create_named(&key, None)).await.unwrap();
                a.done(NamedKeyChange::Grant(Grantee::Bucket(bucket)).command(&key))
                    .await;
                a.done(NamedKeyChange::Schedule(86_400_000).command(&key)).await;
                "key/vault"
            }
            Table::Documents => {
                let text = "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument></WebsiteConfiguration>";
                let put = raft_types::document::PutDocument {
                    bucket,
                    kind: DocumentKind::Website,
                    text: text.to_owned(),
                    seen: None,
                };
                a.done(Command::PutDocument(Box::new(put))).await;
                "bucket/photos"
            }
            Table::WebsiteHosts => {
                let assign = AssignHost {
                    host: "www.test".to_owned(),
                    bucket: Some(bucket),
                };
                a.done(Command::AssignHost(Box::new(assign))).await;
                "bucket/photos"
            }
            _ => panic!("no kind of entry carries {table:?}"),
        };
        assert!(a.sync().await.is_empty(), "{table:?}");
        assert_eq!(a.entry(name).await.unwrap(), b.entry(name).await.unwrap());
    }
    assert!(b.accepts("ann-key") && b.accepts("rotated") && !b.accepts("app-key"));
    assert_eq!(b.policy().role("rotated"), None);
    assert_eq!(
        b.service.current_settings().unwrap().oidc.roles[0].admin_role,
        None
    );
    let keys = raft_machine::named_keys::all(&b.world.metadata.local()).unwrap();
    assert_eq!(keys[0].1.destruction, None);
    assert_eq!(keys[0].1.buckets, [b.photos()]);
    assert_eq!(
        queries::website_hosts(&b.world.metadata.local()).unwrap().len(),
        1
    );
    let website = queries::document(&b.world.metadata.local(), b.photos(), DocumentKind::Website);
    assert!(website.unwrap().is_some());

    let rows = || [&a, &b].map(|node| pair::mirrored(&node.world.metadata.local()).unwrap());
    let before = rows();
    assert!(a.sync().await.is_empty() && b.sync().await.is_empty());
    assert_eq!(rows(), before);
    let compared = || [&a, &b].map(|node| node.service.last_catalog_sync.lock().clone().unwrap());
    let before = compared();
    assert!(a.sync().await.is_empty() && b.sync().await.is_empty());
    assert_eq!(compared(), before, "idle sites read no catalog");
    shut_down([a, b]).await;
}

#[tokio::test]
async fn only_the_primary_changes_buckets() {
    let (a, b) = Box::pin(sites("", "")).await;
    let earlier = b.photos();
    let delete = |bucket| Command::DeleteBucket(DeleteBucket { bucket });
    for command in [create("own"), set_policy(earlier, ""), delete(earlier)] {
        assert_eq!(b.execute(command).await, Outcome::Rejected(Rejection::Standby));
    }
    b.load("buckets: [{name: declared}]").await;

    a.done(delete(a.photos())).await;
    let bucket = a.add_photos().await;
    assert!(!pair::is_announced(&a.world.metadata.local(), bucket).unwrap());
    assert!(a.sync().await.is_empty());
    assert!(b.photos() != earlier && !b.is_public());
    assert!(pair::is_announced(a.world.view().await.tables(), bucket).unwrap());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn versions_wait_while_the_owners_differ() {
    let (a, b) = Box::pin(sites("", "")).await;
    let bucket = a.photos();
    let give = |owner: &str| {
        Command::SetBucketOwner(SetBucketOwner::new(bucket, PrincipalName::new(owner).unwrap()))
    };
    let sends = || pair::is_announced(&a.world.metadata.local(), bucket).unwrap();
    a.done(give("heir")).await;
    assert!(!sends());
    assert!(a.sync().await.is_empty());
    assert!(sends());
    a.roll_back("bucket/photos", give("app")).await;
    assert_eq!(a.sync().await, ["bucket/photos"]);
    assert!(!sends());
    b.resolve(true).await.unwrap();
    assert!(a.sync().await.is_empty());
    assert!(sends());
    shut_down([a, b]).await;
}

#[tokio::test]
async fn a_lasting_difference_is_not_reread() {
    let (a, b) = Box::pin(sites("", "")).await;
    b.edit("app", |user| user.disabled = true).await;
    assert_eq!(a.sync().await, ["user/app"]);
    let last = || a.service.last_catalog_sync.lock().clone().unwrap();
    let mut aged = last();
    aged.expires = aged.since;
    aged.since -= RECHECK;
    *a.service.last_catalog_sync.lock() = Some(aged);
    a.sync().await;
    let before = last();
    assert_eq!(a.sync().await, ["user/app"]);
    assert_eq!(last(), before);
    b.resolve(true).await.unwrap();
    assert!(a.sync().await.is_empty());
    shut_down([a, b]).await;
}
