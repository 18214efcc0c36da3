//! Site pairs of clusters from `init`.

use std::fs;
use std::path::Path;
use std::time::Duration;

use cluster_tests::admin::Said;
use cluster_tests::machine::{Machine, PATIENCE, grown};
use cluster_tests::proxy::Link;
use cluster_tests::{Client, tools, wait};
use http::Method;

type Key = [String; 2];

pub(super) async fn empty_site(flags: &str) -> (Machine, Key) {
    let mut machine = Machine::new("node-1");
    let key = machine.init(flags);
    machine.serve();
    machine.until_healthy().await;
    (machine, key)
}

pub(super) fn endpoint(site: &Machine, scheme: &str) -> String {
    format!("--endpoint {scheme}://{}", site.ports[0].address())
}

pub(super) fn invite(standby: &Machine, scheme: &str) -> String {
    let words = format!("site invite {}", endpoint(standby, scheme));
    standby.admin(&words).expect(0).out
}

pub(super) fn join(primary: &Machine, token: &str, flags: &str) -> Said {
    let file = primary.path("token");
    fs::write(&file, token).unwrap();
    primary.admin(&format!(
        "site pair --token-file {} --yes {flags}",
        file.display()
    ))
}

/// A primary with the bucket `bucket`, its standby, and the primary's key.
pub(crate) async fn paired() -> (Machine, Machine, Key) {
    let ([a], key) = grown::<1>().await;
    let (b, _) = empty_site("").await;
    join(&a, &invite(&b, "http"), &endpoint(&a, "http")).expect(0);
    until_sent(&a).await;
    (a, b, key)
}

pub(crate) async fn until_sent(primary: &Machine) {
    wait::until("an empty queue", 2 * PATIENCE, || async {
        let said = primary.admin("site status --json");
        let is_empty = |bucket: &serde_json::Value| bucket["pending"] == 0;
        let is_sent = said.code == 0 && said.json()["buckets"].as_array().unwrap().iter().all(is_empty);
        is_sent.then_some(()).ok_or(format!("{said:?}"))
    })
    .await;
}

pub(super) async fn until_get(s3: &Client, path: &str, status: u16) {
    wait::until(path, PATIENCE, || async {
        let answer = s3.get(path).await;
        (answer.status == status).then_some(()).ok_or(answer.text())
    })
    .await;
}

async fn until_role(site: &Machine, role: &str) {
    wait::until(role, PATIENCE, || async {
        let said = site.admin("site status --json");
        let has_role = !said.out.is_empty() && said.json()["role"] == role;
        has_role.then_some(()).ok_or(format!("{said:?}"))
    })
    .await;
}

/// Waits until the other site serves.
async fn until_linked(site: &Machine) {
    let is_linked = || site.admin("site status --json").json()["other_role"].is_string();
    wait::until_true("the other site", PATIENCE, is_linked).await;
}

/// One command at each site.
pub(crate) fn switch(from: &Machine, to: &Machine) {
    let mut promote = to.command("admin --data-dir var/metadata site promote --wait 3m");
    std::thread::scope(|scope| {
        scope.spawn(|| tools::succeed(&mut promote));
        from.admin("site demote --wait 2m").expect(0);
    });
}

pub(super) fn create_user(site: &Machine, name: &str) -> Key {
    site.admin(&format!("users create {name} --buckets * --create-buckets"))
        .expect(0);
    let key = site
        .admin(&format!("access-keys create {name} --json"))
        .expect(0)
        .json();
    ["access_key_id", "secret_access_key"].map(|field| key[field].as_str().unwrap().to_owned())
}

/// An application's database: the path, version id and content of each write.
#[derive(Default)]
struct Ledger(Vec<[String; 3]>);

impl Ledger {
    const BUCKETS: usize = 20;

    async fn write(&mut self, s3: &Client, phase: &str) {
        for number in 0..Self::BUCKETS {
            let path = format!("/app-{number}/key");
            let body = format!("{phase} {number}");
            let answer = s3.put(&path, body.clone()).await.expect(200);
            let id = answer.header("x-amz-version-id").unwrap().to_owned();
            self.0.push([path, id, body]);
        }
    }

    async fn check(&self, s3: &Client) {
        for [path, id, body] in &self.0 {
            let query = [("versionId", id.as_str())];
            let answer = s3.send(Method::GET, path, &query, &[], "").await;
            assert_eq!(answer.expect(200).text(), *body);
        }
    }
}

