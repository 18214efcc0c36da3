//! What each kind of rule selects, and from when.

use std::time::Duration;

use bytes::Bytes;
use raft_types::records::{MetadataPair, ObjectAttributes};

use super::{
    CURRENT, KEEP_TWO, MARKERS, NONCURRENT, PAGE, UPLOADS, add_markers, bucket, go_to, midnight, put,
    put_with, rule, set_rules, unversioned, versioned,
};
use crate::jobs::{Expired, ExpiredItem, ExpiryScan};
use crate::metadata::ExpiryTime;
use crate::testing::World;

const LOGS: &str = "<Prefix>logs/</Prefix>";
pub(super) const TEMPORARY: &str = "<Tag><Key>kind</Key><Value>tmp</Value></Tag>";

pub(super) fn describe(Expired { key, size, what, .. }: &Expired) -> String {
    match what {
        ExpiredItem::Current(..) => format!("{key}:{size}"),
        ExpiredItem::Noncurrent(..) => format!("noncurrent {key}:{size}"),
        ExpiredItem::Marker(..) => format!("marker {key}"),
        ExpiredItem::Upload(_) => format!("upload {key}"),
    }
}

/// What has expired at `now` among the keys after `after`, page by page.
fn pages(world: &World, after: &'static str, now: u64) -> Vec<Vec<String>> {
    let tables = world.metadata.local();
    let policy = world.attached.policy();
    let (id, record) = bucket(world);
    let scan = ExpiryScan::new(
        &policy.automation,
        &tables,
        (id, &record),
        Bytes::from(after),
        ExpiryTime::assumed(now),
    );
    let mut pages = Vec::new();
    if let Some(mut scan) = scan.unwrap() {
        while let Some(page) = scan.next_page(&tables).unwrap() {
            pages.push(page.iter().map(describe).collect());
        }
    }
    pages
}

pub(super) fn expired(world: &World, now: u64) -> String {
    pages(world, "", now).concat().join(", ")
}

/// Each case has a filter, an action, a time, and what has expired by then.
async fn check(world: &World, cases: &[(&str, &str, u64, &str)]) {
    for &(filter, action, now, expected) in cases {
        set_rules(world, &rule(filter, action)).await;
        assert_eq!(expired(world, now), expected, "{filter} {action} at {now}");
    }
}

pub(super) fn tagged(tags: &[(&str, &str)]) -> ObjectAttributes {
    let tags = tags.iter().map(|&(name, value)| MetadataPair {
        name: name.to_owned(),
        value: value.to_owned(),
    });
    ObjectAttributes {
        tags: tags.collect(),
        ..ObjectAttributes::default()
    }
}

/// `k` has the versions 1 to 5, written on days 0, 10, 20, 30 and 40. Version 2 is tagged.
async fn five_versions() -> World {
    let world = versioned().await;
    put(&world, "k", 1).await;
    go_to(&world, 10);
    put_with(&world, "k", 2, tagged(&[("kind", "tmp")])).await;
    for (day, size) in [(20, 3), (30, 4), (40, 5)] {
        go_to(&world, day);
        put(&world, "k", size).await;
    }
    world
}

#[tokio::test]
async fn days_and_dates_end_at_midnight() {
    let world = unversioned().await;
    put(&world, "a", 1).await;
    go_to(&world, 5);
    put(&world, "b", 2).await;
    let date = "<Expiration><Date>2024-01-11T00:00:00Z</Date></Expiration>";
    let cases = [
        ("", CURRENT, midnight(3) - 1, ""),
        ("", CURRENT, midnight(3), "a:1"),
        ("", CURRENT, midnight(8) - 1, "a:1"),
        ("", CURRENT, midnight(8), "a:1, b:2"),
        ("", date, midnight(10) - 1, ""),
        ("", date, midnight(10), "a:1, b:2"),
        ("", NONCURRENT, midnight(99), ""),
        ("", MARKERS, midnight(99), ""),
        ("", UPLOADS, midnight(99), ""),
    ];
    check(&world, &cases).await;
    world.finish().await;
}

