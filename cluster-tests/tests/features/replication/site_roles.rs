//! Only the primary of a site pair fences and sends.

use cluster_tests::machine::{Machine, PATIENCE, grown};
use cluster_tests::proxy::Link;
use cluster_tests::{tools, wait};

use super::whole_sites::{empty_site, endpoint, invite, join, paired, switch, until_get, until_sent};

fn claims_completeness(standby: &Machine) -> bool {
    standby.admin("site status --json").json()["buckets"][0]["complete_until_ms"].is_u64()
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_an_unseen_promotion_leaves_production_alone() {
    let ([a], key) = grown::<1>().await;
    let (b, _) = empty_site("").await;
    let to_b = Link::open(b.ports[0].address()).await;
    let invitation = b.admin(&format!("site invite --endpoint http://{}", to_b.address()));
    join(&a, &invitation.expect(0).out, &endpoint(&a, "http")).expect(0);
    let at_a = a.client(&key);
    let at_b = b.client(&key);
    for path in ["/bucket/overwritten", "/bucket/kept", "/bucket/deleted"] {
        at_a.put(path, "production").await.expect(200);
    }
    until_sent(&a).await;

    to_b.cut();
    b.admin("site promote --force --yes").expect(0);
    at_b.put("/bucket/overwritten", "drill").await.expect(200);
    at_b.delete("/bucket/kept").await.expect(204);
    b.admin("site demote --force").expect(0);
    at_a.delete("/bucket/deleted").await.expect(204);
    to_b.reset();
    to_b.heal();
    until_get(&at_b, "/bucket/kept", 200).await;
    until_get(&at_b, "/bucket/deleted", 404).await;
    let refusal = a.admin("site demote --wait 1m").expect(1).words;
    assert!(refusal.contains("resolve --versions"), "{refusal}");
    assert!(!claims_completeness(&b));

    b.admin("site resolve --versions discard --yes").expect(0);
    switch(&a, &b);
    until_sent(&b).await;
    for s3 in [&at_a, &at_b] {
        for path in ["/bucket/overwritten", "/bucket/kept"] {
            assert_eq!(s3.get(path).await.text(), "production");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_leader_without_clients_sends() {
    let ([_leader, follower, _other], key) = grown::<3>().await;
    let (b, _) = empty_site("").await;
    follower.client(&key).put("/bucket/key", "x").await.expect(200);
    join(&follower, &invite(&b, "http"), &endpoint(&follower, "http")).expect(0);
    until_get(&b.client(&key), "/bucket/key", 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_standby_claims_no_purged_key() {
    let (a, b, key) = paired().await;
    a.client(&key).put("/bucket/key", "x").await.expect(200);
    until_sent(&a).await;
    wait::until_true("a claim", PATIENCE, || claims_completeness(&b)).await;
    b.admin("buckets history purge bucket key --yes").expect(0);
    assert!(!claims_completeness(&b));
}

/// The copy and the original take turns on one machine, so both lead in the same term.
#[tokio::test(flavor = "multi_thread")]
async fn slow_the_standby_gets_back_what_a_copy_of_the_primary_removed() {
    let (mut a, b, key) = paired().await;
    let at_b = b.client(&key);
    a.client(&key).put("/bucket/key", "x").await.expect(200);
    until_sent(&a).await;
    a.process = None;
    let mut save = std::process::Command::new("cp");
    tools::succeed(save.arg("-a").arg(a.path("var")).arg(a.path("original")));

    a.serve();
    until_sent(&a).await;
    a.client(&key).delete("/bucket/key").await.expect(204);
    until_get(&at_b, "/bucket/key", 404).await;
    a.process = None;
    std::fs::remove_dir_all(a.path("var")).unwrap();
    std::fs::rename(a.path("original"), a.path("var")).unwrap();

    a.serve();
    until_get(&at_b, "/bucket/key", 200).await;
    until_sent(&a).await;
    wait::until_true("a claim", PATIENCE, || claims_completeness(&b)).await;
}
