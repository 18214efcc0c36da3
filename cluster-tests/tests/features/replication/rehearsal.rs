//! The manual's rehearsal of a fail-over.

use cluster_tests::machine::{Machine, PATIENCE};
use cluster_tests::wait;
use http::Method;

use super::whole_sites::{create_user, endpoint, join, paired, switch, until_get, until_sent};

const TAGS: &str = "<Tagging><TagSet><Tag><Key>test</Key><Value>1</Value></Tag></TagSet></Tagging>";
const OBJECTS: [&str; 4] = [
    "/bucket/kept",
    "/bucket/overwritten",
    "/bucket/deleted",
    "/bucket/tagged",
];

async fn pair_again(a: &Machine, b: &Machine) {
    let invitation = b.admin(&format!("site invite --convert {}", endpoint(b, "http")));
    join(a, &invitation.expect(0).out, &endpoint(a, "http")).expect(0);
    let has_period = || b.admin("site status --json").json()["period"] == 1;
    wait::until_true("the standby's greeting", PATIENCE, has_period).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_rehearsal_leaves_no_trace() {
    let (a, b, key) = paired().await;
    let at_a = a.client(&key);
    let at_b = b.client(&key);
    let [app, retired, tested] = ["app", "retired", "tested"].map(|name| create_user(&a, name));
    for path in OBJECTS {
        at_a.put(path, "production").await.expect(200);
    }
    until_sent(&a).await;
    b.until_admin("site status").await;

    b.admin("site unpair --yes").expect(0);
    for path in ["/bucket/overwritten", "/bucket/test"] {
        at_b.put(path, "test").await.expect(200);
    }
    at_b.delete("/bucket/deleted").await.expect(204);
    let tagging = [("tagging", "")];
    at_b.send(Method::PUT, "/bucket/tagged", &tagging, &[], TAGS)
        .await
        .expect(200);
    b.admin("users delete tested --yes").expect(0);

    at_a.put("/bucket/meanwhile", "production").await.expect(200);
    a.admin("access-keys create app").expect(0);
    a.admin("users delete retired --yes").expect(0);

    pair_again(&a, &b).await;
    until_get(&at_b, "/bucket/meanwhile", 200).await;
    // The tagged version counts once the primary has nothing unsent.
    let is_previewed = || {
        let declined = b.admin("site resolve --versions discard").expect(1).words;
        let (losses, _) = declined.split_once("Type `yes`").unwrap();
        losses.contains(r#"bucket bucket: this site loses 3 versions, starting at "overwritten""#)
    };
    wait::until_true("a preview of three versions", PATIENCE, is_previewed).await;
    at_b.get("/bucket/test").await.expect(200);
    b.admin("site resolve --versions discard --yes").expect(0);
    at_b.get("/bucket/kept").await.expect(200);
    for path in OBJECTS {
        until_get(&at_b, path, 200).await;
    }
    until_sent(&a).await;

    switch(&a, &b);
    until_sent(&b).await;
    for site in [&a, &b] {
        let s3 = site.client(&app);
        for path in OBJECTS {
            assert_eq!(s3.get(path).await.text(), "production", "{path}");
        }
        s3.get("/bucket/test").await.expect(404);
        let tags = s3.send(Method::GET, "/bucket/tagged", &tagging, &[], "").await;
        assert_eq!(tags.expect(200).element("Key"), None);
        site.client(&tested).get("/bucket/kept").await.expect(200);
        site.client(&retired).get("/bucket/kept").await.expect(403);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_rehearsals_legal_hold_has_a_remedy() {
    let (a, b, key) = paired().await;
    let set_hold = async |site: &Machine, status: &str| {
        let body = format!("<LegalHold><Status>{status}</Status></LegalHold>");
        let s3 = site.client(&key);
        s3.send(Method::PUT, "/locked/key", &[("legal-hold", "")], &[], body)
            .await
            .expect(200);
    };
    let at_a = a.client(&key);
    let lock = [("x-amz-bucket-object-lock-enabled", "true")];
    at_a.send(Method::PUT, "/locked", &[], &lock, "")
        .await
        .expect(200);
    at_a.put("/locked/key", "production").await.expect(200);
    until_sent(&a).await;

    b.admin("site unpair --yes").expect(0);
    set_hold(&b, "ON").await;
    pair_again(&a, &b).await;
    let refusal = a.admin("site demote --wait 1m").expect(1).words;
    assert!(refusal.contains("put-object-legal-hold"), "{refusal}");
    set_hold(&a, "OFF").await;
    switch(&a, &b);
}
