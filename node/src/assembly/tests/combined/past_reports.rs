//! What the command line reports before an undelete or a snapshot's copy, and whether its remedies work.

use std::time::Duration;

use api_admin::proto::history_client::HistoryClient;
use api_admin::proto::tenants_client::TenantsClient;
use api_admin::proto::websites_client::WebsitesClient;
use api_admin::proto::{BucketOwner, PublishWebsiteRequest, RestoreObjectsRequest, RestoreRequest};
use jiff::Timestamp;
use serde_json::{Value, json};

use super::past::PAST;
use super::recoveries::until;
use super::world::{DAY, World};

const PUBLIC_ACL: [(&str, &str); 1] = [("x-amz-acl", "public-read")];
const WEBSITE: &[u8] =
    b"<WebsiteConfiguration><IndexDocument><Suffix>key</Suffix></IndexDocument></WebsiteConfiguration>";

/// The bucket `team` whose one object was deleted, and the last time at which it had the object.
fn emptied(headers: &[(&str, &str)]) -> (World, Timestamp) {
    let world = World::new(PAST);
    world.send("PUT /team", &[], b"").ok();
    world.put_and_delete("team", headers, b"secret");
    let at = Timestamp::from_millisecond(world.now().cast_signed()).unwrap();
    world.advance(Duration::from_secs(1));
    (world, at)
}

fn open_key(world: &World) {
    let policy = json!({"Version": "2012-10-17", "Statement": [{
        "Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::team/key",
    }]});
    world
        .send("PUT /team?policy=", &[], policy.to_string().as_bytes())
        .ok();
}

fn warns(report: &Value, words: &str) -> bool {
    report["warnings"].to_string().contains(words)
}

#[test]
fn deleted_bucket_shows_its_rules_and_can_return_private() {
    let (mut world, at) = emptied(&PUBLIC_ACL);
    open_key(&world);
    let expiry = "<LifecycleConfiguration><Rule><ID>wipe</ID><Prefix>k</Prefix><Status>Enabled</Status>\
                  <Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>";
    world.send("PUT /team?lifecycle=", &[], expiry.as_bytes()).ok();
    world.send("PUT /team?website=", &[], WEBSITE).ok();
    world.send("DELETE /team", &[], b"").ok();

    let preview = format!("undelete team --at {at} --dry-run");
    let report = world.admin(&preview);
    for words in [
        "public through its policy",
        "public ACL",
        "at once",
        "website rules",
    ] {
        assert!(warns(&report, words), "{words}: {report}");
    }
    assert!(report["rules"]["lifecycle"].to_string().contains("wipe"));
    assert_eq!(report["public_by_acl"], 1);
    let renamed = world.admin(&format!("{preview} --as recovered"));
    assert!(warns(&renamed, "no Deny") && !warns(&renamed, "through its policy"));

    world.admin(&format!("undelete team --at {at} --bucket-only --yes"));
    assert_eq!(world.get("/team/key").status, 404);
    assert!(warns(&world.admin(&preview), "public through its policy"));
    world.admin("buckets block-public-access team");
    world.send("DELETE /team?lifecycle=", &[], b"").ok();
    let report = world.admin(&preview);
    assert_eq!(report["warnings"], json!([]));
    assert_eq!(report["restored"], 1);
}

#[test]
fn ransomware_steps_work_after_the_name_was_reused() {
    let (mut world, at) = emptied(&[]);
    let snapshot = format!("snapshots create team clean --at {at}");
    for (line, advice) in [("DELETE /team", "--bucket-only`"), ("PUT /team", "--as NEWNAME")] {
        world.send(line, &[], b"").ok();
        let refusal = crate::cli::captured::run(&world.admin_line(&snapshot)).unwrap_err();
        assert!(refusal.contains(advice), "{refusal}");
    }
    world.admin(&format!(
        "undelete team --at {at} --bucket-only --as recovered --yes"
    ));
    world.admin(&snapshot.replace("team", "recovered"));
    world
        .restore_objects(json!({"bucket": "recovered", "snapshot": "clean"}))
        .unwrap();
    assert_eq!(world.get("/recovered/key").text(), "secret");
}

fn is_opened(world: &World, bucket: &str) -> bool {
    world
        .get(&format!("/{bucket}?policy="))
        .text()
        .contains("PublishWebsite")
}

