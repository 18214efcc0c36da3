//! URLs presigned with Signature Version 2.

use api_s3::s3::S3Options;
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::support::ask::{ALICE, Answer, Ask, send};
use super::support::{House, config};
use crate::testing::Options;

/// The query that signs `signed`, in which `{expires}` is `seconds` from now.
fn query(signed: &str, seconds: i64) -> String {
    let expires = (jiff::Timestamp::now().as_second() + seconds).to_string();
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, ALICE.secret.as_bytes());
    let signature = STANDARD.encode(hmac::sign(&key, signed.replace("{expires}", &expires).as_bytes()));
    format!(
        "AWSAccessKeyId={}&Expires={expires}&Signature={signature}",
        ALICE.access_key
    )
}

const GET: &str = "GET\n\n\n{expires}\n/books/k";

fn house(options: S3Options) -> House {
    let house = House::with_options(config(), options, Options::default());
    house.gateway.add_bucket("books", "alice");
    house.gateway.store("books", "k", "v");
    house
}

async fn ask(house: &House, ask: Ask) -> Answer {
    send(&house.service, ask.unsigned()).await
}

#[tokio::test]
async fn a_url_is_served_by_path_and_by_host() {
    let house = house(S3Options::default());
    let signed = query(GET, 60);
    for get in [
        Ask::get(&format!("/books/k?{signed}")),
        Ask::get(&format!("/k?{signed}")).host("books.s3.test"),
    ] {
        assert_eq!(ask(&house, get).await.expect(200).text(), "v");
    }
    let signed = query("PUT\n\ntext/plain\n{expires}\nx-amz-meta-a:b\n/books/new", 60);
    let put =
        Ask::put(&format!("/books/new?{signed}&x-amz-meta-a=b"), "new").header("content-type", "text/plain");
    ask(&house, put.clone()).await.expect(200);
    ask(&house, put.header("x-amz-meta-a", "b")).await.expect(200);
    assert_eq!(
        Ask::head("/books/new").ask(&house).await.header("x-amz-meta-a"),
        Some("b")
    );
    let signed = query("GET\n\n\n{expires}\n/books/", 60);
    ask(&house, Ask::get(&format!("/books?{signed}&prefix=k")))
        .await
        .expect(200);
}

#[tokio::test]
async fn a_url_allows_nothing_but_what_was_signed() {
    let house = house(S3Options::default());
    let (get, put) = (query(GET, 60), query(&GET.replace("GET", "PUT"), 60));
    for changed in [
        Ask::get(&format!("/books/other?{get}")),
        Ask::delete(&format!("/books/k?{get}")),
        Ask::get(&format!("/books/k?{get}&%61cl")),
        Ask::get(&format!("/books/k?{get}&versionId=null")),
        Ask::get(&format!("/books/k?{get}&response-content-type=text%2Fhtml")),
        Ask::put(&format!("/books/k?{put}"), "").header("x-amz-copy-source", "books/other"),
        Ask::put(&format!("/books/k?{put}&x-amz-copy-source=books%2Fother"), ""),
    ] {
        ask(&house, changed)
            .await
            .expect_error(403, "SignatureDoesNotMatch");
    }
    let signed = query(&format!("{GET}?response-expires=0&versionId=null"), 60);
    ask(
        &house,
        Ask::get(&format!("/books/k?{signed}&response-expires=0&versionId=null")),
    )
    .await
    .expect(200);
    let merged = Ask::get(&format!(
        "/books/k?{signed}&response-expires=0%26versionId%3Dnull"
    ));
    ask(&house, merged).await.expect_error(400, "InvalidURI");
    let unknown = Ask::get(&format!("/books/k?{}", get.replace(ALICE.access_key, "AKNOBODY")));
    ask(&house, unknown).await.expect_error(403, "InvalidAccessKeyId");
    assert_eq!(house.gateway.object("k").unwrap(), "v");
}

#[tokio::test]
async fn a_url_expires_within_a_week() {
    let house = house(S3Options::default());
    let get = |seconds| ask(&house, Ask::get(&format!("/books/k?{}", query(GET, seconds))));
    get(7 * 86_400).await.expect(200);
    get(-2).await.expect_error(403, "AccessDenied");
    get(8 * 86_400)
        .await
        .expect_error(400, "AuthorizationQueryParametersError");
}

#[tokio::test]
async fn version_two_can_be_turned_off() {
    let options = S3Options {
        presigned_v2: false,
        ..S3Options::default()
    };
    let refused = ask(&house(options), Ask::get(&format!("/books/k?{}", query(GET, 60)))).await;
    refused.expect_error(400, "InvalidRequest");
    assert!(refused.text().contains("AWS4-HMAC-SHA256"), "{}", refused.text());
}
