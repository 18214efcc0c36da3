//! What the command line reports before an undelete or a snapshot's copy, and whether its remedies work.

use std::time::Duration;

use api_admin::proto::BucketOwner;
use api_admin::proto::tenants_client::TenantsClient;
use jiff::Timestamp;
use serde_json::{Value, json};

use super::past::PAST;
use super::world::World;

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

#[test]
fn publishing_an_undeleted_site_opens_nothing() {
    for by_acl in [false, true] {
        let (mut world, at) = emptied(if by_acl { &PUBLIC_ACL } else { &[] });
        if !by_acl {
            open_key(&world);
        }
        world.send("PUT /team?website=", &[], WEBSITE).ok();
        world.send("DELETE /team", &[], b"").ok();
        world.admin(&format!("undelete team --at {at} --bucket-only --yes"));
        world
            .restore_objects(json!({"bucket": "team", "at_ms": at.as_millisecond()}))
            .unwrap();
        for (option, is_opened) in [("", false), (" --public", true)] {
            world.admin(&format!("buckets website publish team{option}"));
            assert_eq!(
                world.get("/team?policy=").text().contains("PublishWebsite"),
                is_opened
            );
        }
    }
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