/// The site is off. Publishing it opens nothing and says so, until `--public` is given.
fn assert_publish_keeps_access(world: &mut World, bucket: &str) {
    let website = format!("/{bucket}?website=");
    assert_eq!(world.get(&website).status, 404);
    let request = PublishWebsiteRequest {
        bucket: bucket.to_owned(),
        ..PublishWebsiteRequest::default()
    };
    let done = world.call_admin(async |node| {
        WebsitesClient::new(node.channel())
            .publish_website(request)
            .await
            .unwrap()
    });
    assert!(!is_opened(world, bucket));
    world.get(&website).ok();
    let warning = done.metadata().get("holdfast-warning").unwrap();
    assert!(warning.to_str().unwrap().contains("access stays"));
    world.admin(&format!("buckets website publish {bucket} --public"));
    assert!(is_opened(world, bucket));
}

/// Makes the emptied bucket `team` a website, deletes it, and brings it back as `name` with its object.
fn undelete_site(world: &mut World, at: Timestamp, name: &str) {
    world.send("PUT /team?website=", &[], WEBSITE).ok();
    world.send("DELETE /team", &[], b"").ok();
    let mut line = format!("undelete team --at {at} --bucket-only --yes");
    if name != "team" {
        line = format!("{line} --as {name}");
    }
    assert!(warns(&world.admin(&line), "no access without --public"));
    world
        .restore_objects(json!({"bucket": name, "at_ms": at.as_millisecond()}))
        .unwrap();
}

#[test]
fn publishing_an_undeleted_private_or_acl_site_opens_nothing() {
    for by_acl in [false, true] {
        let (mut world, at) = emptied(if by_acl { &PUBLIC_ACL } else { &[] });
        undelete_site(&mut world, at, "team");
        assert_publish_keeps_access(&mut world, "team");
    }
}

#[test]
fn publishing_an_undeleted_site_opens_nothing_under_any_name() {
    for name in ["team", "recovered"] {
        let (mut world, at) = emptied(&[]);
        open_key(&world);
        undelete_site(&mut world, at, name);
        assert_publish_keeps_access(&mut world, name);
    }
}

#[test]
fn publishing_a_site_that_a_rebuild_undeleted_opens_nothing() {
    // This seed has a restore window and no history, so the deletion destroys the bucket.
    let mut world = World::new(2);
    world.send("PUT /team", &[], b"").ok();
    world.send("PUT /team?website=", &[], WEBSITE).ok();
    world.settle();
    let before = world.moment();
    world.advance(DAY / 24);
    world.send("DELETE /team", &[], b"").ok();
    world.node = None;
    world.run_rebuild(&until(&before));
    assert_publish_keeps_access(&mut world, "team");
}

#[test]
fn publishing_opens_a_bucket_that_lost_no_website() {
    for is_undeleted in [false, true] {
        let (mut world, at) = emptied(&[]);
        open_key(&world);
        if is_undeleted {
            world.send("DELETE /team", &[], b"").ok();
            world.admin(&format!("undelete team --at {at} --bucket-only --yes"));
        }
        world.send("PUT /team/key", &PUBLIC_ACL, b"page").ok();
        world.admin("buckets website publish team");
        assert!(is_opened(&world, "team"));
    }
}

#[test]
fn preview_checks_the_owners_quota() {
    let (mut world, at) = emptied(&[]);
    world.send("PUT /other", &[], b"").ok();
    world.send("PUT /other/key", &[], b"four").ok();
    world.admin("users create ann --quota 9");
    for bucket in ["team", "other"] {
        world.admin(&format!("buckets set-owner {bucket} ann"));
    }
    let preview = format!("undelete team --at {at} --dry-run");
    let refusal = crate::cli::captured::run(&world.admin_line(&preview)).unwrap_err();
    assert!(
        refusal.contains("user's quota") && refusal.contains("would reach 10 B"),
        "{refusal}"
    );
    world.admin("users update ann --quota 10");
    assert_eq!(world.admin(&preview)["restored"], 1);
}

