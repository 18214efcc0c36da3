//! SSE-KMS over HTTP.

use api_s3::s3::ServerSideEncryption;
use raft_machine::{named_keys, queries};
use raft_types::PrincipalName;
use raft_types::named_key::{Grantee, KeyName};
use serde_json::json;

use super::support::ask::{Answer, Ask, BOB, send};
use super::support::xml::values;
use super::support::{House, config};
use crate::objects::encryption::sealed;

const SSE: &str = "x-amz-server-side-encryption";
const KEY_ID: &str = "x-amz-server-side-encryption-aws-kms-key-id";
const CONTEXT: &str = "x-amz-server-side-encryption-context";
const SPELLINGS: [&str; 4] = [
    "red",
    "alias/red",
    "arn:aws:kms:red",
    "arn:aws:kms:us-east-1:000000000000:key/red",
];

/// Alice has grants on `red` and `blue`, but not on `foreign`.
pub(super) async fn with_keys() -> House {
    let mut config = config();
    config.encryption = ServerSideEncryption::Always;
    let house = House::with(config);
    house.gateway.add_bucket("books", "alice");
    let keys = &house.gateway.world().gateway.parts.keys;
    for name in ["red", "blue", "foreign"] {
        let key = KeyName::new(name).unwrap();
        keys.create_named(&key, None).await.unwrap();
        if name != "foreign" {
            let alice = Grantee::User(PrincipalName::new("alice").unwrap());
            keys.grant_named(&key, alice, true).await.unwrap();
        }
    }
    house
}

pub(super) fn under(id: &str, ask: Ask) -> Ask {
    ask.header(SSE, "aws:kms").header(KEY_ID, id)
}

fn put() -> Ask {
    Ask::put("/books/k", "hello")
}

fn copy(target: &str) -> Ask {
    Ask::put(target, "").header("x-amz-copy-source", "books/k")
}

fn set_default(id: &str) -> Ask {
    let rule = format!(
        "<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault>\
         <SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>{id}</KMSMasterKeyID>\
         </ApplyServerSideEncryptionByDefault></Rule></ServerSideEncryptionConfiguration>"
    );
    Ask::put("/books?encryption", rule)
}

async fn expect_key(house: &House, ask: Ask, id: Option<&str>) -> Answer {
    let answer = Box::pin(ask.ask(house)).await.expect(200);
    assert_eq!(answer.header(SSE), Some(id.map_or("AES256", |_| "aws:kms")));
    assert_eq!(answer.header(KEY_ID), id);
    answer
}

/// The named key of an object's blobs.
fn blob_key(house: &House, key: &str) -> Option<String> {
    let view = house.gateway.world().metadata.local();
    let (bucket, _) = queries::bucket_by_name(&view, &"books".parse().unwrap())
        .unwrap()
        .unwrap();
    let object = queries::current(&view, bucket, &key.parse().unwrap())
        .unwrap()
        .unwrap();
    named_keys::of_object(&view, &object)
        .unwrap()
        .map(|name| name.to_string())
}

/// Otherwise the key check and the read each look the blob up.
#[tokio::test]
async fn a_read_keeps_the_blob_row_in_a_bucket_that_has_only_named_keys() {
    let house = with_keys().await;
    expect_key(&house, under("red", put()), Some("red")).await;
    let view = house.gateway.world().metadata.local();
    let (id, bucket) = queries::bucket_by_name(&view, &"books".parse().unwrap())
        .unwrap()
        .unwrap();
    assert_eq!(bucket.key_version, None);
    let object = queries::current(&view, id, &"k".parse().unwrap())
        .unwrap()
        .unwrap();
    let shown = sealed::of_version(&view, &bucket, &object).unwrap();
    assert!(shown.looked_at.is_some());
}

#[tokio::test]
async fn key_ids_read_back_and_bad_ones_are_refused() {
    let house = with_keys().await;
    for id in SPELLINGS {
        let stored = expect_key(&house, under(id, put()).header(CONTEXT, "eyJhIjoiYiJ9"), Some(id)).await;
        assert_eq!(stored.header(CONTEXT), Some("eyJhIjoiYiJ9"));
        assert_eq!(
            expect_key(&house, Ask::get("/books/k"), Some(id)).await.body,
            "hello"
        );
        assert_eq!(blob_key(&house, "k").as_deref(), Some("red"));
    }
    expect_key(&house, put().header(SSE, "aws:kms"), Some("default")).await;
    for id in ["foreign", "missing"] {
        for ask in [under(id, put()), set_default(id)] {
            ask.ask(&house).await.expect_error(403, "AccessDenied");
        }
    }
    for ask in [
        under("blue/red", put()),
        under("red", put()).header(CONTEXT, "W10="),
        put().header(CONTEXT, "e30="),
    ] {
        ask.ask(&house).await.expect_error(400, "InvalidArgument");
    }
}

