//! The rights of sessions at the gateway.

use std::sync::Arc;

use api_s3::port::{
    BucketName, Caller, CreateBucket, Error, FindObject, ListBuckets, ObjectGateway, ObjectKey,
    RequestContext,
};
use node_storage::testing::{Options, World};
use raft_machine::MemoryTables;
use raft_types::keys::RowKey;
use raft_types::records::BucketLock;
use raft_types::teams::{EntityKind, EntityRecord, NamedText};
use raft_types::{MillisUtc, Record};
use serde_json::json;

use super::tests::{CONFIGURATION, cluster_secret, key_caller, member, node, of_key, of_roles, settings};
use crate::grants::Grants;

/// A node on which ann owns `music` and `photos`.
async fn world() -> World {
    world_with(node()).await
}

async fn world_with(grants: Grants) -> World {
    let options = Options {
        access: Some(Arc::new(grants)),
        ..Options::default()
    };
    let world = Box::pin(World::empty(options)).await;
    for bucket in ["music", "photos"] {
        create(&world, &key_caller(&node(), "ann-key"), bucket)
            .await
            .unwrap();
    }
    world
}

/// A session whose policy has one statement.
fn narrowed(key: &str, effect: &str, action: &str, path: &str) -> Caller {
    let resource = format!("arn:aws:s3:::{path}");
    let policy = json!({"Statement": {"Effect": effect, "Action": action, "Resource": resource}});
    Caller::of_session(of_key(&node(), key, Some(&policy.to_string())))
}

async fn create(world: &World, caller: &Caller, bucket: &str) -> Result<(), Error> {
    let request = CreateBucket {
        name: BucketName::new(bucket).unwrap(),
    };
    let view = world.view().await;
    Box::pin(world.gateway.create_bucket(view, caller.clone(), request)).await
}

/// No object exists, so an allowed read finds none.
async fn may_read(world: &World, caller: &Caller, bucket: &str, key: &str) -> bool {
    let request = FindObject {
        bucket: BucketName::new(bucket).unwrap(),
        key: ObjectKey::new(key).unwrap(),
        part: None,
    };
    let view = world.view().await;
    let found = Box::pin(world.gateway.find_object(view, caller.clone(), request)).await;
    !matches!(found, Err(Error::AccessDenied))
}

async fn listed(world: &World, caller: &Caller) -> Result<Vec<String>, Error> {
    let request = ListBuckets {
        prefix: String::new(),
        after: None,
        limit: 10,
    };
    let list = world
        .gateway
        .list_buckets(world.view().await, caller.clone(), request)
        .await?;
    Ok(list
        .buckets
        .iter()
        .map(|bucket| bucket.name.as_str().to_owned())
        .collect())
}

#[tokio::test]
async fn prefix_session_reaches_nothing_else() {
    let world = world().await;
    let caller = narrowed("ann-key", "Allow", "s3:*", "photos/open/*");
    assert!(may_read(&world, &caller, "photos", "open/a").await);
    for (bucket, key) in [("photos", "closed/a"), ("music", "open/a"), ("missing", "open/a")] {
        assert!(!may_read(&world, &caller, bucket, key).await, "{bucket}/{key}");
    }
    assert_eq!(listed(&world, &caller).await.unwrap(), ["photos"]);
    assert_eq!(create(&world, &caller, "films").await, Err(Error::AccessDenied));
    assert_eq!(create(&world, &caller, "music").await, Err(Error::AccessDenied));
    world.shutdown().await;
}

#[tokio::test]
async fn session_policy_grants_nothing() {
    let world = world().await;
    let caller = narrowed("bob-key", "Allow", "s3:*", "*");
    assert!(may_read(&world, &caller, "photos", "a").await);
    assert!(!may_read(&world, &caller, "music", "a").await);
    assert_eq!(listed(&world, &caller).await.unwrap(), ["photos"]);
    assert_eq!(create(&world, &caller, "films").await, Err(Error::AccessDenied));
    world.shutdown().await;
}

