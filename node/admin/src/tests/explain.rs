//! The `Explain` service.

use std::sync::Arc;

use api_admin::proto::explain_server::Explain;
use api_admin::proto::{AccessDecision, ExplainAccessRequest, ListAccessRequest};
use node_identity::grants::Grants;
use node_storage::testing::{Options, World, bytes};
use raft_machine::queries;
use raft_types::records::{BucketDocument, BucketDocumentKind};
use raft_types::secrets::{ChangeSecrets, Credential, Revoke};
use tonic::{Request, Status};

use super::{admin_service, file};
use crate::Administrator;

const SETTINGS: &str = "
backends: [{name: memory-1, type: memory}]
users:
  - {access_key: tester, secret_key: secret-of-tester, allowed_buckets: ['*']}
  - {access_key: member, secret_key: secret-of-member, allowed_buckets: [bucket]}
  - {access_key: reader, secret_key: secret-of-reader, allowed_buckets: [bucket], actions: [read]}
  - {access_key: stranger, secret_key: secret-of-stranger, allowed_buckets: [other]}
";
const POLICY: &str = r#"{"Statement": [
    {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::bucket/public/*"},
    {"Sid": "OnlyTls", "Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "arn:aws:s3:::bucket/*",
     "Condition": {"Bool": {"aws:SecureTransport": "false"}}}
]}"#;

async fn start() -> (World, Administrator) {
    let settings = file(SETTINGS);
    let options = Options {
        access: Some(Arc::new(Grants::of(&settings))),
        ..Options::default()
    };
    let world = Box::pin(World::empty(options)).await;
    let service = admin_service(&world);
    Box::pin(service.agreement.reach(&settings)).await.unwrap();
    world.create_bucket().await;
    world.put("public/a", &bytes(1, 10)).await.unwrap();
    let found = queries::bucket_by_name(&world.metadata.local(), &"bucket".parse().unwrap());
    let (bucket, _) = found.unwrap().unwrap();
    let policy = BucketDocument {
        kind: BucketDocumentKind::Policy,
        text: POLICY.to_owned(),
    };
    service
        .configure_bucket(&world.metadata.local(), bucket, Some(policy), None)
        .await
        .unwrap();
    let admin = Administrator::default();
    admin.open(service);
    (world, admin)
}

/// Anonymous if `user` is empty.
fn request(user: &str, action: &str, resource: &str) -> ExplainAccessRequest {
    let (bucket, key) = resource.split_once('/').unwrap_or((resource, ""));
    ExplainAccessRequest {
        user: (!user.is_empty()).then(|| user.to_owned()),
        action: action.to_owned(),
        bucket: bucket.to_owned(),
        key: key.to_owned(),
        ..ExplainAccessRequest::default()
    }
}

async fn explain(admin: &Administrator, request: ExplainAccessRequest) -> Result<AccessDecision, Status> {
    let response = admin.explain_access(Request::new(request)).await?;
    Ok(response.into_inner().decisions.remove(0))
}

#[tokio::test]
async fn names_a_revoked_key_of_the_settings() {
    let (world, admin) = Box::pin(start()).await;
    // The world's policy lacks this key, as that of a node lacks a revoked one.
    let settings = file(&format!(
        "{SETTINGS}  - {{access_key: old, secret_key: secret-of-old, allowed_buckets: [bucket]}}\n"
    ));
    Box::pin(admin.service().unwrap().agreement.reach(&settings))
        .await
        .unwrap();
    let ids = vec![Credential::AccessKey("old").id()];
    let revoke = ChangeSecrets::Revoke(Revoke { ids }).command();
    world.metadata.execute(revoke).await.unwrap();
    let decision = explain(&admin, request("old", "GetObject", "bucket/public/a")).await;
    assert_eq!(decision.unwrap().cause, "key_revoked");
    world.shutdown().await;
}

#[tokio::test]
async fn names_the_cause() {
    let (world, admin) = Box::pin(start()).await;
    for (user, action, resource, allowed, cause) in [
        ("member", "s3:PutObject", "bucket/a", true, "member"),
        ("member", "listbucket", "bucket", true, "member"),
        ("member", "DeleteBucket", "bucket", false, "not_owner"),
        ("member", "PutBucketPolicy", "bucket", false, "no_grant"),
        ("member", "GetObject", "missing/a", false, "no_such_bucket"),
        ("member", "CreateBucket", "fresh", false, "create_buckets"),
        ("tester", "CreateBucket", "fresh", true, "create_buckets"),
        ("tester", "CreateBucket", "bucket", false, "name_taken"),
        ("tester", "PutBucketPolicy", "bucket", true, "exempt"),
        ("reader", "PutObject", "bucket/a", false, "key_limits"),
        ("stranger", "GetObject", "bucket/a", false, "no_grant"),
        ("", "GetObject", "bucket/public/a", true, "policy_allow"),
        ("", "GetObject", "bucket/public/b", false, "no_such_key"),
        ("", "GetBucketAcl", "bucket", false, "anonymous"),
    ] {
        let decision = explain(&admin, request(user, action, resource)).await.unwrap();
        let actual = (decision.allowed, decision.cause.as_str());
        assert_eq!(actual, (allowed, cause), "{user} {action} {resource}");
    }
    world.finish().await;
}

#[tokio::test]
async fn quotes_the_deciding_statement() {
    let (world, admin) = Box::pin(start()).await;
    let mut plain = request("member", "GetObject", "bucket/public/a");
    plain.plain_http = true;
    let decision = explain(&admin, plain).await.unwrap();
    assert_eq!(decision.cause, "policy_deny");
    assert!(decision.reason.starts_with("Statement 2 "), "{decision:?}");
    assert!(!decision.reason.contains("assumed"), "{decision:?}");
    assert!(decision.statement.unwrap().contains("OnlyTls"));
    let secure = explain(&admin, request("member", "GetObject", "bucket/public/a"))
        .await
        .unwrap();
    assert!(
        secure.allowed && secure.reason.contains("assumed TLS"),
        "{secure:?}"
    );
    world.finish().await;
}

#[tokio::test]
async fn bad_input_names_the_remedy() {
    let (world, admin) = Box::pin(start()).await;
    let changed = |change: fn(&mut ExplainAccessRequest)| {
        let mut request = request("member", "GetObject", "bucket/a");
        change(&mut request);
        request
    };
    for (request, expected) in [
        (request("missing", "GetObject", "bucket/a"), "no user missing"),
        (request("member", "Fly", "bucket/a"), "such as GetObject"),
        (request("member", "GetObject", "bucket"), "name its key"),
        (request("member", "GetBucketAcl", "bucket/a"), "leave the key out"),
        (changed(|request| request.key = "k".repeat(1_025)), "1,024 bytes"),
        (changed(|request| request.size = Some(u64::MAX)), "1 PiB"),
        (changed(|request| request.role = Some("x".into())), "only one"),
        (
            changed(|request| request.source_ip = Some("x".into())),
            "IP address",
        ),
        (
            changed(|request| request.version = Some("x".into())),
            "version id",
        ),
    ] {
        let status = explain(&admin, request).await.unwrap_err();
        assert!(status.message().contains(expected), "{status:?}");
    }
    world.finish().await;
}

#[tokio::test]
async fn bucket_lists_public_access_once_and_obeys_key_limits() {
    let (world, admin) = Box::pin(start()).await;
    let request = ListAccessRequest {
        bucket: Some("bucket".to_owned()),
        ..ListAccessRequest::default()
    };
    let list = admin
        .list_access(Request::new(request))
        .await
        .unwrap()
        .into_inner();
    let rows_of = |holder: &str| {
        let own = list.entries.iter().filter(|entry| entry.holder.contains(holder));
        Vec::from_iter(own.map(|entry| format!("{}: {}", entry.place, entry.summary)))
    };
    assert_eq!(rows_of("everyone"), ["bucket/public/*: read"]);
    assert_eq!(rows_of("reader"), ["bucket: read"]);
    assert!(
        rows_of("stranger").is_empty() && rows_of("every user").is_empty(),
        "{list:?}"
    );
    assert_eq!(list.entries[0].limits, ["a Deny of the bucket policy may apply"]);
    world.finish().await;
}
