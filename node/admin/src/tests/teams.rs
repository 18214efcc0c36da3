//! The `Teams` service, and the import of MinIO's groups and policies.

use api_admin::proto::teams_server::Teams;
use api_admin::proto::users_server::Users;
use api_admin::proto::{
    CreateAccessKeyRequest, DeleteUserRequest, Entity, EntityChange, EntityGrant, EntityName,
    ImportUserRequest, ImportedGroup, ImportedKey, ImportedUser, RegisterAccessKeyRequest, UserChange,
};
use futures_util::future::join_all;
use serde_json::{Value, json};
use tonic::Code;

use super::cluster;
use super::users::request;
use crate::Administrator;
use crate::base::error::Error;
use crate::base::service::Seen;

fn policy(action: &str, path: &str) -> String {
    json!({"Statement": [{"Effect": "Allow", "Action": action, "Resource": format!("arn:aws:s3:::{path}")}]})
        .to_string()
}

async fn change(
    admin: &Administrator,
    kind: &str,
    name: &str,
    fill: impl FnOnce(&mut EntityChange),
) -> Result<Entity, Code> {
    let response = admin
        .change_entity(request(EntityChange::new(kind, name, fill)))
        .await;
    response
        .map(tonic::Response::into_inner)
        .map_err(|status| status.code())
}

async fn get(admin: &Administrator, kind: &str, name: &str) -> Entity {
    admin
        .get_entity(request(EntityName::new(kind, name)))
        .await
        .unwrap()
        .into_inner()
}

async fn create_user(admin: &Administrator, name: &str) {
    let user = UserChange {
        name: name.to_owned(),
        ..UserChange::default()
    };
    admin.create_user(request(user)).await.unwrap();
}

/// Imports a member of the group `team`, which has the policy `shared`.
async fn import(admin: &Administrator, name: &str, text: &str) -> ImportedUser {
    let group = ImportedGroup {
        name: "team".to_owned(),
        policies: vec!["shared".to_owned()],
    };
    let user = ImportUserRequest {
        name: name.to_owned(),
        policies: vec![text.to_owned()],
        policy_names: vec!["shared".to_owned()],
        groups: vec![group],
        ..ImportUserRequest::default()
    };
    Box::pin(admin.service().unwrap().import_user(&user))
        .await
        .unwrap()
}

#[tokio::test]
async fn refusals_keep_their_cause() {
    let (_world, admin) = cluster().await;
    create_user(&admin, "bob").await;
    let again = UserChange {
        name: "bob".to_owned(),
        ..UserChange::default()
    };
    let status = admin.create_user(request(again)).await.unwrap_err();
    assert!(matches!(Error::cause_of(&status), Some(Error::AlreadyExists(_))));

    let group = EntityChange::new("group", "team", |group| group.create = true);
    admin.change_entity(request(group.clone())).await.unwrap();
    let status = admin.change_entity(request(group)).await.unwrap_err();
    assert!(matches!(Error::cause_of(&status), Some(Error::AlreadyExists(_))));

    let grants = EntityChange::new("group", "team", |group| {
        let grant = |number| EntityGrant::new(format!("bucket-{number}"), false);
        group.grant.extend((0..101).map(grant));
    });
    let status = admin.change_entity(request(grants)).await.unwrap_err();
    assert!(matches!(Error::cause_of(&status), Some(Error::LimitExceeded(_))));

    let broken = EntityChange::new("policy", "broken", |policy| {
        policy.create = true;
        policy.new_version = Some("{".to_owned());
    });
    let status = admin.change_entity(request(broken)).await.unwrap_err();
    assert!(matches!(
        Error::cause_of(&status),
        Some(Error::MalformedPolicy(_))
    ));
}

#[tokio::test]
async fn links_never_dangle() {
    let (_world, admin) = cluster().await;
    create_user(&admin, "bob").await;
    let join = || change(&admin, "user", "bob", |user| user.join.push("team".to_owned()));
    let create = || change(&admin, "group", "team", |group| group.create = true);
    let delete = || admin.delete_entity(request(EntityName::new("group", "team")));
    assert_eq!(join().await, Err(Code::NotFound));
    create().await.unwrap();
    assert_eq!(create().await, Err(Code::AlreadyExists));
    join().await.unwrap();
    assert_eq!(join().await.unwrap().groups, ["team"]);
    assert_eq!(delete().await.unwrap_err().code(), Code::FailedPrecondition);
    change(&admin, "user", "bob", |user| user.leave.push("team".to_owned()))
        .await
        .unwrap();
    delete().await.unwrap();
}

#[tokio::test]
async fn concurrent_grants_add_up_but_a_stale_form_is_refused() {
    let (_world, admin) = cluster().await;
    create_user(&admin, "bob").await;
    let shown = crate::handlers::teams::editable_rights(&get(&admin, "user", "bob").await);
    let grants = (0..10).map(|number| EntityGrant::new(format!("bucket-{number}"), false));
    join_all(grants.map(|grant| change(&admin, "user", "bob", move |user| user.grant.push(grant)))).await;
    assert_eq!(get(&admin, "user", "bob").await.grants.len(), 10);

    let mut stale = request(EntityChange::new("user", "bob", |user| {
        user.revoke.push("bucket-0".to_owned());
    }));
    stale
        .extensions_mut()
        .insert(Seen(Some(raft_machine::queries::revision_of(shown))));
    assert_eq!(
        admin.change_entity(stale).await.unwrap_err().code(),
        Code::Aborted
    );
}

