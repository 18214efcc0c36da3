//! Input that real clients send and AWS accepts.

use api_s3::s3::{S3Config, ServerSideEncryption};

use super::support::ask::{ALICE, Ask, BOB, send};
use super::support::xml::values;
use super::support::{House, config};

fn house() -> House {
    let house = House::with_books();
    house.gateway.store("books", "k", "v");
    house
}

#[tokio::test]
async fn headers_and_parameters_that_ask_for_nothing_are_ignored() {
    let house = house();
    for query in ["", "?x-purpose=Snapshot", "?x-flag", "?cachebust=1"] {
        for ask in [
            Ask::put(&format!("/books/k{query}"), "v"),
            Ask::get(&format!("/books/k{query}")),
        ] {
            let ask = ask
                .header("x-amz-api-version", "2006-03-01")
                .header("x-amz-security-token", "");
            ask.ask(&house).await.expect(200);
        }
    }
    let listed = Ask::get("/books?list-type=2&metadata=true&continuation-token=")
        .ask(&house)
        .await
        .expect(200);
    assert_eq!(values(listed.text(), "Key"), ["k"]);
}

#[tokio::test]
async fn presigned_checksum_is_enforced_unless_of_empty_body() {
    let house = house();
    for (name, checksum, status) in [
        ("crc32", "AAAAAA%3D%3D", 200),
        ("sha1", "2jmj7l5rSw0yVb%2FvlWAYkK%2FYBwk%3D", 200),
        ("crc32", "NhCmhg%3D%3D", 200),
        ("crc32", "AAAAAQ%3D%3D", 400),
    ] {
        let target = format!("/books/k?x-amz-checksum-{name}={checksum}&x-amz-sdk-checksum-algorithm=CRC32");
        send(&house.service, Ask::put(&target, "hello").presign(ALICE, "60"))
            .await
            .expect(status);
    }
    let in_header = Ask::put("/books/k", "hello").header("x-amz-checksum-crc32", "AAAAAA==");
    in_header.ask(&house).await.expect_error(400, "BadDigest");
}

#[tokio::test]
async fn a_date_with_a_one_digit_day_is_a_condition() {
    let get = Ask::get("/books/k").header("if-unmodified-since", "Thu, 2 Jan 2020 04:05:06 GMT");
    get.ask(&house()).await.expect_error(412, "PreconditionFailed");
}

#[tokio::test]
async fn list_headers_are_returned_as_sent() {
    let house = house();
    for (lines, returned) in [
        (&["deflate, gzip"][..], "deflate, gzip"),
        (&["deflate", "gzip"], "deflate,gzip"),
    ] {
        let put = lines.iter().fold(Ask::put("/books/k", "v"), |put, line| {
            put.header("content-encoding", line)
        });
        put.ask(&house).await.expect(200);
        assert_eq!(
            Ask::head("/books/k").ask(&house).await.header("content-encoding"),
            Some(returned)
        );
    }
}

#[tokio::test]
async fn other_spellings_of_a_completion_are_read() {
    let house = house();
    let id = values(
        Ask::post("/books/k?uploads=true", "").ask(&house).await.text(),
        "UploadId",
    )
    .remove(0);
    let part = Ask::put(&format!("/books/k?partNumber=1&uploadId={id}"), "new")
        .ask(&house)
        .await;
    let document = format!(
        "<?xml version='1.0' encoding='ISO-8859-1'?><CompletedMultipartUpload><Part><ChecksumCRC32/><ETag>{}</ETag>\
         <Size>3</Size><PartNumber>1</PartNumber></Part></CompletedMultipartUpload>",
        part.header("etag").unwrap()
    );
    Ask::post(&format!("/books/k?uploadId={id}"), document)
        .ask(&house)
        .await
        .expect(200);
    assert_eq!(house.gateway.object("k").unwrap(), "new");
}

#[tokio::test]
async fn configurations_that_are_not_set_read_as_not_configured() {
    let house = house();
    for (name, code) in [
        ("policy", "NoSuchBucketPolicy"),
        ("cors", "NoSuchCORSConfiguration"),
        ("lifecycle", "NoSuchLifecycleConfiguration"),
        ("tagging", "NoSuchTagSet"),
        ("encryption", "ServerSideEncryptionConfigurationNotFoundError"),
        ("object-lock", "ObjectLockConfigurationNotFoundError"),
    ] {
        Ask::get(&format!("/books?{name}"))
            .ask(&house)
            .await
            .expect_error(404, code);
        Ask::get(&format!("/books?{name}"))
            .by(&house, BOB)
            .await
            .expect_error(403, "AccessDenied");
        Ask::get(&format!("/absent?{name}"))
            .ask(&house)
            .await
            .expect_error(404, "NoSuchBucket");
    }
    assert_eq!(
        values(Ask::get("/books/k?tagging").ask(&house).await.text(), "TagSet"),
        [""]
    );
    Ask::get("/books/absent?tagging")
        .ask(&house)
        .await
        .expect_error(404, "NoSuchKey");
    for target in ["/books/k?tagging", "/books?policy"] {
        Ask::delete(target).ask(&house).await.expect(204);
    }
    assert_eq!(house.gateway.object("k").unwrap(), "v");

    let encrypted = House::with(S3Config {
        encryption: ServerSideEncryption::Always,
        ..config()
    });
    encrypted.gateway.add_bucket("books", "alice");
    assert_eq!(
        values(
            Ask::get("/books?encryption").ask(&encrypted).await.text(),
            "SSEAlgorithm"
        ),
        ["AES256"]
    );
}

#[tokio::test]
async fn the_default_acl_is_private_and_can_be_put_back() {
    let house = house();
    for target in ["/books?acl", "/books/k?acl"] {
        let acl = Ask::get(target).ask(&house).await.expect(200).text().to_owned();
        assert_eq!(
            (values(&acl, "ID"), values(&acl, "Permission")),
            (vec!["alice".into(); 2], vec!["FULL_CONTROL".into()])
        );
        Ask::put(target, acl.clone()).ask(&house).await.expect(200);
        Ask::put(target, "")
            .header("x-amz-acl", "private")
            .ask(&house)
            .await
            .expect(200);
    }
    assert_eq!(house.gateway.object("k").unwrap(), "v");
}
