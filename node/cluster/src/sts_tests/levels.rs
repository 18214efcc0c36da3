//! A feature level refuses the policies and settings that its release cannot parse, and the next one accepts them.

use node_common::chain;
use node_config::Loader;
use raft_types::commands::CreateBucket;
use raft_types::{BucketName, Command, PrincipalName};

use super::*;

async fn node_at(level: u32) -> Node {
    let world = Box::pin(World::at_level(level)).await;
    let create = CreateBucket {
        name: BucketName::new("bucket").unwrap(),
        owner: PrincipalName::new(PARENT.id).unwrap(),
    };
    world
        .metadata
        .execute(Command::CreateBucket(create))
        .await
        .unwrap();
    Box::pin(Node::on(world)).await
}

/// A policy with `ID`, and one with an Arn operator.
fn policies(has_principal: bool) -> [String; 2] {
    [("ID", "StringNotLike"), ("Id", "ArnNotEquals")].map(|(id, operator)| {
        let condition = json!({operator: {"s3:x-amz-server-side-encryption-aws-kms-key-id": "acme"}});
        let mut statement = json!({"Effect": "Deny", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::bucket/*", "Condition": condition});
        if has_principal {
            statement["Principal"] = json!("*");
        }
        json!({id: "name", "Statement": statement}).to_string()
    })
}

#[tokio::test]
async fn session_policy_syntax_needs_level_8() {
    for (level, expected) in [(7, "feature level 8"), (8, "<SessionToken>")] {
        let node = Box::pin(node_at(level)).await;
        let token = node.issuer.token(&json!({}));
        for policy in policies(false) {
            let response = node
                .sts(PARENT, &format!("Action=AssumeRole&Policy={policy}"))
                .await;
            assert!(response.contains(expected), "{response}");
            let form = format!("Action=AssumeRoleWithWebIdentity&WebIdentityToken={token}&Policy={policy}");
            let response = node.send("POST", "/", HeaderMap::new(), &form).await;
            assert!(response.contains(expected), "{response}");
        }
        drop(node.service);
        node.world.shutdown().await;
    }
}

#[tokio::test]
async fn bucket_policy_syntax_needs_level_8() {
    for level in [7, 8] {
        let node = Box::pin(node_at(level)).await;
        for policy in policies(true) {
            let target = "/bucket?policy=";
            let mut sent = headers(&[("host", "node"), ("content-type", "application/json")]);
            PARENT
                .signer("s3")
                .sign("PUT", target, &mut sent, &sha256_hex(policy.as_bytes()));
            let response = node.send("PUT", target, sent, &policy).await;
            assert_eq!(response.contains("upgrade finalize"), level == 7, "{response}");
            assert_eq!(response.is_empty(), level == 8, "{response}");
        }
        drop(node.service);
        node.world.shutdown().await;
    }
}

#[tokio::test]
async fn declared_policies_and_role_groups_need_level_8() {
    let role = "oidc:
  issuers: [{name: corp, url: 'https://id.example.com', audiences: [storage]}]
  roles: [{name: anns, issuer: corp, conditions: [{claim: sub, values: [ann]}], groups: [staff]}]";
    let declared = policies(true).map(|policy| format!("buckets: [{{name: bucket, policy: '{policy}'}}]"));
    for level in [7, 8] {
        let node = Box::pin(node_at(level)).await;
        for keys in declared.iter().map(String::as_str).chain([role]) {
            let yaml = format!("backends: [{{name: disk, path: /srv/holdfast}}]\n{keys}");
            let settings = Loader::new().text("test", &yaml).load().unwrap().config.cluster;
            let result = agreement(&node.world).validate(&settings);
            assert_eq!(result.is_ok(), level == 8, "{keys}: {result:?}");
            if let Err(error) = result {
                assert!(chain(&error).contains("feature level 8"), "{error:?}");
            }
        }
        drop(node.service);
        node.world.shutdown().await;
    }
}

#[tokio::test]
async fn unknown_actions_need_level_9() {
    for level in [8, 9] {
        let node = Box::pin(node_at(level)).await;
        let mut policy =
            json!({"Statement": {"Effect": "Allow", "Action": "s3:HeadBucket", "Resource": "*"}});
        let response = node
            .sts(PARENT, &format!("Action=AssumeRole&Policy={policy}"))
            .await;
        assert_eq!(response.contains("<SessionToken>"), level == 9, "{response}");

        policy["Statement"]["Principal"] = json!("*");
        let text = policy.to_string();
        let target = "/bucket?policy=";
        let mut sent = headers(&[("host", "node"), ("content-type", "application/json")]);
        PARENT
            .signer("s3")
            .sign("PUT", target, &mut sent, &sha256_hex(text.as_bytes()));
        let response = node.send("PUT", target, sent, &text).await;
        assert_eq!(response.contains("feature level 9"), level == 8, "{response}");
        assert_eq!(response.is_empty(), level == 9, "{response}");
        drop(node.service);
        node.world.shutdown().await;
    }
}