#[tokio::test]
async fn a_copy_shares_blobs_only_under_the_same_key() {
    let house = with_keys().await;
    expect_key(&house, under("red", put()), Some("red")).await;
    for id in [Some("red"), Some("blue"), None] {
        let ask = id.map_or(copy("/books/copy"), |id| under(id, copy("/books/copy")));
        expect_key(&house, ask, id).await;
        assert_eq!(
            expect_key(&house, Ask::get("/books/copy"), id).await.body,
            "hello"
        );
        assert_eq!(blob_key(&house, "copy").as_deref(), id);
        let contents = house.gateway.contents();
        assert_eq!(contents["books/k"] == contents["books/copy"], id == Some("red"));
    }
}

#[tokio::test]
async fn an_upload_keeps_the_default_key_of_its_creation() {
    let house = with_keys().await;
    set_default("red").ask(&house).await.expect(200);
    let rule = Ask::get("/books?encryption").ask(&house).await;
    assert!(rule.text().contains("<KMSMasterKeyID>red<"));
    expect_key(&house, put(), Some("red")).await;
    expect_key(&house, put().header(SSE, "AES256"), None).await;
    let created = expect_key(&house, Ask::post("/books/parts?uploads", ""), Some("red")).await;
    set_default("blue").ask(&house).await.expect(200);
    let upload = format!("/books/parts?uploadId={}", values(created.text(), "UploadId")[0]);
    let part = format!("{upload}&partNumber=1");
    expect_key(&house, copy(&part), Some("red")).await;
    let stored = expect_key(&house, under("blue", Ask::put(&part, "part")), Some("red")).await;
    let list = format!(
        "<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{}</ETag></Part></CompleteMultipartUpload>",
        stored.header("etag").unwrap()
    );
    for _ in 0..2 {
        expect_key(&house, Ask::post(&upload, list.clone()), Some("red")).await;
    }
    assert_eq!(blob_key(&house, "parts").as_deref(), Some("red"));
}

#[tokio::test]
async fn a_disabled_key_fails_only_its_own_content() {
    let house = with_keys().await;
    expect_key(&house, under("red", put()), Some("red")).await;
    expect_key(&house, under("red", Ask::put("/books/empty", "")), Some("red")).await;
    let keys = &house.gateway.world().gateway.parts.keys;
    keys.enable_named(&KeyName::new("red").unwrap(), false)
        .await
        .unwrap();
    for ask in [
        Ask::get("/books/k"),
        Ask::get("/books/empty"),
        copy("/books/copy"),
        under("red", put()),
    ] {
        let refused = ask.ask(&house).await;
        refused.expect_error(400, "InvalidRequest");
        assert!(refused.text().contains("disabled"));
    }
    expect_key(&house, Ask::head("/books/k"), Some("red")).await;
    expect_key(&house, under("blue", put()), Some("blue")).await;
}

#[tokio::test]
async fn a_policy_denies_every_spelling_and_replaces_no_grant() {
    let house = with_keys().await;
    expect_key(&house, under("blue", put()), Some("blue")).await;
    let objects = "arn:aws:s3:::books/*";
    let denied = json!({"s3:x-amz-server-side-encryption-aws-kms-key-id": [SPELLINGS[3], "alias/aws/s3"]});
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": objects},
        {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": objects, "Condition": {"StringEquals": denied}},
    ]});
    Ask::put("/books?policy", policy.to_string())
        .ask(&house)
        .await
        .expect(204);
    for id in SPELLINGS.into_iter().chain([""]) {
        under(id, put())
            .ask(&house)
            .await
            .expect_error(403, "AccessDenied");
    }
    Ask::head("/books/k").by(&house, BOB).await.expect(200);
    Ask::get("/books/k")
        .by(&house, BOB)
        .await
        .expect_error(403, "AccessDenied");
}

#[tokio::test]
async fn anonymous_requests_use_no_key() {
    let house = with_keys().await;
    let policy = json!({"Version": "2012-10-17", "Statement": [
        {"Effect": "Allow", "Principal": "*", "Action": ["s3:GetObject", "s3:PutObject"], "Resource": "arn:aws:s3:::books/*"},
    ]});
    Ask::put("/books?policy", policy.to_string())
        .ask(&house)
        .await
        .expect(204);
    set_default("default").ask(&house).await.expect(200);
    for ask in [put().header(SSE, "AES256"), Ask::get("/books/k")] {
        send(&house.service, ask.unsigned()).await.expect(200);
    }
    expect_key(&house, put(), Some("default")).await;
    let created = expect_key(&house, Ask::post("/books/k?uploads", ""), Some("default")).await;
    let part = format!(
        "/books/k?partNumber=1&uploadId={}",
        values(created.text(), "UploadId")[0]
    );
    for ask in [
        Ask::get("/books/k"),
        Ask::head("/books/k"),
        copy("/books/copy").header(SSE, "AES256"),
        put(),
        under("default", put()),
        Ask::post("/books/k?uploads", ""),
        Ask::put(&part, "part"),
    ] {
        send(&house.service, ask.unsigned()).await.expect(403);
    }
}