async fn create_versioned(s3: &Client, number: usize) {
    let path = format!("/app-{number}");
    let enabled = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    s3.put(&path, "").await.expect(200);
    s3.send(Method::PUT, &path, &[("versioning", "")], &[], enabled)
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_stored_ids_survive_a_fail_over_and_a_fail_back() {
    let (mut a, b, _) = paired().await;
    let key = create_user(&a, "app");
    let revoked = create_user(&a, "gone");
    for number in 0..Ledger::BUCKETS {
        create_versioned(&a.client(&key), number).await;
    }
    let mut ledger = Ledger::default();
    ledger.write(&a.client(&key), "before").await;
    until_sent(&a).await;
    b.client(&key).put("/app-0/refused", "x").await.expect(409);
    b.admin("site promote --wait 1s").expect(1);
    let refusal = b.admin("buckets replication promote app-0").expect(1).words;
    assert!(
        refusal.contains("whole site") && !refusal.contains("--force"),
        "{refusal}"
    );

    a.process = None;
    assert!(b.admin("site promote").expect(1).words.contains("--force"));
    let promoted = b.admin("site promote --force --yes --json").expect(0);
    assert!(promoted.words.contains("lifecycle is paused"), "{promoted:?}");
    assert!(promoted.json()["buckets"][0]["complete_until_ms"].is_u64());
    ledger.check(&b.client(&key)).await;
    ledger.write(&b.client(&key), "failed over").await;
    b.admin("users delete gone --yes").expect(0);

    a.serve();
    until_role(&a, "fenced").await;
    until_linked(&b).await;
    until_get(&a.client(&key), "/app-0/key", 409).await;
    a.client(&key).put("/app-0/refused", "x").await.expect(409);
    until_get(&a.client(&revoked), "/app-0/key", 403).await;
    switch(&b, &a);
    ledger.check(&a.client(&key)).await;
    ledger.write(&a.client(&key), "back").await;
    until_sent(&a).await;
    ledger.check(&b.client(&key)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_restic_changes_only_its_endpoint() {
    let Some(program) = tools::find_or_skip("slow_restic_changes_only_its_endpoint", "restic") else {
        return;
    };
    let (mut a, b, key) = paired().await;
    let folder = tempfile::tempdir().unwrap();
    let home: &Path = folder.path();
    let restic = |site: &Machine, words: &str| {
        let mut command = tools::command(&program, home);
        command
            .current_dir(home)
            .env("AWS_ACCESS_KEY_ID", &key[0])
            .env("AWS_SECRET_ACCESS_KEY", &key[1])
            .env("RESTIC_PASSWORD", "test")
            .env(
                "RESTIC_REPOSITORY",
                format!("s3:http://{}/bucket", site.ports[0].address()),
            )
            .arg("--no-cache")
            .args(words.split(' '));
        tools::succeed_within(&mut command, PATIENCE)
    };
    let back_up = |site: &Machine, content: &str| {
        fs::write(home.join("file"), content).unwrap();
        restic(site, "backup file");
        restic(site, "forget --keep-last 1 --prune");
        restic(site, "check --read-data");
    };
    restic(&a, "init");
    back_up(&a, "the first content");
    back_up(&a, "the second content");
    wait::until("the removals", PATIENCE, || async {
        let there = b.client(&key).list("bucket").await;
        let is_equal = there == a.client(&key).list("bucket").await;
        is_equal.then_some(()).ok_or(format!("{there:?}"))
    })
    .await;
    until_sent(&a).await;

    a.process = None;
    b.admin("site promote --force --yes").expect(0);
    assert!(restic(&b, "dump latest /file").contains("the second content"));
    back_up(&b, "the third content");

    a.serve();
    until_role(&a, "fenced").await;
    until_linked(&b).await;
    switch(&b, &a);
    assert!(restic(&a, "dump latest /file").contains("the third content"));
    back_up(&a, "the fourth content");
    let s3 = b.client(&key);
    let versioning = s3
        .send(Method::GET, "/bucket", &[("versioning", "")], &[], "")
        .await;
    assert_eq!(versioning.expect(200).element("Status"), None);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_pairing_refuses_clashes_and_keeps_local_users() {
    let ([a], key) = grown::<1>().await;
    let (b, key_of_b) = empty_site("").await;
    a.client(&key).put("/bucket/old", "old").await.expect(200);
    a.client(&key).put("/scratch", "").await.expect(200);
    b.client(&key_of_b).put("/private", "").await.expect(200);
    create_user(&a, "twin");
    let local = create_user(&b, "bea");
    let token = invite(&b, "http");
    let flags = format!("{} --exclude scr*", endpoint(&a, "http"));

    assert!(join(&a, &token, &flags).expect(1).words.contains("private"));
    b.client(&key_of_b).delete("/private").await.expect(204);
    create_user(&b, "twin");
    assert!(join(&a, &token, &flags).expect(1).words.contains("twin"));
    b.admin("users delete twin --yes").expect(0);
    assert!(join(&a, "text", &flags).expect(1).words.contains("malformed"));
    assert!(join(&b, &token, &flags).expect(1).words.contains("this cluster"));
    let one_way = join(&a, &token, &endpoint(&b, "http")).expect(1);
    assert!(one_way.words.contains("return link"), "{one_way:?}");
    let preview = join(&a, &token, &format!("{flags} --dry-run")).expect(0);
    assert!(preview.out.contains("bea"), "{preview:?}");
    until_role(&a, "unpaired").await;
    a.admin("site status").expect(1);

    join(&a, &token, &flags).expect(0);
    assert!(join(&a, &token, &flags).expect(1).words.contains("works once"));
    until_sent(&a).await;
    assert!(a.admin("site status --json").json()["buckets"][1]["uncovered"].is_string());
    b.client(&key).get("/scratch").await.expect(404);
    switch(&a, &b);
    until_sent(&b).await;
    a.client(&local).get("/bucket/old").await.expect(403);

    for site in [&a, &b] {
        site.admin("site unpair --yes").expect(0);
        site.client(&key).put("/bucket/new", "new").await.expect(200);
    }
    assert_eq!(b.client(&local).get("/bucket/old").await.text(), "old");
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_private_cas_pair_and_the_link_key_rotates() {
    let (a, _) = empty_site("--tls").await;
    let (b, _) = empty_site("--tls").await;
    let flags = endpoint(&a, "https");
    let wrong = format!("{flags} --ca-file {}", b.path("etc/keys/ca.crt").display());
    join(&a, &invite(&b, "https"), &wrong).expect(1);
    join(&a, &invite(&b, "https"), &flags).expect(0);
    switch(&a, &b);
    join(&a, &invite(&b, "https"), &flags).expect(0);
    until_sent(&b).await;
    until_role(&b, "primary").await;
    assert!(a.admin("keys inventory").out.contains("site-link"));
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_stolen_key_destroys_nothing_at_the_other_site() {
    let (a, b, key) = paired().await;
    let at_a = a.client(&key);
    let at_b = b.client(&key);
    for path in ["/bucket/deleted", "/bucket/kept"] {
        at_a.put(path, "original").await.expect(200);
    }
    until_sent(&a).await;
    // History resolves times to a second.
    tokio::time::sleep(Duration::from_secs(2)).await;
    let before = jiff::Timestamp::now();
    tokio::time::sleep(Duration::from_secs(2)).await;
    at_b.delete("/bucket/deleted").await.expect(409);
    at_a.delete("/bucket/deleted").await.expect(204);
    until_get(&at_b, "/bucket/deleted", 404).await;
    b.admin("site promote --force --yes").expect(0);
    b.admin(&format!("undelete bucket --at {before:.0} --yes"))
        .expect(0);
    assert_eq!(at_b.get("/bucket/deleted").await.text(), "original");

    // Even the standby's admin cannot write to the former primary.
    until_role(&a, "fenced").await;
    at_b.put("/bucket/kept", "overwritten").await.expect(200);
    assert!(
        b.admin("site demote --wait 3s")
            .expect(1)
            .words
            .contains("fenced")
    );
    at_a.get("/bucket/kept").await.expect(409);
    a.admin("site unpair --yes").expect(0);
    assert_eq!(at_a.get("/bucket/kept").await.text(), "original");
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_restored_primary_deletes_nothing_and_undoes_no_revocation() {
    let (mut a, b, key) = paired().await;
    let revoked = create_user(&a, "gone");
    until_get(&b.client(&revoked), "/bucket", 200).await;
    a.admin(&format!("backups create {}", a.path("backup").display()))
        .expect(0);
    a.admin("users delete gone --yes").expect(0);
    a.client(&key).put("/bucket/later", "later").await.expect(200);
    until_sent(&a).await;

    a.wipe(&["var/metadata"]);
    tools::succeed(&mut a.command("restore --config etc/config.yaml backup"));
    a.serve();
    until_role(&a, "primary").await;
    until_linked(&b).await;
    assert!(a.admin("site demote").expect(1).words.contains("held"));
    a.admin("jobs held --resume replicate-buckets --yes").expect(0);
    for site in [&a, &b] {
        until_get(&site.client(&revoked), "/bucket", 403).await;
    }
    a.admin("site resolve --catalog standby --yes").expect(0);
    let refusal = a.admin("site demote --wait 1m").expect(1).words;
    assert!(refusal.contains("resolve --versions"), "{refusal}");
    a.client(&key).put("/bucket/resumed", "x").await.expect(200);

    b.admin("site resolve --versions keep --yes").expect(0);
    until_sent(&a).await;
    switch(&a, &b);
    until_get(&a.client(&key), "/bucket/later", 200).await;
    b.client(&revoked).get("/bucket").await.expect(403);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_writes_resume_after_a_drain_times_out() {
    let (a, b, key) = paired().await;
    let refusal = a.admin("site demote --timeout 1ms --wait 1m").expect(1).words;
    assert!(refusal.contains("role is primary"), "{refusal}");
    a.client(&key).put("/bucket/key", "x").await.expect(200);

    // Only a handover allows a plain promotion.
    a.admin("site demote --force").expect(0);
    assert!(
        b.admin("site promote")
            .expect(1)
            .words
            .contains("not handed over")
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_pairing_refuses_unequal_encryption() {
    let (a, _) = empty_site("").await;
    let (b, _) = empty_site("").await;
    let mut settings = b.admin("settings show --json").expect(0).json()["settings"].take();
    settings["encryption"]["enabled"] = false.into();
    let file = b.path("settings.yaml");
    fs::write(&file, settings.to_string()).unwrap();
    b.admin(&format!("settings apply {} --yes", file.display()))
        .expect(0);
    for (primary, standby) in [(&a, &b), (&b, &a)] {
        let refusal = join(primary, &invite(standby, "http"), &endpoint(primary, "http")).expect(1);
        assert!(refusal.words.contains("only one site encrypts"), "{refusal:?}");
        standby.admin("site unpair --yes").expect(0);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_bucket_pair_is_converted() {
    let ([a], key) = grown::<1>().await;
    let (b, _) = empty_site("").await;
    create_versioned(&a.client(&key), 0).await;
    a.client(&key).put("/app-0/old", "old").await.expect(200);
    let [to_a, to_b] = [&a, &b].map(|site| endpoint(site, "http"));
    let setup = "buckets replication setup app-0";
    let created = b
        .admin(&format!("{setup} --standby {to_a} --json"))
        .expect(0)
        .json();
    let id = created["key"]["access_key_id"].as_str().unwrap();
    let file = a.path("secret");
    fs::write(&file, created["key"]["secret_access_key"].as_str().unwrap()).unwrap();
    let login = format!("--access-key-id {id} --secret-file {}", file.display());
    a.admin(&format!("{setup} {to_b} {login}")).expect(0);
    a.until_admin("buckets replication verify app-0").await;

    assert!(
        join(&a, &invite(&b, "http"), &to_a)
            .expect(1)
            .words
            .contains("--convert")
    );
    let token = b.admin(&format!("site invite {to_b} --convert")).expect(0).out;
    join(&a, &token, &to_a).expect(0);
    until_get(&b.client(&key), "/app-0/old", 200).await;
    switch(&a, &b);
    b.client(&key).put("/app-0/new", "new").await.expect(200);
    until_get(&a.client(&key), "/app-0/new", 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_fail_back_repairs_and_outlasts_a_broken_link() {
    let ([a], key) = grown::<1>().await;
    let (b, _) = empty_site("").await;
    let to_b = Link::open(b.ports[0].address()).await;
    let invitation = b.admin(&format!("site invite --endpoint http://{}", to_b.address()));
    join(&a, &invitation.expect(0).out, &endpoint(&a, "http")).expect(0);
    for path in ["/bucket/kept", "/bucket/deleted"] {
        a.client(&key).put(path, "x").await.expect(200);
    }
    until_sent(&a).await;

    to_b.cut();
    b.admin("site promote --force --yes").expect(0);
    a.client(&key).delete("/bucket/kept").await.expect(204);
    a.client(&key).put("/bucket/unsent", "x").await.expect(200);
    a.client(&key).put("/late", "").await.expect(200);
    a.client(&key).put("/late/unsent", "x").await.expect(200);
    let is_covered = || {
        a.admin("buckets replication status --json")
            .out
            .contains("\"late\"")
    };
    wait::until_true("the new bucket", PATIENCE, is_covered).await;
    b.client(&key).delete("/bucket/deleted").await.expect(204);
    to_b.heal();
    until_role(&a, "fenced").await;
    until_linked(&a).await;
    a.client(&key).put("/late/refused", "x").await.expect(409);

    let mut promote = a.command("admin --data-dir var/metadata site promote --wait 3m");
    let promotion = tokio::task::spawn_blocking(move || tools::succeed(&mut promote));
    until_role(&a, "standby").await;
    to_b.cut();
    // Longer than a greeting may take.
    tokio::time::sleep(Duration::from_secs(7)).await;
    to_b.heal();
    until_linked(&b).await;
    b.admin("site demote --wait 2m").expect(0);
    promotion.await.unwrap();
    a.client(&key).get("/bucket/kept").await.expect(200);
    a.client(&key).get("/bucket/deleted").await.expect(404);
    until_get(&b.client(&key), "/bucket/unsent", 200).await;
    until_get(&b.client(&key), "/late/unsent", 200).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_forced_demotion_and_a_standbys_block_are_listed() {
    let (a, mut b, _) = paired().await;
    b.admin("buckets block-public-access bucket").expect(0);
    b.admin("buckets block-public-access bucket --lift").expect(1);
    b.admin("site promote --force --yes").expect(0);
    until_role(&a, "fenced").await;
    assert!(a.admin("site status --json").out.contains("bucket/bucket"));

    b.process = None;
    a.admin("buckets block-public-access bucket").expect(0);
    create_user(&a, "unsent");
    a.admin("site demote --force").expect(0);
    b.serve();
    until_linked(&a).await;
    assert!(a.admin("site status --json").out.contains("user/unsent"));
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_sse_c_objects_stop_a_switch_until_accepted() {
    let (mut a, b, key) = paired().await;
    // SSE-C needs HTTPS, or a trusted proxy that reports it.
    a.process = None;
    a.configure(
        "backup:\n",
        "rate_limit: {trusted_proxies: [127.0.0.1/32]}\nbackup:\n",
    );
    a.serve();
    until_sent(&a).await;
    let headers = [
        ("x-forwarded-proto", "https"),
        ("x-amz-server-side-encryption-customer-algorithm", "AES256"),
        (
            "x-amz-server-side-encryption-customer-key",
            "a2tra2tra2tra2tra2tra2tra2tra2tra2tra2tra2s=",
        ),
        (
            "x-amz-server-side-encryption-customer-key-md5",
            "mT2HRsMGJ5IX5C+0rreZ8Q==",
        ),
    ];
    let s3 = a.client(&key);
    s3.send(Method::PUT, "/bucket/sealed", &[], &headers, "x")
        .await
        .expect(200);
    until_sent(&a).await;
    let refusal = a.admin("site demote --wait 2m").expect(1).words;
    assert!(
        refusal.contains("sealed") && refusal.contains("--leave-sse-c"),
        "{refusal}"
    );
    s3.put("/bucket/plain", "x").await.expect(200);
    until_sent(&a).await;
    for command in ["site status", "site demote --wait 2m --leave-sse-c"] {
        let said = a.admin(command).expect(0);
        assert!(said.out.contains("warning: bucket bucket: 1 SSE-C"), "{said:?}");
    }
    b.admin("site promote").expect(0);
    until_sent(&b).await;
    switch(&b, &a);
    s3.send(Method::GET, "/bucket/sealed", &[], &headers, "")
        .await
        .expect(200);
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_a_stopped_standby_is_reported_until_it_returns() {
    let (primary, mut standby, _) = paired().await;
    standby.process = None;
    primary.until_finding("site-pair-unhealthy", "other site").await;
    standby.serve();
    primary.until_healthy().await;
}