#[test]
fn preview_sums_two_pages_against_the_quota() {
    let mut world = World::new(PAST);
    world.config["buckets"] = json!([{"name": "team", "quota_bytes": 15}]);
    world.reload();
    let versioning = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
    world.send("PUT /team?versioning=", &[], versioning).ok();
    for key in ["a", "z"] {
        world.send(&format!("PUT /team/{key}"), &[], b"four").ok();
    }
    world.advance(Duration::from_secs(1));
    let at = Timestamp::from_millisecond(world.now().cast_signed()).unwrap();
    // Delete markers fill a page between the two objects much faster than writes would.
    let between = (0..1024).map(|number| format!("m{number}"));
    let keys = between.chain(["a", "z"].map(str::to_owned));
    let targets: Vec<_> = keys
        .map(|key| format!("<Object><Key>{key}</Key></Object>"))
        .collect();
    for batch in targets.chunks(1000) {
        let body = format!("<Delete>{}</Delete>", batch.concat());
        world.send("POST /team?delete=", &[], body.as_bytes()).ok();
    }
    world.advance(Duration::from_secs(1));

    let preview = world.admin_line(&format!("undelete team --at {at} --dry-run"));
    let refusal = crate::cli::captured::run(&preview).unwrap_err();
    assert!(refusal.contains("would reach 16 B"), "{refusal}");
    let request = json!({"bucket": "team", "at_ms": at.as_millisecond()});
    let first_page = world.restore_objects(request).unwrap();
    assert_eq!(first_page.restored, 1);
    assert!(first_page.next.is_some());
}

#[test]
fn previews_count_noncurrent_versions_and_name_lacking_protection() {
    let mut world = World::new(PAST);
    world
        .send("PUT /team", &[("x-amz-bucket-object-lock-enabled", "true")], b"")
        .ok();
    open_key(&world);
    let mut versions = Vec::new();
    for _ in 0..4 {
        let written = world.send("PUT /team/key", &[], b"body").ok();
        versions.push(written.header("x-amz-version-id").unwrap().to_owned());
    }
    world.admin("snapshots create team good");
    for version in &versions[1..] {
        world
            .send(&format!("DELETE /team/key?versionId={version}"), &[], b"")
            .ok();
    }
    let report = world.admin("snapshots restore team good --dry-run");
    assert_eq!(report["noncurrent_left_out"], 2);
    for (option, status) in [(" --dry-run", 404), ("", 200)] {
        let report = world.admin(&format!("snapshots copy team good copied{option}"));
        assert_eq!(report["noncurrent_left_out"], 3);
        assert!(
            warns(&report, "Object Lock") && warns(&report, "a policy"),
            "{report}"
        );
        assert_eq!(world.get("/copied/key").status, status);
    }
}

#[test]
fn set_owner_warns_that_the_past_is_readable() {
    let (mut world, _) = emptied(&[]);
    world.admin("users create ann");
    let change: BucketOwner = serde_json::from_value(json!({"bucket": "team", "owner": "ann"})).unwrap();
    let done = world.call_admin(async |node| {
        TenantsClient::new(node.channel())
            .set_bucket_owner(change)
            .await
            .unwrap()
    });
    let warning = done.metadata().get("holdfast-warning").unwrap();
    assert!(warning.to_str().unwrap().contains("ann can also read"));
}

#[test]
fn status_splits_space_and_names_the_command_that_frees_it() {
    let (mut world, _) = emptied(&[]);
    world.settle();
    let status = world.admin("status");
    let health = &status["health"];
    let spaces = health["spaces"].as_array().unwrap();
    assert!(
        spaces
            .iter()
            .any(|space| space["stored_bytes"].as_u64() > Some(0)),
        "{health}"
    );
    assert!(
        health["space_advice"].to_string().contains("buckets history set"),
        "{health}"
    );
}

