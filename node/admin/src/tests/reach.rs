//! The listing of access, and the warnings of calls that take access away.

use api_admin::proto::explain_server::Explain;
use api_admin::proto::teams_server::Teams;
use api_admin::proto::tenants_server::Tenants;
use api_admin::proto::users_server::Users;
use api_admin::proto::{
    AccessList, BucketNames, BucketOwner, CreateAccessKeyRequest, DeleteAccessKeyRequest, DeleteUserRequest,
    EntityChange, EntityGrant, ImportUserRequest, ListAccessRequest, UpdateAccessKeyRequest, UserChange,
};
use node_cluster::warnings::collect;
use serde_json::json;

use super::cluster;
use super::users::request;
use crate::Administrator;

fn policy(action: &str, path: &str) -> String {
    json!({"Statement": [{"Effect": "Allow", "Action": action, "Resource": format!("arn:aws:s3:::{path}")}]})
        .to_string()
}

fn ann_with(buckets: &[&str]) -> UserChange {
    let names = buckets.iter().map(ToString::to_string).collect();
    UserChange {
        name: "ann".to_owned(),
        buckets: Some(BucketNames { names }),
        ..UserChange::default()
    }
}

async fn warnings_of<T>(call: impl Future<Output = Result<T, tonic::Status>>) -> String {
    let (result, warnings) = collect(call).await;
    result.unwrap();
    warnings.join("\n")
}

async fn change(
    admin: &Administrator,
    kind: &str,
    name: &str,
    fill: impl FnOnce(&mut EntityChange),
) -> String {
    warnings_of(admin.change_entity(request(EntityChange::new(kind, name, fill)))).await
}

async fn set_owner(admin: &Administrator, owner: &str) -> String {
    let message = BucketOwner {
        bucket: "bucket".to_owned(),
        owner: owner.to_owned(),
    };
    warnings_of(admin.set_bucket_owner(request(message))).await
}

async fn access_of_ann(admin: &Administrator) -> AccessList {
    let message = ListAccessRequest {
        user: Some("ann".to_owned()),
        ..ListAccessRequest::default()
    };
    admin.list_access(request(message)).await.unwrap().into_inner()
}

#[tokio::test]
async fn each_revocation_names_what_remains() {
    let (_world, admin) = cluster().await;
    admin
        .create_user(request(ann_with(&["bucket", "later"])))
        .await
        .unwrap();
    set_owner(&admin, "ann").await;
    change(&admin, "group", "team", |group| {
        group.create = true;
        group
            .grant
            .push(EntityGrant::new("bucket/docs/".to_owned(), false));
    })
    .await;
    assert_eq!(
        change(&admin, "user", "ann", |user| user.join.push("team".to_owned())).await,
        ""
    );

    let list = access_of_ann(&admin).await;
    let rows = list
        .entries
        .iter()
        .map(|entry| format!("{}: {}: {}", entry.source, entry.place, entry.summary));
    assert_eq!(
        Vec::from_iter(rows),
        [
            "ownership: bucket: list, read, write, delete, share, configure",
            "membership: bucket: list, read, write, delete, share, configure",
            "the grants of group team: bucket: view settings",
            "the grants of group team: bucket/docs/*: list, read",
        ]
    );
    assert_eq!(
        list.entries[3].remedy,
        "run `holdfast admin access groups remove team ann`"
    );
    assert!(list.notes[0].contains("later"), "{list:?}");

    let warned = change(&admin, "user", "ann", |user| user.leave.push("team".to_owned())).await;
    assert!(
        warned.contains("set-owner bucket") && warned.contains("ann --buckets=later`"),
        "{warned}"
    );
    let warned = set_owner(&admin, "operator").await;
    assert!(
        warned.contains("membership") && !warned.contains("ownership"),
        "{warned}"
    );
    let warned = warnings_of(admin.update_user(request(ann_with(&["later"])))).await;
    assert!(!warned.contains("keeps access"), "{warned}");
    assert!(access_of_ann(&admin).await.entries.is_empty());
}

#[tokio::test]
async fn revoking_a_missing_grant_names_the_listing() {
    let (_world, admin) = cluster().await;
    admin.create_user(request(ann_with(&["bucket"]))).await.unwrap();
    let revoke = EntityChange::new("user", "ann", |user| user.revoke.push("bucket".to_owned()));
    let refused = admin.change_entity(request(revoke)).await.unwrap_err();
    assert_eq!(refused.code(), tonic::Code::NotFound);
    assert!(refused.message().contains("access users show ann"), "{refused}");
}

#[tokio::test]
async fn a_narrowed_source_is_named_with_its_certainty() {
    let (_world, admin) = cluster().await;
    admin.create_user(request(ann_with(&[]))).await.unwrap();
    change(&admin, "policy", "read", |change| {
        change.create = true;
        change.new_version = Some(policy("s3:GetObject", "bucket/*"));
    })
    .await;
    change(&admin, "user", "ann", |user| {
        user.attach.push("read".to_owned());
    })
    .await;
    let narrower = policy("s3:GetObject", "bucket/docs/*");
    let mut conditional: serde_json::Value = serde_json::from_str(&narrower).unwrap();
    conditional["Statement"][0]["Condition"] = json!({"IpAddress": {"aws:SourceIp": "10.0.0.0/8"}});
    for (document, expected) in [
        (narrower, Some("user ann keeps")),
        (conditional.to_string(), Some("user ann may keep conditional")),
        (policy("s3:GetObject", "bucket/other/*"), None),
    ] {
        let warned = change(&admin, "policy", "read", |change| {
            change.new_version = Some(document);
        })
        .await;
        let found = warned
            .lines()
            .find_map(|line| line.split_once(" access to bucket through"));
        assert_eq!(found.map(|(start, _)| start), expected, "{warned}");
    }
}

