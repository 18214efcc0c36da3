//! Tags, storage classes, Object Lock and SSE-C.

use api_s3::port::Connection;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use md5::{Digest as _, Md5};
use node_backend::fault::{Fault, When};
use node_backend::{ErrorKind, Operation};
use raft_types::MillisUtc;

use super::support::House;
use super::support::ask::{ALICE, Answer, Ask, send};
use super::support::xml::values;
use crate::testing::bytes;

#[tokio::test]
async fn a_copy_takes_the_tags_but_not_the_storage_class() {
    let house = House::with_books();
    house.gateway.add_bucket("other", "alice");
    Ask::put("/books/a", "text")
        .header("x-amz-tagging", "b=2&a=x%20y")
        .header("x-amz-storage-class", "GLACIER")
        .ask(&house)
        .await
        .expect(200);
    assert_eq!(
        Ask::head("/books/a")
            .ask(&house)
            .await
            .header("x-amz-storage-class"),
        Some("GLACIER")
    );
    for (target, directive, expected) in [
        ("/books/b", "COPY", &["x y", "2"][..]),
        ("/other/b", "COPY", &["x y", "2"]),
        ("/books/c", "REPLACE", &[]),
    ] {
        Ask::put(target, "")
            .header("x-amz-copy-source", "books/a")
            .header("x-amz-tagging-directive", directive)
            .ask(&house)
            .await
            .expect(200);
        assert_eq!(
            values(
                Ask::get(&format!("{target}?tagging")).ask(&house).await.text(),
                "Value"
            ),
            expected
        );
        assert_eq!(
            Ask::head(target).ask(&house).await.header("x-amz-storage-class"),
            None
        );
    }
}

#[tokio::test]
async fn a_retention_protects_a_version_unless_it_is_bypassed() {
    let house = House::with_books();
    let locked = |path| {
        Ask::put(path, "text")
            .header("x-amz-object-lock-mode", "GOVERNANCE")
            .header("x-amz-object-lock-retain-until-date", "2100-01-01T00:00:00Z")
    };
    locked("/books/a")
        .ask(&house)
        .await
        .expect_error(400, "InvalidRequest");
    Ask::put("/vault", "")
        .header("x-amz-bucket-object-lock-enabled", "true")
        .ask(&house)
        .await
        .expect(200);
    let stored = locked("/vault/a").ask(&house).await.expect(200);
    let delete = Ask::delete(&format!(
        "/vault/a?versionId={}",
        stored.header("x-amz-version-id").unwrap()
    ));
    delete.clone().ask(&house).await.expect_error(403, "AccessDenied");
    delete
        .header("x-amz-bypass-governance-retention", "true")
        .ask(&house)
        .await
        .expect(204);
}

#[tokio::test]
async fn a_lock_clock_that_started_ahead_ends_no_retention() {
    let house = House::with_books();
    // Only entries are stamped with this time, in 2103.
    house.gateway.world().clock.set(MillisUtc(4_200_000_000_000));
    let create = Ask::put("/vault", "").header("x-amz-bucket-object-lock-enabled", "true");
    create.ask(&house).await.expect(200);
    let stored = Ask::put("/vault/a", "text")
        .header("x-amz-object-lock-mode", "GOVERNANCE")
        .header("x-amz-object-lock-retain-until-date", "2100-01-01T00:00:00Z")
        .ask(&house)
        .await
        .expect(200);
    for (year, status) in [(2099, 403), (2101, 200)] {
        let retention = format!(
            "<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>{year}-01-01T00:00:00Z</RetainUntilDate></Retention>"
        );
        Ask::put("/vault/a?retention", retention)
            .ask(&house)
            .await
            .expect(status);
    }
    let version = stored.header("x-amz-version-id").unwrap();
    let delete = Ask::delete(&format!("/vault/a?versionId={version}"));
    delete.clone().ask(&house).await.expect_error(403, "AccessDenied");
    let bypass = delete.header("x-amz-bypass-governance-retention", "true");
    bypass.ask(&house).await.expect(204);
}