#[tokio::test]
async fn filters_select_by_prefix_tag_and_size() {
    let world = unversioned().await;
    put(&world, "logs", 1).await;
    put_with(&world, "logs/a", 2, tagged(&[("kind", "keep"), ("team", "tmp")])).await;
    put_with(&world, "logs/b", 3, tagged(&[("kind", "tmp")])).await;
    put_with(&world, "x/logs/c", 4, tagged(&[("kind", "tmp"), ("team", "red")])).await;
    let red = "<Tag><Key>team</Key><Value>red</Value></Tag>";
    let above = "<ObjectSizeGreaterThan>2</ObjectSizeGreaterThan>";
    let below = "<ObjectSizeLessThan>4</ObjectSizeLessThan>";
    let and = |one: &str, other: &str| format!("<And>{one}{other}</And>");
    for (filter, expected) in [
        (LOGS.to_owned(), "logs/a:2, logs/b:3"),
        (TEMPORARY.to_owned(), "logs/b:3, x/logs/c:4"),
        (above.to_owned(), "logs/b:3, x/logs/c:4"),
        (below.to_owned(), "logs:1, logs/a:2, logs/b:3"),
        (and(above, below), "logs/b:3"),
        (and(LOGS, TEMPORARY), "logs/b:3"),
        (and(TEMPORARY, red), "x/logs/c:4"),
        (and(LOGS, red), ""),
    ] {
        set_rules(&world, &rule(&filter, CURRENT)).await;
        assert_eq!(expired(&world, midnight(3)), expected, "{filter}");
    }
    world.finish().await;
}

#[tokio::test]
async fn enabled_rules_add_up() {
    let world = unversioned().await;
    for key in ["lib/a", "list", "logs/a"] {
        put(&world, key, 1).await;
    }
    let all = rule("", CURRENT);
    let disabled = all.replace("Enabled", "Disabled");
    let logs = rule(LOGS, CURRENT);
    let legacy = format!("<Rule><Prefix>lib/</Prefix><Status>Enabled</Status>{CURRENT}</Rule>");
    let later = rule("", "<Expiration><Days>9</Days></Expiration>");
    for (rules, expected) in [
        (format!("{logs}{legacy}"), "lib/a:1, logs/a:1"),
        (format!("{logs}{all}"), "lib/a:1, list:1, logs/a:1"),
        (format!("{later}{logs}"), "logs/a:1"),
        (format!("{disabled}{logs}"), "logs/a:1"),
        (disabled, ""),
    ] {
        set_rules(&world, &rules).await;
        assert_eq!(expired(&world, midnight(3)), expected, "{rules}");
    }
    world.finish().await;
}

#[tokio::test]
async fn configured_rules_match_bucket_and_key() {
    let world = unversioned().await;
    put(&world, "a", 1).await;
    put(&world, "logs/b", 2).await;
    for (prefix, expected) in [
        ("logs/", ""),
        ("buck/", ""),
        ("bucket-2/", ""),
        ("buck", "a:1, logs/b:2"),
        ("bucket/", "a:1, logs/b:2"),
        ("bucket/logs/", "logs/b:2"),
    ] {
        world.change_policy(|policy| policy.automation.rules = vec![(prefix.to_owned(), 2)]);
        assert_eq!(expired(&world, midnight(3) - 1), "", "{prefix}");
        assert_eq!(expired(&world, midnight(3)), expected, "{prefix}");
    }
    world.change_policy(|policy| policy.automation.day = Some(Duration::from_secs(1)));
    assert_eq!(expired(&world, midnight(1)), "logs/b:2");
    world.finish().await;
}