#[tokio::test]
async fn creators_are_reported_as_owners() {
    let (_world, admin) = cluster().await;
    admin.create_user(request(ann_with(&[]))).await.unwrap();
    let warned = change(&admin, "policy", "create", |change| {
        change.create = true;
        change.new_version = Some(policy("s3:CreateBucket", "*"));
    })
    .await;
    assert!(warned.contains("creator owns"), "{warned}");
    change(&admin, "user", "ann", |user| {
        user.attach.push("create".to_owned());
    })
    .await;
    set_owner(&admin, "ann").await;
    let warned = change(&admin, "policy", "create", |change| {
        change.new_version = Some(policy("s3:GetObject", "other/*"));
    })
    .await;
    assert!(
        warned.contains("user ann keeps access to bucket through ownership"),
        "{warned}"
    );
}

#[tokio::test]
async fn service_accounts_are_named_with_their_parent() {
    let (_world, admin) = cluster().await;
    admin.create_user(request(ann_with(&["bucket"]))).await.unwrap();
    let account = ImportUserRequest {
        name: "LAPTOP".to_owned(),
        parent: Some("ann".to_owned()),
        policies: vec![policy("s3:*", "bucket/*")],
        session_policy: Some(policy("s3:GetObject", "bucket/*")),
        ..ImportUserRequest::default()
    };
    let service = admin.service().unwrap();
    Box::pin(service.import_user(&account)).await.unwrap();
    assert_eq!(access_of_ann(&admin).await.service_accounts, ["LAPTOP"]);

    change(&admin, "user", "LAPTOP", |user| {
        user.remove_tags.push("minio-parent".to_owned());
    })
    .await;
    assert!(access_of_ann(&admin).await.service_accounts.is_empty());
    assert_eq!(
        Box::pin(service.import_user(&account)).await.unwrap().state,
        "exists"
    );

    let disable = UserChange {
        disabled: Some(true),
        ..ann_with(&[])
    };
    let delete = DeleteUserRequest {
        name: "ann".to_owned(),
    };
    for warned in [
        warnings_of(admin.update_user(request(ann_with(&[])))).await,
        warnings_of(admin.update_user(request(disable))).await,
        warnings_of(admin.delete_user(request(delete))).await,
    ] {
        assert!(warned.contains("users disable LAPTOP"), "{warned}");
    }
}

#[tokio::test]
async fn ending_a_key_names_the_active_ones() {
    let (_world, admin) = cluster().await;
    admin.create_user(request(ann_with(&["bucket"]))).await.unwrap();
    let mut ids = Vec::new();
    for _ in 0..2 {
        let create = CreateAccessKeyRequest {
            user: "ann".to_owned(),
            ..CreateAccessKeyRequest::default()
        };
        let key = admin.create_access_key(request(create)).await.unwrap();
        ids.push(key.get_ref().access_key_id.clone());
    }
    let disable = UpdateAccessKeyRequest {
        id: ids[0].clone(),
        disabled: true,
    };
    let delete = |id: &str| request(DeleteAccessKeyRequest { id: id.to_owned() });
    for warned in [
        warnings_of(admin.update_access_key(request(disable))).await,
        warnings_of(admin.delete_access_key(delete(&ids[0]))).await,
    ] {
        assert!(warned.contains(&ids[1]) && !warned.contains(&ids[0]), "{warned}");
    }
    assert_eq!(warnings_of(admin.delete_access_key(delete(&ids[1]))).await, "");
}

#[tokio::test]
async fn a_key_that_reaches_nothing_gets_a_warning() {
    let (_world, admin) = cluster().await;
    admin.create_user(request(ann_with(&[]))).await.unwrap();
    let create = async |actions: &[&str], scopes: &[&str]| {
        let limits = CreateAccessKeyRequest {
            user: "ann".to_owned(),
            actions: actions.iter().map(ToString::to_string).collect(),
            scopes: scopes.iter().map(ToString::to_string).collect(),
            ..CreateAccessKeyRequest::default()
        };
        warnings_of(admin.create_access_key(request(limits))).await
    };
    assert!(create(&[], &[]).await.contains("reaches nothing"));

    let grant = EntityGrant::new("bucket/docs/".to_owned(), false);
    change(&admin, "user", "ann", |user| user.grant.push(grant)).await;
    assert_eq!(create(&[], &[]).await, "");
    assert_eq!(create(&["read"], &["bucket", "bucket/docs/2026/"]).await, "");
    assert!(create(&["write"], &[]).await.contains("reaches nothing"));
    let warned = create(&[], &["bucket/docs/", "bucket/dosc/", "bukcet"]).await;
    assert_eq!(warned.lines().count(), 2, "{warned}");
    assert!(warned.contains("dosc") && warned.contains("bukcet"), "{warned}");

    let creator = UserChange {
        create_buckets: Some(true),
        ..ann_with(&[])
    };
    admin.update_user(request(creator)).await.unwrap();
    assert_eq!(create(&["write"], &[]).await, "");
}
