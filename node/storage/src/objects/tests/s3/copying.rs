//! CopyObject and UploadPartCopy.

use std::sync::Arc;
use std::time::Duration;

use api_s3::s3::{S3Config, S3Options, ServerSideEncryption};
use http_body_util::BodyExt as _;
use node_backend::fault::{Fault, When};
use node_backend::{BodyMemory, ErrorKind, Operation};
use tokio::sync::Notify;

use super::support::ask::{ALICE, Ask, BOB};
use super::support::xml::values;
use super::support::{House, config};
use crate::objects::BodyBudget;
use crate::testing::{Fate, Options, bytes};

const HELLO: &str = "\"5d41402abc4b2a76b9719d911017c592\"";

fn copy(from: &str, to: &str) -> Ask {
    Ask::put(to, "").header("x-amz-copy-source", from)
}

/// Alice owns `books` and `other`. `books/a` holds `hello`, with metadata and a CRC32.
async fn house_with(config: S3Config, options: Options) -> House {
    let house = House::with_options(config, S3Options::default(), options);
    house.gateway.add_bucket("books", "alice");
    house.gateway.add_bucket("other", "alice");
    let put = Ask::put("/books/a", "hello")
        .header("content-type", "text/plain")
        .header("x-amz-meta-color", "red")
        .header("x-amz-checksum-crc32", "NhCmhg==");
    put.ask(&house).await.expect(200);
    house
}

async fn house() -> House {
    house_with(
        S3Config {
            encryption: ServerSideEncryption::Always,
            ..config()
        },
        Options::default(),
    )
    .await
}

fn blobs(house: &House) -> usize {
    house.gateway.world().attempts_on(0).len()
}

#[tokio::test]
async fn a_copy_keeps_metadata_and_moves_bytes_only_across_buckets() {
    let house = house().await;
    for (to, stored) in [("/books/b", 1), ("/other/b", 2)] {
        let copied = copy("books/a", to)
            .header("x-amz-meta-color", "ignored")
            .ask(&house)
            .await
            .expect(200);
        assert_eq!(values(copied.text(), "ETag"), [HELLO]);
        assert_eq!(values(copied.text(), "ChecksumCRC32"), ["NhCmhg=="]);
        assert_eq!(copied.header("x-amz-server-side-encryption"), Some("AES256"));
        assert_eq!(blobs(&house), stored);
    }
    Ask::delete("/books/a").ask(&house).await.expect(204);
    for to in ["/books/b", "/other/b"] {
        let got = Ask::get(to).ask(&house).await.expect(200);
        let shown = (
            got.text(),
            got.header("content-type"),
            got.header("x-amz-meta-color"),
        );
        assert_eq!(shown, ("hello", Some("text/plain"), Some("red")));
    }
}

#[tokio::test]
async fn replace_sets_new_metadata_and_is_needed_to_copy_onto_itself() {
    let house = house().await;
    copy("/books/a", "/books/a")
        .ask(&house)
        .await
        .expect_error(400, "InvalidRequest");
    let unknown = copy("/books/a", "/books/b").header("x-amz-metadata-directive", "MERGE");
    unknown.ask(&house).await.expect_error(400, "InvalidArgument");
    for to in ["/other/a", "/books/a"] {
        let replace = copy("/books/a", to).header("x-amz-metadata-directive", "REPLACE");
        replace
            .header("x-amz-meta-size", "5")
            .ask(&house)
            .await
            .expect(200);
        let got = Ask::get(to).ask(&house).await.expect(200);
        let shown = (
            got.text(),
            got.header("x-amz-meta-size"),
            got.header("x-amz-meta-color"),
        );
        assert_eq!(shown, ("hello", Some("5"), None));
    }
}

#[tokio::test]
async fn another_checksum_algorithm_is_computed() {
    let house = house().await;
    let copied = copy("books/a", "/books/a")
        .header("x-amz-checksum-algorithm", "CRC32C")
        .ask(&house)
        .await
        .expect(200);
    assert_eq!(values(copied.text(), "ChecksumCRC32C"), ["mnG7TA=="]);
    assert_eq!(house.gateway.object("a").unwrap(), "hello");
}