#[test]
fn partial_undelete_returns_what_cuts_within_one_second_leave() {
    let mut world = World::new(PAST);
    world.send("PUT /team", &[], b"").ok();
    let keys = ["a", "b", "c"];
    for key in keys {
        world.send(&format!("PUT /team/{key}"), &[], b"data").ok();
    }
    world.advance(Duration::from_millis(2000 - world.now() % 1000));
    let start = world.now();
    for key in keys {
        world.send(&format!("DELETE /team/{key}"), &[], b"").ok();
        world.advance(Duration::from_millis(100));
    }
    world.cut_history("team", start + 50);

    let at = Timestamp::from_millisecond(start.cast_signed()).unwrap();
    let preview = format!("undelete team --at {at} --dry-run");
    let refusal = crate::cli::captured::run(&world.admin_line(&preview)).unwrap_err();
    assert!(refusal.contains("add --partial"), "{refusal}");
    let report = world.admin(&format!("{preview} --partial"));
    assert_eq!(report["restored"], 2);
    assert!(warns(&report, "only reaches back") && !warns(&report, "fewer objects"));

    let request = json!({"bucket": "team", "at_ms": start, "partial": true});
    let mut request: RestoreRequest = serde_json::from_value(request).unwrap();
    let page = RestoreObjectsRequest {
        plan: world.call_admin(async |node| {
            let mut client = HistoryClient::new(node.channel());
            let plan = client.plan_restore(request.clone()).await.unwrap();
            request.remove_new = true;
            let refusal = client.plan_restore(request).await.unwrap_err();
            assert!(refusal.message().contains("--remove-new"), "{refusal}");
            Some(plan.into_inner())
        }),
        ..RestoreObjectsRequest::default()
    };
    world.cut_history("team", start + 150);
    let done = world.call_admin(async |node| {
        let mut client = HistoryClient::new(node.channel());
        client.restore_objects(page).await.unwrap().into_inner()
    });
    assert_eq!(done.restored, 1);
    assert!(done.warnings.concat().contains("fewer objects"));
    assert_eq!(world.get("/team/c").text(), "data");
}

#[test]
fn a_partly_evicted_batch_delete_is_reported_as_incomplete() {
    let mut world = World::new(PAST);
    world.send("PUT /small", &[], b"").ok();
    let mut targets = Vec::new();
    for number in 0..5 {
        world.send(&format!("PUT /small/{number}"), &[], b"data").ok();
        targets.push(format!("<Object><Key>{number}</Key></Object>"));
    }
    world.advance(Duration::from_millis(2000 - world.now() % 1000));
    let at = Timestamp::from_millisecond(world.now().cast_signed()).unwrap();
    let batch = format!("<Delete>{}</Delete>", targets.concat());
    world.send("POST /small?delete=", &[], batch.as_bytes()).ok();
    world.advance(Duration::from_secs(1));
    world.evict_oldest("small", 2).unwrap();
    world.node().run_job("history");

    let preview = format!("undelete small --at {at} --dry-run");
    let refusal = crate::cli::captured::run(&world.admin_line(&preview)).unwrap_err();
    assert!(refusal.contains("add --partial"), "{refusal}");
    let report = world.admin(&format!("{preview} --partial"));
    assert_eq!(report["restored"], 3);
    assert!(warns(&report, "incomplete") && !warns(&report, "fewer objects"));
}

#[test]
fn bucket_only_continues_under_the_name_of_another_deleted_bucket() {
    let mut world = World::new(PAST);
    for line in ["PUT /team", "PUT /other", "PUT /other/unrelated"] {
        world.send(line, &[], b"").ok();
    }
    let id = world.bucket_id("team").0;
    open_key(&world);
    world.put_and_delete("team", &[], b"secret");
    let at = Timestamp::from_millisecond(world.now().cast_signed()).unwrap();
    for line in ["DELETE /other/unrelated", "DELETE /other", "DELETE /team"] {
        world.send(line, &[], b"").ok();
    }
    for options in ["--dry-run", "--as other --yes"] {
        let report = world.admin(&format!("undelete team --at {at} --bucket-only {options}"));
        assert!(
            warns(&report, "attacker") && !warns(&report, "--bucket-only"),
            "{report}"
        );
    }
    let report = world.admin(&format!("undelete other --at {at} --bucket-id {id} --dry-run"));
    assert_eq!(report["first_keys"][0]["key"], "key");
}

#[test]
fn a_new_name_warns_of_wildcard_grants() {
    let (mut world, at) = emptied(&[]);
    world.admin("access groups create interns --read team-*");
    world.send("PUT /source", &[], b"").ok();
    world.admin("snapshots create source good");
    world.send("DELETE /team", &[], b"").ok();
    for (name, is_reached) in [("team-old", true), ("private", false)] {
        for line in [
            format!("snapshots copy source good {name} --dry-run"),
            format!("undelete team --at {at} --as {name} --dry-run"),
        ] {
            let report = world.admin(&line);
            assert_eq!(warns(&report, "interns"), is_reached, "{line}: {report}");
        }
    }
}