#[tokio::test]
async fn session_policy_decides_service_actions() {
    let world = world().await;
    let lister = narrowed("ann-key", "Allow", "s3:ListAllMyBuckets", "*");
    assert_eq!(listed(&world, &lister).await.unwrap(), ["music", "photos"]);
    let denied = narrowed("ann-key", "Deny", "s3:ListAllMyBuckets", "*");
    assert_eq!(listed(&world, &denied).await, Err(Error::AccessDenied));

    let creator = narrowed("ann-key", "Allow", "s3:CreateBucket", "films");
    let mut context = RequestContext::default();
    context.new_bucket.lock = Some(BucketLock::default());
    let locking = creator.clone().with_context(context);
    assert_eq!(create(&world, &locking, "films").await, Err(Error::AccessDenied));
    assert_eq!(create(&world, &creator, "films").await, Ok(()));
    world.shutdown().await;
}

#[tokio::test]
async fn roles_do_not_mix_actions_and_buckets() {
    let world = world().await;
    let caller = Caller::of_session(of_roles(&node(), &["writer", "reader"], None).unwrap());
    assert!(may_read(&world, &caller, "photos", "a").await);
    assert!(!may_read(&world, &caller, "music", "a").await);
    assert_eq!(listed(&world, &caller).await.unwrap(), ["music", "photos"]);
    world.shutdown().await;
}

#[tokio::test]
async fn deleted_name_stays_with_the_role() {
    for (role, may_recreate) in [("team", true), ("maker", false)] {
        let world = world().await;
        let owner = member("ann", role);
        create(&world, &owner, "shared").await.unwrap();
        let name = BucketName::new("shared").unwrap();
        let view = world.view().await;
        Box::pin(world.gateway.delete_bucket(view, owner, name))
            .await
            .unwrap();
        assert!(create(&world, &member("eve", "maker"), "shared").await.is_err());
        let created = create(&world, &member("bob", "team"), "shared").await;
        assert_eq!(created.is_ok(), may_recreate, "{role}: {created:?}");
        world.shutdown().await;
    }
}

/// Puts each role into a group that has one statement, on every resource.
async fn world_with_groups(groups: &[(&str, &str, &str)]) -> World {
    let mut settings = settings(CONFIGURATION);
    let mut tables = MemoryTables::new();
    for &(name, effect, action) in groups {
        let role = settings.oidc.roles.iter_mut().find(|role| role.name == name);
        role.unwrap().groups.push(name.to_owned());
        let mut group = EntityRecord::default();
        group.documents.push(NamedText {
            name: "inline".to_owned(),
            text: json!({"Statement": {"Effect": effect, "Action": action, "Resource": "*"}}).to_string(),
            created: MillisUtc(0),
        });
        if effect != "missing" {
            tables.write([(EntityKind::Group.key(name).to_bytes(), Some(group.encode()))]);
        }
    }
    world_with(Grants::with_users(&settings, &tables, &cluster_secret(1)).unwrap()).await
}

#[tokio::test]
async fn one_roles_deny_binds_the_session() {
    for effect in ["Deny", "invalid", "missing"] {
        let world = world_with_groups(&[("writer", effect, "s3:*")]).await;
        let caller = Caller::of_session(of_roles(&node(), &["writer", "reader", "maker"], None).unwrap());
        assert!(may_read(&world, &member("ann", "reader"), "photos", "a").await);
        assert!(!may_read(&world, &caller, "photos", "a").await, "{effect}");
        assert_eq!(listed(&world, &caller).await, Err(Error::AccessDenied));
        assert_eq!(create(&world, &caller, "films").await, Err(Error::AccessDenied));
        world.shutdown().await;
    }
}

#[tokio::test]
async fn a_groups_allow_stays_within_its_role() {
    let groups = [
        ("writer", "Allow", "s3:*"),
        ("team", "Allow", "s3:*"),
        ("maker", "Allow", "s3:ListAllMyBuckets"),
    ];
    let world = world_with_groups(&groups).await;
    let caller = Caller::of_session(of_roles(&node(), &["writer", "reader"], None).unwrap());
    assert!(!may_read(&world, &caller, "music", "a").await);
    assert!(may_read(&world, &member("ann", "team"), "music", "a").await);
    assert_eq!(
        listed(&world, &member("ann", "team")).await.unwrap(),
        ["music", "photos"]
    );
    assert!(listed(&world, &member("ann", "maker")).await.unwrap().is_empty());
    assert_eq!(create(&world, &caller, "films").await, Ok(()));
    world.shutdown().await;
}