#[tokio::test]
async fn versions_age_from_their_replacement() {
    let world = five_versions().await;
    let all = "noncurrent k:4, noncurrent k:3, noncurrent k:2, noncurrent k:1";
    let cases = [
        ("", NONCURRENT, midnight(13) - 1, ""),
        ("", NONCURRENT, midnight(13), "noncurrent k:1"),
        ("", NONCURRENT, midnight(23), "noncurrent k:2, noncurrent k:1"),
        ("", NONCURRENT, midnight(99), all),
        (TEMPORARY, NONCURRENT, midnight(23), "noncurrent k:2"),
        ("", CURRENT, midnight(43) - 1, ""),
        ("", CURRENT, midnight(99), "k:5"),
    ];
    check(&world, &cases).await;
    world.finish().await;
}

#[tokio::test]
async fn each_key_retains_its_newest_versions() {
    let world = five_versions().await;
    for size in 1..=3 {
        put(&world, "short", size).await;
    }
    let cases = [
        ("", KEEP_TWO, midnight(13) - 1, ""),
        ("", KEEP_TWO, midnight(13), "noncurrent k:1"),
        ("", KEEP_TWO, midnight(99), "noncurrent k:2, noncurrent k:1"),
    ];
    check(&world, &cases).await;
    world.finish().await;
}

#[tokio::test]
async fn markers_expire_only_if_they_hide_nothing() {
    let world = versioned().await;
    put(&world, "hidden", 1).await;
    for key in ["alone", "buried", "hidden", "last"] {
        add_markers(&world, key, 1).await;
    }
    put(&world, "buried", 2).await;
    let small = "<ObjectSizeLessThan>9</ObjectSizeLessThan>";
    let cases = [
        ("", MARKERS, midnight(1), "marker alone, marker last"),
        ("", CURRENT, midnight(3) - 1, ""),
        ("", CURRENT, midnight(3), "marker alone, buried:2, marker last"),
        (small, CURRENT, midnight(3), "buried:2"),
        ("", NONCURRENT, midnight(3), "marker buried, noncurrent hidden:1"),
    ];
    check(&world, &cases).await;
    world.finish().await;
}

#[tokio::test]
async fn uploads_age_from_their_creation() {
    let world = unversioned().await;
    world.create_upload("a", None).await;
    go_to(&world, 5);
    world.create_upload("logs/b", None).await;
    let cases = [
        ("", UPLOADS, midnight(3) - 1, ""),
        ("", UPLOADS, midnight(3), "upload a"),
        ("", UPLOADS, midnight(8), "upload a, upload logs/b"),
        (LOGS, UPLOADS, midnight(8), "upload logs/b"),
        ("", CURRENT, midnight(99), ""),
    ];
    check(&world, &cases).await;
    world.finish().await;
}

#[tokio::test]
async fn page_boundaries_change_nothing() {
    let world = five_versions().await;
    add_markers(&world, "lone", 1).await;
    put(&world, "masked", 1).await;
    add_markers(&world, "masked", 1).await;
    let entries = 8;
    set_rules(&world, &[rule("", KEEP_TWO), rule("", MARKERS)].concat()).await;
    // The filler sorts first and is too young to expire. Each further marker moves the boundary by one entry.
    go_to(&world, 99);
    add_markers(&world, "filler", PAGE - entries).await;
    for on_second_page in 1..=entries {
        add_markers(&world, "filler", 1).await;
        let found = pages(&world, "", midnight(50));
        assert_eq!(found.len(), 3, "two pages of versions and one of uploads");
        let expected = ["noncurrent k:2", "noncurrent k:1", "marker lone"];
        assert_eq!(found.concat(), expected, "{on_second_page}");
        assert_eq!(
            expired(&world, midnight(13)),
            "noncurrent k:1",
            "{on_second_page}"
        );
    }
    world.finish().await;
}

#[tokio::test]
async fn scan_resumes_after_a_key() {
    let world = versioned().await;
    for key in ["a", "ab"] {
        put(&world, key, 1).await;
        put(&world, key, 2).await;
    }
    set_rules(&world, &rule("", NONCURRENT)).await;
    assert_eq!(pages(&world, "a", midnight(3)).concat(), ["noncurrent ab:1"]);
    world.finish().await;
}