#[tokio::test]
async fn the_source_is_url_encoded() {
    let house = house().await;
    house.gateway.store("books", "d/a b+c?versionId=1", "odd");
    house.gateway.store("books", "empty", "");
    for source in [
        "books/d/a%20b%2Bc%3FversionId%3D1",
        "%2Fbooks%2Fd%2Fa+b%2Bc%3FversionId%3D1?versionId=null",
    ] {
        copy(source, "/books/b").ask(&house).await.expect(200);
        assert_eq!(house.gateway.object("b").unwrap(), "odd");
    }
    copy("books/empty", "/other/empty").ask(&house).await.expect(200);
    for source in [
        "",
        "books",
        "books/",
        "books/%zz",
        "books/a?versionId=",
        "books/a?versionId=x",
    ] {
        copy(source, "/books/b")
            .ask(&house)
            .await
            .expect_error(400, "InvalidArgument");
    }
    for (source, code, element) in [
        ("books/absent", "NoSuchKey", "Key"),
        ("absent/a", "NoSuchBucket", "BucketName"),
    ] {
        let missing = copy(source, "/books/b").ask(&house).await;
        missing.expect_error(404, code);
        assert_eq!(values(missing.text(), element), ["absent"]);
    }
}

#[tokio::test]
async fn the_caller_needs_both_buckets() {
    let house = house().await;
    house.gateway.add_bucket("bobs", "bob");
    copy("books/a", "/bobs/a")
        .by(&house, BOB)
        .await
        .expect_error(403, "AccessDenied");
    copy("books/a", "/bobs/a")
        .by(&house, ALICE)
        .await
        .expect_error(403, "AccessDenied");
    let begun = Ask::post("/bobs/a?uploads", "").by(&house, BOB).await.expect(200);
    let part = format!(
        "/bobs/a?partNumber=1&uploadId={}",
        values(begun.text(), "UploadId")[0]
    );
    copy("books/a", &part)
        .by(&house, BOB)
        .await
        .expect_error(403, "AccessDenied");
    assert_eq!(house.gateway.contents().len(), 1);
}

#[tokio::test]
async fn conditions_apply_to_source_and_destination() {
    let house = house().await;
    let (past, future) = ("Thu, 2 Jan 2020 04:05:06 GMT", "Fri, 01 Jan 2100 00:00:00 GMT");
    for to in ["/books/b", "/other/b"] {
        for (name, fails, holds) in [
            ("x-amz-copy-source-if-match", "\"x\"", HELLO),
            ("x-amz-copy-source-if-none-match", HELLO, "\"x\""),
            ("x-amz-copy-source-if-modified-since", future, past),
            ("x-amz-copy-source-if-unmodified-since", past, future),
            ("if-match", "\"x\"", HELLO),
            ("if-none-match", "*", "\"x\""),
        ] {
            let failed = copy("books/a", to).header(name, fails).ask(&house).await;
            failed.expect_error(412, "PreconditionFailed");
            assert_eq!(values(failed.text(), "Condition")[0].to_lowercase(), name);
            copy("books/a", to)
                .header(name, holds)
                .ask(&house)
                .await
                .expect(200);
        }
    }
}

#[tokio::test]
async fn a_source_replaced_before_the_commit_is_read_again() {
    let house = house().await;
    let wire = &house.gateway.world().wire;
    wire.next("CopyReference", Fate::Held);
    let overwrite = async {
        wire.until_met(1).await;
        Ask::put("/books/a", "newer").ask(&house).await.expect(200);
        wire.release();
    };
    let (copied, ()) = tokio::join!(copy("books/a", "/books/b").ask(&house), overwrite);
    copied.expect(200);
    assert_eq!(house.gateway.object("b").unwrap(), "newer");
}

#[tokio::test]
async fn a_copy_onto_itself_never_undoes_a_concurrent_put() {
    for (command, header, value) in [
        ("CopyReference", "x-amz-metadata-directive", "REPLACE"),
        ("CommitObject", "x-amz-checksum-algorithm", "SHA1"),
    ] {
        let house = house().await;
        house.gateway.keep_versions("books");
        let wire = &house.gateway.world().wire;
        wire.next(command, Fate::Held);
        let overwrite = async {
            wire.until_met(1).await;
            Ask::put("/books/a", "newer").ask(&house).await.expect(200);
            wire.release();
        };
        let (copied, ()) = tokio::join!(
            copy("books/a", "/books/a").header(header, value).ask(&house),
            overwrite
        );
        copied.expect(200);
        assert_eq!(house.gateway.object("a").unwrap(), "newer");
    }
}

#[tokio::test]
async fn concurrent_copies_do_not_block_each_other_on_body_memory() {
    let options = Options {
        budget: BodyBudget::new(BodyMemory::new(4 << 20)),
        ..Options::default()
    };
    let house = house_with(config(), options).await;
    house.gateway.store("other", "source", bytes(1, 400_000));
    let copies = (0..12).map(|n| copy("other/source", &format!("/books/{n}")).ask(&house));
    for copied in futures_util::future::join_all(copies).await {
        assert_eq!(values(copied.expect(200).text(), "ETag").len(), 1);
    }
}

