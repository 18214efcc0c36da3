//! Signature Version 2 in the `Authorization` header.

use api_s3::s3::S3Options;
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::support::ask::{ALICE, Answer, Ask, send};
use super::support::{House, config};
use crate::testing::Options;

fn house() -> House {
    let options = S3Options {
        header_v2: true,
        ..S3Options::default()
    };
    let house = House::with_options(config(), options, Options::default());
    house.gateway.add_bucket("books", "alice");
    house.gateway.store("books", "k", "v");
    house
}

fn date(minutes_from_now: i64) -> String {
    let time = jiff::Timestamp::now() + jiff::SignedDuration::from_mins(minutes_from_now);
    time.strftime("%a, %d %b %Y %H:%M:%S GMT").to_string()
}

async fn signed(house: &House, request: Ask, string_to_sign: &str) -> Answer {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, ALICE.secret.as_bytes());
    let signature = STANDARD.encode(hmac::sign(&key, string_to_sign.as_bytes()));
    let authorization = format!("AWS {}:{signature}", ALICE.access_key);
    send(
        &house.service,
        request.header("authorization", authorization).unsigned(),
    )
    .await
}

async fn get(house: &House, date: &str) -> Answer {
    let request = Ask::get("/books/k").header("date", date);
    signed(house, request, &format!("GET\n\n\n{date}\n/books/k")).await
}

#[tokio::test]
async fn accepted_only_if_enabled() {
    assert_eq!(get(&house(), &date(0)).await.expect(200).text(), "v");
    get(&House::with_books(), &date(0))
        .await
        .expect_error(400, "InvalidRequest");
}

#[tokio::test]
async fn changed_requests_are_refused() {
    let house = house();
    let now = date(0);
    let text = format!("GET\n\n\n{now}\n/books/k");
    for changed in [
        Ask::delete("/books/k"),
        Ask::get("/books/other"),
        Ask::get("/books/k?acl"),
        Ask::get("/books/k").header("x-amz-date", &now),
    ] {
        signed(&house, changed.header("date", &now), &text)
            .await
            .expect_error(403, "SignatureDoesNotMatch");
    }
}

#[tokio::test]
async fn the_date_must_be_current() {
    let house = house();
    for minutes in [-30, 30] {
        get(&house, &date(minutes))
            .await
            .expect_error(403, "RequestTimeTooSkewed");
    }
    // The signature of a presigned URL, which has a number in this place, must not work in a header.
    let expires = jiff::Timestamp::now().as_second().to_string();
    for invalid in ["", "Fri, 07 Jul 1950 21:53:04 GMT", expires.as_str()] {
        get(&house, invalid).await.expect_error(403, "AccessDenied");
    }
}

#[tokio::test]
async fn amz_date_replaces_date() {
    let house = house();
    for (amz_date, other, status) in [(date(0), date(-30), 200), (date(-30), date(0), 403)] {
        let text = format!("GET\n\n\n\nx-amz-date:{amz_date}\n/books/k");
        let request = Ask::get("/books/k")
            .header("x-amz-date", amz_date)
            .header("date", other);
        signed(&house, request, &text).await.expect(status);
    }
}

#[tokio::test]
async fn policies_see_type_and_age() {
    let house = house();
    for condition in [
        serde_json::json!({"StringNotEquals": {"s3:authType": "REST-HEADER"}}),
        serde_json::json!({"NumericGreaterThan": {"s3:signatureAge": "300000"}}),
    ] {
        let policy = serde_json::json!({"Statement": [{
            "Effect": "Deny",
            "Principal": "*",
            "Action": "s3:GetObject",
            "Resource": "arn:aws:s3:::books/*",
            "Condition": condition,
        }]});
        Ask::put("/books?policy", policy.to_string())
            .ask(&house)
            .await
            .expect(204);
        get(&house, &date(0)).await.expect(200);
    }
    get(&house, &date(-10)).await.expect_error(403, "AccessDenied");
}
