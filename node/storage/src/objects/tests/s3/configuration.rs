//! Bucket configurations read back as they were written.

use api_s3::port::Connection;
use api_s3::s3::ServerSideEncryption;

use super::support::ask::{ALICE, Ask, send};
use super::support::xml::values;
use super::support::{House, config};

const AES256: &str = "<ApplyServerSideEncryptionByDefault><SSEAlgorithm>AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault>";

fn encrypting() -> House {
    let mut config = config();
    config.encryption = ServerSideEncryption::Always;
    let house = House::with(config);
    house.gateway.add_bucket("books", "alice");
    house
}

fn put_encryption(rule: &str) -> Ask {
    let document =
        format!("<ServerSideEncryptionConfiguration><Rule>{rule}</Rule></ServerSideEncryptionConfiguration>");
    Ask::put("/books?encryption", document)
}

fn blocking(kind: &str) -> String {
    format!("<BlockedEncryptionTypes><EncryptionType>{kind}</EncryptionType></BlockedEncryptionTypes>")
}

#[tokio::test]
async fn a_bucket_is_created_with_tags() {
    let house = House::new();
    let create = |count| {
        let tags = "<Tag><Key>env</Key><Value>dev</Value></Tag>".repeat(count);
        Ask::put(
            "/books",
            format!("<CreateBucketConfiguration><Tags>{tags}</Tags></CreateBucketConfiguration>"),
        )
        .header("x-amz-object-ownership", "BucketOwnerEnforced")
    };
    create(2).ask(&house).await.expect_error(400, "InvalidTag");
    create(1).ask(&house).await.expect(200);
    let tags = Ask::get("/books?tagging").ask(&house).await;
    assert_eq!(values(tags.text(), "Value"), ["dev"]);
    Ask::get("/books?ownershipControls").ask(&house).await.expect(200);
}

#[tokio::test]
async fn the_transition_minimum_reads_back() {
    const HEADER: &str = "x-amz-transition-default-minimum-object-size";
    const RULES: &str = "<LifecycleConfiguration><Rule><Status>Enabled</Status>\
                         <Expiration><Days>1</Days></Expiration></Rule></LifecycleConfiguration>";
    let house = House::with_books();
    let put = || Ask::put("/books?lifecycle", RULES);
    for (request, expected) in [
        (
            put().header(HEADER, "varies_by_storage_class"),
            "varies_by_storage_class",
        ),
        (put(), "all_storage_classes_128K"),
    ] {
        assert_eq!(request.ask(&house).await.header(HEADER), Some(expected));
        let read = Ask::get("/books?lifecycle").ask(&house).await;
        assert_eq!(read.header(HEADER), Some(expected));
        assert!(read.text().ends_with("</LifecycleConfiguration>"));
    }
    put()
        .header(HEADER, "1")
        .ask(&house)
        .await
        .expect_error(400, "InvalidArgument");
}

#[tokio::test]
async fn the_encryption_rule_reads_back() {
    let house = encrypting();
    let get = || Ask::get("/books?encryption");
    let default = get().ask(&house).await.expect(200);
    let rule = format!(
        "{AES256}<BucketKeyEnabled>true</BucketKeyEnabled>{}",
        blocking("NONE")
    );
    put_encryption(&rule).ask(&house).await.expect(200);
    put_encryption(&blocking("ROT13"))
        .ask(&house)
        .await
        .expect_error(400, "MalformedXML");
    let with_key = AES256.replace(
        "<SSEAlgorithm>",
        "<KMSMasterKeyID>k</KMSMasterKeyID><SSEAlgorithm>",
    );
    put_encryption(&with_key)
        .ask(&house)
        .await
        .expect_error(400, "InvalidArgument");
    assert!(get().ask(&house).await.text().contains(&rule));
    Ask::delete("/books?encryption").ask(&house).await.expect(204);
    assert_eq!(get().ask(&house).await.text(), default.text());
}

#[tokio::test]
async fn blocking_sse_c_refuses_only_writes() {
    let house = House::with_books();
    let with_key = |ask: Ask| {
        let signed = ask
            .header("x-amz-server-side-encryption-customer-algorithm", "AES256")
            .header("x-amz-server-side-encryption-customer-key", "A".repeat(43) + "=")
            .header(
                "x-amz-server-side-encryption-customer-key-md5",
                "cLyPS3KoaSFGi/joRB3OUQ==",
            )
            .sign(ALICE);
        let mut request = signed.request;
        request.extensions_mut().insert(Connection {
            address: None,
            is_https: true,
        });
        send(&house.service, request)
    };
    with_key(Ask::put("/books/k", "old")).await.expect(200);
    put_encryption(&blocking("SSE-C")).ask(&house).await.expect(200);
    for write in [Ask::put("/books/k", "new"), Ask::post("/books/k?uploads", "")] {
        with_key(write).await.expect_error(403, "AccessDenied");
    }
    assert_eq!(with_key(Ask::get("/books/k")).await.body, "old");
    Ask::put("/books/k", "new").ask(&house).await.expect(200);
}

#[tokio::test]
async fn parts_name_the_default_encryption() {
    let house = encrypting();
    Ask::put("/books/source", "v").ask(&house).await.expect(200);
    let created = Ask::post("/books/k?uploads", "").ask(&house).await;
    let target = format!(
        "/books/k?partNumber=1&uploadId={}",
        values(created.text(), "UploadId")[0]
    );
    for part in [
        Ask::put(&target, "v"),
        Ask::put(&target, "").header("x-amz-copy-source", "books/source"),
    ] {
        let stored = part.ask(&house).await.expect(200);
        assert_eq!(stored.header("x-amz-server-side-encryption"), Some("AES256"));
    }
}

#[tokio::test]
async fn only_minio_js_gets_200_for_tags() {
    let house = House::with_books();
    for (agent, status) in [("MinIO (linux; x64) minio-js/8.0.5", 200), ("Boto3/1.45", 204)] {
        let put = Ask::put("/books?tagging", "<Tagging><TagSet/></Tagging>");
        put.header("user-agent", agent).ask(&house).await.expect(status);
    }
}

#[tokio::test]
async fn namespace_declarations_are_ignored() {
    let house = House::with_books();
    for (attribute, status) in [("xmlns:a='b'", 204), ("xmlns = ''", 204), ("a='b'", 400)] {
        let document = format!("<Tagging {attribute}><TagSet {attribute}/></Tagging>");
        Ask::put("/books?tagging", document)
            .ask(&house)
            .await
            .expect(status);
    }
}
