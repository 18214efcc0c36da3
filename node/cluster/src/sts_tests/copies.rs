//! Copies by sessions that may not read tags.

use raft_machine::queries;
use raft_types::commands::{BucketTarget, ConfigureBucket};
use raft_types::records::{BucketDocument, BucketDocumentKind};
use raft_types::{Command, Outcome};

use super::*;

async fn put(node: &Node, key: Key<'_>, target: &str, header: (&'static str, &str)) -> String {
    let mut sent = headers(&[("host", "node"), ("x-amz-security-token", key.token), header]);
    key.signer("s3").sign("PUT", target, &mut sent, &sha256_hex(b""));
    node.send("PUT", target, sent, "").await
}

#[tokio::test]
async fn a_sessions_copy_reveals_no_tags_to_its_parent() {
    let node = Node::start().await;
    let found = queries::bucket_by_name(&node.world.metadata.local(), &"bucket".parse().unwrap());
    let deny = json!({"Effect": "Deny", "Principal": "*", "Action": "s3:GetObject*Tagging", "Resource": "arn:aws:s3:::bucket/hidden*"});
    let command = Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(found.unwrap().unwrap().0),
        documents: vec![BucketDocument {
            kind: BucketDocumentKind::Policy,
            text: json!({"Statement": deny}).to_string(),
        }],
        lock: None,
    }));
    assert_eq!(node.world.metadata.execute(command).await, Ok(Outcome::Done));
    let policy = json!({"Statement": {"Effect": "Allow", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": "*"}});
    let issued = node
        .sts(PARENT, &format!("Action=AssumeRole&Policy={policy}"))
        .await;
    for (source, target, expected) in [
        ("/bucket/hidden", "/bucket/copy", "s3:GetObjectTagging"),
        ("/bucket/hidden", "/bucket/hidden-copy", "<ETag>"),
        ("/bucket/open", "/bucket/copy", "<ETag>"),
    ] {
        assert_eq!(
            put(&node, PARENT, source, ("x-amz-tagging", "class=secret")).await,
            ""
        );
        let response = put(&node, Key::of(&issued), target, ("x-amz-copy-source", source)).await;
        assert!(response.contains(expected), "{source} to {target}: {response}");
    }
    node.finish().await;
}