pub(super) fn with_key(ask: Ask, prefix: &str, key: u8) -> Ask {
    let name = |suffix| format!("x-amz-{prefix}server-side-encryption-customer-{suffix}");
    ask.header(&name("algorithm"), "AES256")
        .header(&name("key"), STANDARD.encode([key; 32]))
        .header(&name("key-md5"), STANDARD.encode(Md5::digest([key; 32])))
}

pub(super) async fn over_tls(house: &House, ask: Ask) -> Answer {
    let mut request = ask.sign(ALICE).request;
    request.extensions_mut().insert(Connection {
        address: None,
        is_https: true,
    });
    send(&house.service, request).await
}

#[tokio::test]
async fn sse_c_needs_tls_and_the_key_for_every_range_and_copy() {
    let house = House::with_books();
    let create = with_key(Ask::post("/books/a?uploads", ""), "", 1);
    create
        .clone()
        .ask(&house)
        .await
        .expect_error(400, "InvalidArgument");
    let upload = values(over_tls(&house, create).await.expect(200).text(), "UploadId").remove(0);
    let mut listed = String::new();
    for (number, body) in [(1, "a".repeat(5 << 20) + "bcd"), (2, "efgh".to_owned())] {
        let part = Ask::put(&format!("/books/a?partNumber={number}&uploadId={upload}"), body);
        over_tls(&house, with_key(part.clone(), "", 2)).await.expect(400);
        let stored = over_tls(&house, with_key(part, "", 1)).await.expect(200);
        listed += &format!(
            "<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>",
            stored.header("etag").unwrap()
        );
    }
    Ask::post(
        &format!("/books/a?uploadId={upload}"),
        format!("<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>"),
    )
    .ask(&house)
    .await
    .expect(200);
    let tail = |path| Ask::get(path).header("range", "bytes=-6");
    over_tls(&house, tail("/books/a")).await.expect(400);
    over_tls(&house, with_key(tail("/books/a"), "", 2))
        .await
        .expect(403);
    assert_eq!(
        over_tls(&house, with_key(tail("/books/a"), "", 1)).await.body,
        "cdefgh"
    );
    let copy = Ask::put("/books/b", "").header("x-amz-copy-source", "books/a");
    over_tls(&house, copy.clone()).await.expect(400);
    over_tls(&house, with_key(copy, "copy-source-", 1))
        .await
        .expect(200);
    assert_eq!(tail("/books/b").ask(&house).await.body, "cdefgh");
}

#[tokio::test]
async fn ranges_that_were_read_ahead_need_permission_and_the_sse_c_key() {
    let house = House::with_books();
    let body = bytes(1, 100_000);
    let put = with_key(Ask::put("/books/a", body.clone()), "", 1);
    over_tls(&house, put).await.expect(200);
    let world = house.gateway.world();
    world.change_policy(|policy| policy.backends[0].is_provider = true);
    let get = |start: usize| Ask::get("/books/a").header("range", format!("bytes={start}-{}", start + 999));
    let read = async |start: usize| {
        let response = over_tls(&house, with_key(get(start), "", 1)).await.expect(206);
        assert!(response.body == body.slice(start..start + 1_000));
    };
    for start in [0, 1_000, 2_000] {
        read(start).await;
    }

    // From here on, only the block can serve a range.
    let denied = Fault::FailBefore(|| ErrorKind::Denied);
    world.backends[0].script.on(Operation::Get, When::Always, denied);
    over_tls(&house, get(3_000)).await.expect(400);
    over_tls(&house, with_key(get(3_000), "", 2)).await.expect(403);
    read(3_000).await;
    house.gateway.remove_user(ALICE.access_key);
    over_tls(&house, with_key(get(4_000), "", 1)).await.expect(403);
}

#[tokio::test]
async fn a_read_returns_the_tags_on_request() {
    let house = House::with_books();
    let put = Ask::put("/books/a", "text").header("x-amz-tagging", "a=x%2By&b=2");
    put.ask(&house).await.expect(200);
    let plain = Ask::get("/books/a").ask(&house).await;
    assert_eq!(plain.header("x-amz-tagging"), None);
    let get = Ask::get("/books/a").header("x-amz-tagging-directive", "ACCESS");
    assert_eq!(get.ask(&house).await.header("x-amz-tagging"), Some("a=x%2By&b=2"));
}
