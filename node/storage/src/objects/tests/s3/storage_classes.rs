//! Selecting a storage class.

use api_s3::s3::S3Options;
use aws_lc_rs::hmac;
use base64::prelude::{BASE64_STANDARD, Engine as _};
use node_common::{BucketOverrides, ClassDefinition};
use raft_types::records::StorageClass;

use super::support::ask::{ALICE, Ask, send};
use super::support::xml::values;
use super::support::{House, config};
use crate::testing::Options;

const CLASS: &str = "x-amz-storage-class";

/// `GLACIER` has the first of two backends, which `pack` would otherwise fill.
fn house(default: StorageClass) -> House {
    let options = Options {
        backends: 2,
        ..Options::default()
    };
    let house = House::with_options(config(), S3Options::default(), options);
    house.gateway.add_bucket("books", "alice");
    house.gateway.world().change_policy(|policy| {
        let cold = ClassDefinition {
            backends: Some(vec!["memory-1".parse().unwrap()]),
            ..ClassDefinition::default()
        };
        policy.classes.defined.insert(StorageClass::Glacier, cold);
        policy.classes.default = default;
    });
    house
}

fn stored(house: &House) -> [usize; 2] {
    [0, 1].map(|backend| house.gateway.world().attempts_on(backend).len())
}

#[tokio::test]
async fn the_header_overrides_the_default() {
    for (default, sent, shown, blobs) in [
        (StorageClass::Standard, None, None, [0, 1]),
        (StorageClass::Standard, Some("GLACIER"), Some("GLACIER"), [1, 0]),
        (StorageClass::Standard, Some("SNOW"), Some("SNOW"), [0, 1]),
        (StorageClass::Glacier, None, Some("GLACIER"), [1, 0]),
        (StorageClass::Glacier, Some("STANDARD"), None, [0, 1]),
    ] {
        let house = house(default);
        let mut put = Ask::put("/books/a", "hello");
        if let Some(class) = sent {
            put = put.header(CLASS, class);
        }
        put.ask(&house).await.expect(200);
        assert_eq!(stored(&house), blobs, "{default} {sent:?}");
        let got = Ask::get("/books/a").ask(&house).await.expect(200);
        assert_eq!(got.header(CLASS), shown);
        assert_eq!(got.header("x-amz-restore").is_some(), shown == Some("GLACIER"));
    }
}

#[tokio::test]
async fn parts_follow_their_upload() {
    let house = house(StorageClass::Standard);
    let create = Ask::post("/books/a?uploads", "").header(CLASS, "GLACIER");
    let created = create.ask(&house).await.expect(200);
    let id = values(created.text(), "UploadId").remove(0);
    let part = Ask::put(&format!("/books/a?partNumber=1&uploadId={id}"), "hello");
    part.ask(&house).await.expect(200);
    assert_eq!(stored(&house), [1, 0]);
    for target in [format!("/books/a?uploadId={id}"), "/books?uploads".to_owned()] {
        let listed = Ask::get(&target).ask(&house).await.expect(200);
        assert_eq!(values(listed.text(), "StorageClass"), ["GLACIER"]);
    }
}

#[tokio::test]
async fn a_class_needs_a_backend_of_the_bucket() {
    let house = house(StorageClass::Standard);
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Transition><Days>1</Days>\
        <StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>";
    let put_rules = || Ask::put("/books?lifecycle", rules).with_md5();
    put_rules().ask(&house).await.expect(200);
    house.gateway.world().change_policy(|policy| {
        let own = BucketOverrides {
            backends: Some(vec!["memory-2".parse().unwrap()]),
            ..BucketOverrides::default()
        };
        policy.buckets.insert("books".parse().unwrap(), own);
    });
    for request in [put_rules(), Ask::put("/books/a", "x").header(CLASS, "GLACIER")] {
        request.ask(&house).await.expect_error(400, "InvalidStorageClass");
    }
}

/// The placement of each current version, by bucket and key.
fn placements(house: &House) -> Vec<StorageClass> {
    let objects = house.gateway.world().rows().current.into_values();
    objects.map(|object| object.placement).collect()
}

#[tokio::test]
async fn a_copy_has_its_own_class() {
    let house = house(StorageClass::Standard);
    house.gateway.add_bucket("other", "alice");
    Ask::put("/books/a", "hello").ask(&house).await.expect(200);
    let copy = |target: &str| Ask::put(target, "").header("x-amz-copy-source", "/books/a");
    for target in ["/books/a", "/other/c"] {
        copy(target)
            .header(CLASS, "GLACIER")
            .ask(&house)
            .await
            .expect(200);
    }
    copy("/books/b").ask(&house).await.expect(200);
    assert_eq!(
        placements(&house),
        [
            StorageClass::Glacier,
            StorageClass::Standard,
            StorageClass::Glacier
        ]
    );
    // Only the copy into another bucket writes bytes.
    assert_eq!(stored(&house), [1, 1]);
}

#[tokio::test]
async fn a_form_selects_the_class() {
    let house = house(StorageClass::Standard);
    let conditions =
        serde_json::json!([{"bucket": "books"}, {"key": "a"}, {"x-amz-storage-class": "GLACIER"}]);
    let policy = serde_json::json!({"expiration": "2100-01-01T00:00:00Z", "conditions": conditions});
    let policy = BASE64_STANDARD.encode(policy.to_string());
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, ALICE.secret.as_bytes());
    let signature = BASE64_STANDARD.encode(hmac::sign(&key, policy.as_bytes()));
    let fields = [
        ("key", "a"),
        (CLASS, "GLACIER"),
        ("AWSAccessKeyId", ALICE.access_key),
        ("policy", &policy),
        ("signature", &signature),
        ("file", "hello"),
    ];
    let parts = fields.map(|(name, value)| {
        format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    });
    let form = Ask::post("/books", parts.concat() + "--b--\r\n")
        .header("content-type", "multipart/form-data; boundary=b");
    send(&house.service, form.unsigned()).await.expect(204);
    assert_eq!(placements(&house), [StorageClass::Glacier]);
    assert_eq!(stored(&house), [1, 0]);
}

#[tokio::test]
async fn a_write_outlives_its_class() {
    let house = house(StorageClass::Standard);
    let create = Ask::post("/books/a?uploads", "").header(CLASS, "GLACIER");
    let created = create.ask(&house).await.expect(200);
    let id = values(created.text(), "UploadId").remove(0);
    house.gateway.world().change_policy(|policy| {
        let standard = ClassDefinition {
            factor: Some(2),
            ..ClassDefinition::default()
        };
        policy.classes.defined = [(StorageClass::Standard, standard)].into();
    });
    let part = Ask::put(&format!("/books/a?partNumber=1&uploadId={id}"), "hello");
    part.ask(&house).await.expect(200);
    assert_eq!(stored(&house), [1, 1]);
}
