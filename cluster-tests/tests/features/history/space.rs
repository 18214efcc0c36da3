//! History on a backend that is close to its quota.

use cluster_tests::machine::{PATIENCE, grown_with};
use cluster_tests::{Client, wait};
use cluster_tests_kit::data::random_bytes;
use http::Method;
use serde_json::json;

use super::{assert_filled, bucket_history, delete_all, next_second};
use crate::operations::machines::fill;

/// `fill` uses four fifths of it.
const QUOTA: u64 = 450_000;
/// Fits only in the place of some of those objects.
const LARGE: usize = 120_000;

#[tokio::test(flavor = "multi_thread")]
async fn only_writes_shorten_a_window_and_never_a_protected_one() {
    let ([machine], key) = grown_with(|first| first.configure("garbage: {", "garbage: {min_age: 0s, ")).await;
    machine
        .change_settings(|settings| settings["backends"][0]["quota_bytes"] = json!(QUOTA))
        .expect(0);
    machine.until_healthy().await;
    let s3 = machine.client(&key);
    fill(&s3).await;
    let undelete = format!("undelete bucket --at {} --yes", next_second().await);

    delete_all(&s3).await;
    s3.put("/bucket/small", "fits").await.expect(200);
    s3.delete("/bucket/small").await.expect(204);
    machine.admin("jobs run history").expect(0);
    machine.admin(&undelete).expect(0);
    assert_filled(&s3, "bucket").await;
    assert!(bucket_history(&machine)["shortened_ms"].is_null());

    machine
        .admin("buckets history set bucket --window 24h --protected")
        .expect(0);
    delete_all(&s3).await;
    until_large_put(&s3, 507).await;
    machine
        .until_status("protected history and snapshots are never shortened")
        .await;
    machine.admin(&undelete).expect(0);
    assert_filled(&s3, "bucket").await;
    assert!(bucket_history(&machine)["shortened_ms"].is_null());
    s3.head("/bucket/large").await.expect(404);

    delete_all(&s3).await;
    machine
        .admin("buckets history set bucket --window 24h --yes")
        .expect(0);
    until_large_put(&s3, 200).await;
    machine
        .until_status("history was shortened for lack of space")
        .await;
    assert!(bucket_history(&machine)["shortened_ms"].is_u64());
    let refusal = machine.admin(&undelete).expect(1).words;
    assert!(refusal.contains("does not reach back"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_steadily_overwrites_is_never_refused() {
    const OBJECTS: u64 = 18;
    let ([first, second, _third], key) =
        grown_with(|first| first.configure("garbage: {", "garbage: {min_age: 0s, ")).await;
    first
        .change_settings(|settings| {
            for backend in settings["backends"].as_array_mut().unwrap() {
                backend["quota_bytes"] = json!(QUOTA);
            }
        })
        .expect(0);
    first.until_healthy().await;
    let s3 = second.client(&key);
    // With two replicas, the objects take 60 % of the three quotas.
    let body = |number| random_bytes(number, QUOTA as usize / 20);
    let path = |number: u64| format!("/bucket/{}", number % OBJECTS);
    for number in 0..3 * OBJECTS {
        s3.put(&path(number), body(number)).await.expect(200);
    }
    for number in 2 * OBJECTS..3 * OBJECTS {
        assert!(s3.get(&path(number)).await.expect(200).body == body(number));
    }
    assert!(bucket_history(&first)["shortened_ms"].is_u64());
    first.until_status("can survive 1 node failure").await;
}

/// Repeats a PUT until it has this status. A refusal can close the connection before the body is sent.
async fn until_large_put(s3: &Client, status: u16) {
    wait::until(&format!("status {status}"), PATIENCE, || async {
        let sent = s3
            .try_send(Method::PUT, "/bucket/large", &[], &[], vec![7_u8; LARGE])
            .await;
        let response = sent.map_err(|error| error.0)?;
        (response.status == status).then_some(()).ok_or(response.text())
    })
    .await;
}