#[tokio::test]
async fn policy_keeps_five_versions_and_its_default() {
    let (_world, admin) = cluster().await;
    for number in 1..=6 {
        let added = change(&admin, "policy", "read", |change| {
            change.create = number == 1;
            change.keep_default = true;
            change.new_version = Some(policy("s3:GetObject", "photos/*"));
        });
        assert_eq!(
            added.await.err(),
            (number == 6).then_some(Code::FailedPrecondition)
        );
    }
    let remove = || {
        change(&admin, "policy", "read", |change| {
            change.remove_documents.push("v1".to_owned());
        })
    };
    assert_eq!(remove().await, Err(Code::FailedPrecondition));
    change(&admin, "policy", "read", |change| {
        change.default_version = Some("v2".to_owned());
    })
    .await
    .unwrap();
    assert_eq!(remove().await.unwrap().documents.len(), 4);
}

#[tokio::test]
async fn registered_key_id_is_unique() {
    let (_world, admin) = cluster().await;
    create_user(&admin, "ann").await;
    create_user(&admin, "bob").await;
    let register = |user: &str, id: &str| {
        let key = ImportedKey {
            id: id.to_owned(),
            secret: "made-elsewhere".to_owned(),
            ..ImportedKey::default()
        };
        let message = RegisterAccessKeyRequest {
            key: Some(key),
            limits: Some(CreateAccessKeyRequest {
                user: user.to_owned(),
                ..CreateAccessKeyRequest::default()
            }),
        };
        admin.register_access_key(request(message))
    };
    for (user, is_accepted) in [("ann", true), ("ann", false), ("bob", false)] {
        assert_eq!(register(user, "ELSEWHERE").await.is_ok(), is_accepted);
    }
    let raced = join_all([register("ann", "RACED"), register("bob", "RACED")]).await;
    let accepted = raced.iter().flatten().count();
    assert!(accepted <= 1);
    let users = raft_machine::queries::users(&admin.service().unwrap().metadata.local()).unwrap();
    let keys: usize = users.iter().map(|(_, user)| user.keys.len()).sum();
    assert_eq!(keys, 1 + accepted);
}

#[tokio::test]
async fn imported_users_share_their_group() {
    let (_world, admin) = cluster().await;
    let text = policy("s3:*", "home-${aws:username}/*");
    for (name, state) in [("ann", "new"), ("bob", "new"), ("ann", "exists")] {
        let user = import(&admin, name, &text).await;
        assert_eq!(user.state, state);
        assert!(user.left_out.is_empty() && user.buckets.is_empty(), "{user:?}");
    }
    assert_eq!(get(&admin, "group", "team").await.used_by.len(), 2);
    let stored = get(&admin, "policy", "shared").await.documents.remove(0).text;
    assert!(!stored.contains("PutObjectAcl") && !stored.contains("PutBucketPolicy"));
    let stored: Value = serde_json::from_str(&stored).unwrap();
    assert_eq!(
        stored["Statement"][0]["Resource"][0],
        "arn:aws:s3:::home-${aws:username}"
    );
}

#[tokio::test]
async fn import_links_no_policy_with_other_content() {
    let (_world, admin) = cluster().await;
    import(&admin, "ann", &policy("s3:*", "*")).await;
    let text = policy("s3:*", "photos/*");
    let (bob, warned) = node_cluster::warnings::collect(import(&admin, "bob", &text)).await;
    assert_eq!(bob.buckets, ["photos"]);
    assert!(bob.left_out.is_empty(), "{bob:?}");
    assert!(warned[0].contains("exists with other rights"), "{warned:?}");
    assert!(get(&admin, "user", "bob").await.groups.is_empty());
}

#[tokio::test]
async fn import_reports_uploads_with_tags() {
    let (_world, admin) = cluster().await;
    let user = import(&admin, "ann", &policy("s3:PutObject", "photos/*")).await;
    assert!(user.left_out[0].contains("s3:PutObjectTagging"), "{user:?}");
}

#[tokio::test]
async fn stale_form_deletes_no_user() {
    let (_world, admin) = cluster().await;
    create_user(&admin, "bob").await;
    let mut stale = request(DeleteUserRequest {
        name: "bob".to_owned(),
    });
    let seen = Seen(Some(raft_machine::queries::revision_of("an earlier bob")));
    stale.extensions_mut().insert(seen);
    assert_eq!(admin.delete_user(stale).await.unwrap_err().code(), Code::Aborted);
    assert_eq!(get(&admin, "user", "bob").await.name, "bob");
}

#[tokio::test]
async fn doubtful_rights_are_accepted_with_warnings() {
    let (_world, admin) = cluster().await;
    let grant = change(&admin, "group", "team", |group| {
        group.create = true;
        group
            .grant
            .push(EntityGrant::new("dtaa/a/,logs/".to_owned(), true));
    });
    let (granted, warned) = node_cluster::warnings::collect(grant).await;
    granted.unwrap();
    assert!(
        warned[0].contains("comma") && warned[1].contains("no bucket"),
        "{warned:?}"
    );
    for (name, action, cause) in [
        ("unknown", "s3:HeadBucket", "does not have"),
        ("dead", "s3:GetObject", "none of its resources"),
    ] {
        let put = change(&admin, "policy", name, |change| {
            change.create = true;
            change.new_version = Some(policy(action, "dtaa"));
        });
        let (stored, warned) = node_cluster::warnings::collect(put).await;
        stored.unwrap();
        assert!(
            warned[0].contains(cause) && warned[1].contains("no bucket"),
            "{warned:?}"
        );
    }
}