#[tokio::test]
async fn an_unreadable_source_is_a_server_error_and_stores_nothing() {
    let house = house().await;
    let script = &house.gateway.world().backends[0].script;
    script.on(
        Operation::Get,
        When::Always,
        Fault::FailBefore(|| ErrorKind::Unavailable),
    );
    copy("books/a", "/other/b")
        .ask(&house)
        .await
        .expect_error(503, "ServiceUnavailable");
    assert_eq!(house.gateway.contents().len(), 1);

    let read = Ask::get("/books/a").ask(&house).await;
    read.expect_error(503, "ServiceUnavailable");
    assert!(read.text().contains("data cannot be read"), "{}", read.text());
    assert_eq!(read.header("retry-after"), Some("1"));
}

#[tokio::test]
async fn a_slow_copy_larger_than_all_body_memory_keeps_its_connection_alive() {
    let mut config = config();
    config.limits.keep_alive = Duration::from_millis(5);
    let options = Options {
        budget: BodyBudget::new(BodyMemory::new(4 << 20)),
        ..Options::default()
    };
    let (house, body) = (house_with(config, options).await, bytes(1, 6 << 20));
    house.gateway.store("other", "large", body.clone());
    let gate = Arc::new(Notify::new());
    house.gateway.state().hold = Some(Arc::clone(&gate));
    let begun = Box::pin(
        house
            .service
            .handle(copy("other/large", "/books/large").sign(ALICE).request),
    )
    .await;
    assert_eq!(begun.status(), 200);
    gate.notify_one();
    let text = begun.into_body().collect().await.unwrap().to_bytes();
    assert_eq!(values(std::str::from_utf8(&text).unwrap(), "ETag").len(), 1);
    assert!(house.gateway.object("large").unwrap() == body);
}

#[tokio::test]
async fn ranges_are_copied_into_parts_and_the_result_is_copied_by_reference() {
    let (house, body) = (house().await, bytes(1, 6 << 20));
    house.gateway.store("other", "large", body.clone());
    let begin = Ask::post("/books/k?uploads", "").header("x-amz-checksum-algorithm", "CRC32");
    let id = values(begin.ask(&house).await.expect(200).text(), "UploadId").remove(0);
    let part = |number, from| copy(from, &format!("/books/k?partNumber={number}&uploadId={id}"));
    let ranged = |range| {
        part(1, "other/large")
            .header("x-amz-copy-source-range", range)
            .ask(&house)
    };
    for range in [
        "0-1",
        "bytes=1-0",
        "bytes=0-",
        "bytes=-5",
        "bytes=0-1,3-4",
        "bytes=0-18446744073709551615",
    ] {
        ranged(range).await.expect_error(400, "InvalidArgument");
    }
    ranged("bytes=0-6291456").await.expect_error(416, "InvalidRange");
    let first = ranged("bytes=10-5242889").await.expect(200);
    let second = part(2, "books/a").ask(&house).await.expect(200);
    assert_eq!(values(second.text(), "ChecksumCRC32"), ["NhCmhg=="]);
    let listed = |(number, copied): (u32, &str)| {
        format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>",
            values(copied, "ETag")[0]
        )
    };
    let parts: String = (1..).zip([first.text(), second.text()]).map(listed).collect();
    let document = format!("<CompleteMultipartUpload>{parts}</CompleteMultipartUpload>");
    Ask::post(&format!("/books/k?uploadId={id}"), document)
        .ask(&house)
        .await
        .expect(200);

    let before = blobs(&house);
    copy("books/k", "/books/moved").ask(&house).await.expect(200);
    Ask::delete("/books/k").ask(&house).await.expect(204);
    assert_eq!(blobs(&house), before);
    assert!(house.gateway.object("moved").unwrap() == [&body[10..5_242_890], b"hello"].concat());
}

#[tokio::test]
async fn a_slow_copy_reports_its_named_key() {
    const SSE: &str = "x-amz-server-side-encryption";
    let mut config = config();
    config.encryption = ServerSideEncryption::Always;
    config.limits.keep_alive = Duration::from_millis(50);
    let memory = BodyMemory::new(16 << 20);
    let options = Options {
        budget: BodyBudget::new(memory.clone()),
        ..Options::default()
    };
    let house = house_with(config, options).await;
    let _all = memory.take(memory.size() - memory.in_use()).await;
    // The copy waits for memory. On a busy machine, its headers can leave before it has chosen the key.
    for _ in 0..100 {
        let ask = copy("books/a", "/books/b").header(SSE, "aws:kms");
        let begun = Box::pin(house.service.handle(ask.sign(ALICE).request)).await;
        if begun.headers().get(SSE).is_some_and(|value| value == "aws:kms") {
            return;
        }
    }
    panic!("no response named the encryption");
}
