//! What runs read and notice after a full scan. Every write is dated years before the run, like an imported object.

use std::time::Duration;

use bytes::Bytes;
use raft_machine::queries;
use raft_types::commands::{AdvanceLockClock, ChangeObject, JobChange, ObjectChange, TagSet};
use raft_types::records::{BucketLock, ObjectAttributes, RetentionMode};
use raft_types::{Command, MillisUtc};

use super::deleting::{contents, retained};
use super::scanning::{TEMPORARY, describe, expired, tagged};
use super::{
    CURRENT, KEEP_TWO, MARKERS, NONCURRENT, PAGE, UPLOADS, add_markers, bucket, configure, execute, go_to,
    midnight, put, put_with, rule, set_rules, unversioned, versioned,
};
use crate::jobs::lifecycle::{Baselines, Lifecycle};
use crate::jobs::scheduling::runner::Job as _;
use crate::jobs::tests::scanned_rows::{rows_of_step, rows_when_stepped, turn};
use crate::jobs::{ExpiryScan, JobId};
use crate::metadata::ExpiryTime;
use crate::testing::World;

/// A job that has scanned the objects `a`, `b` and `c`, and is due at every step.
async fn settled(world: &World, rules: &str) -> Lifecycle {
    world.change_policy(|policy| policy.automation.interval = Some(Duration::ZERO));
    for key in ["a", "b", "c"] {
        put(world, key, 1).await;
    }
    set_rules(world, rules).await;
    let mut job = Lifecycle::default();
    assert_eq!(rows_of_step(world, &mut job).await, 3);
    job
}

/// A command that changes the version that is current now.
fn change(world: &World, key: &'static str, change: ObjectChange) -> Command {
    let bucket = bucket(world).0;
    let key = raft_types::ObjectKey::new(key).unwrap();
    let current = queries::current(&world.metadata.local(), bucket, &key).unwrap();
    Command::ChangeObject(Box::new(ChangeObject {
        bucket,
        key,
        version: current.unwrap().version,
        change,
        bypasses_governance: false,
    }))
}

/// What a run at the time `now` finds, without deleting it.
fn dry_run(world: &World, baselines: &mut Baselines, after: &'static str, now: u64) -> String {
    let (id, record) = bucket(world);
    let policy = world.attached.policy();
    let tables = world.metadata.local();
    let scan = ExpiryScan::new(
        &policy.automation,
        &tables,
        (id, &record),
        Bytes::from(after),
        ExpiryTime::assumed(now),
    );
    let mut scan = scan.unwrap().unwrap();
    baselines.begin_scan(&mut scan);
    let mut found = Vec::new();
    while let Some(page) = scan.next_page(&world.metadata.local()).unwrap() {
        baselines.recheck(&scan, &page);
        found.extend(page.iter().map(describe));
    }
    baselines.end_scan(scan);
    baselines.end_run();
    found.join(", ")
}

#[tokio::test]
async fn idle_run_reads_only_written_keys() {
    let world = unversioned().await;
    let mut job = settled(&world, &rule("", "<Expiration><Days>30000</Days></Expiration>")).await;
    assert_eq!(rows_of_step(&world, &mut job).await, 0);
    put(&world, "d", 1).await;
    assert_eq!(rows_of_step(&world, &mut job).await, 1);
    assert_eq!(rows_of_step(&world, &mut job).await, 0);

    execute(&world, JobId::Lifecycle.control(JobChange::Run)).await;
    assert_eq!(rows_of_step(&world, &mut job).await, 4);
    job.stand_by(&mut turn(&world)).await.unwrap();
    assert_eq!(rows_of_step(&world, &mut job).await, 4);
    assert_eq!(rows_of_step(&world, &mut job).await, 0);
    world.finish().await;
}

#[tokio::test]
async fn old_dates_tags_and_uploads_are_noticed() {
    let world = unversioned().await;
    let mut job = settled(&world, &[rule(TEMPORARY, CURRENT), rule("", UPLOADS)].concat()).await;
    put_with(&world, "old", 1, tagged(&[("kind", "tmp")])).await;
    let tags = tagged(&[("kind", "tmp")]).tags;
    execute(&world, change(&world, "b", ObjectChange::Tags(TagSet { tags }))).await;
    world.create_upload("upload", None).await;
    assert_eq!(rows_of_step(&world, &mut job).await, 3);
    assert_eq!(contents(&world), ["a:1", "c:1"]);
    world.finish().await;
}

#[tokio::test]
async fn changed_rules_are_noticed() {
    let world = unversioned().await;
    let mut job = settled(&world, &rule(TEMPORARY, CURRENT)).await;
    world.change_policy(|policy| policy.automation.day = Some(Duration::from_secs(1)));
    assert_eq!(rows_of_step(&world, &mut job).await, 3);
    world.change_policy(|policy| policy.automation.rules = vec![("bucket/a".to_owned(), 2)]);
    rows_of_step(&world, &mut job).await;
    assert_eq!(contents(&world), ["b:1", "c:1"]);
    set_rules(&world, &rule("", CURRENT)).await;
    rows_of_step(&world, &mut job).await;
    assert!(contents(&world).is_empty());
    world.finish().await;
}

#[tokio::test]
async fn ended_locks_are_noticed() {
    let world = versioned().await;
    configure(&world, Vec::new(), Some(BucketLock::default())).await;
    let mut job = settled(&world, &rule("", NONCURRENT)).await;
    let held = ObjectAttributes {
        legal_hold: true,
        ..ObjectAttributes::default()
    };
    put_with(&world, "k", 1, held).await;
    let release = change(&world, "k", ObjectChange::LegalHold(false));
    put_with(&world, "k", 2, retained(RetentionMode::Compliance, 4)).await;
    put(&world, "k", 3).await;
    for _ in 0..2 {
        assert_eq!(rows_of_step(&world, &mut job).await, 3);
        assert_eq!(
            world.jobs.shown(JobId::Lifecycle).held["protected by Object Lock"],
            2
        );
    }
    go_to(&world, 5);
    let to = MillisUtc(midnight(5));
    execute(&world, Command::AdvanceLockClock(AdvanceLockClock { to })).await;
    rows_of_step(&world, &mut job).await;
    assert_eq!(contents(&world)[3..], ["k:3", "noncurrent k:1"]);
    execute(&world, release).await;
    rows_of_step(&world, &mut job).await;
    assert_eq!(contents(&world)[3..], ["k:3"]);
    world.finish().await;
}

#[tokio::test]
async fn unwritten_keys_expire_on_time() {
    let world = unversioned().await;
    set_rules(&world, &rule("", CURRENT)).await;
    let mut baselines = Baselines::new(&world.metadata);
    assert_eq!(dry_run(&world, &mut baselines, "", midnight(1)), "");
    put(&world, "a", 1).await;
    for (now, expected) in [(midnight(2), ""), (midnight(3) - 1, ""), (midnight(3), "a:1")] {
        assert_eq!(dry_run(&world, &mut baselines, "", now), expected);
    }
    world.finish().await;
}

#[tokio::test]
async fn resumed_scan_is_no_baseline() {
    let world = unversioned().await;
    put(&world, "a", 1).await;
    set_rules(&world, &rule("", CURRENT)).await;
    let mut baselines = Baselines::new(&world.metadata);
    assert_eq!(dry_run(&world, &mut baselines, "a", midnight(3)), "");
    assert_eq!(dry_run(&world, &mut baselines, "", midnight(3)), "a:1");
    world.finish().await;
}

#[tokio::test]
async fn narrowed_scan_equals_full_scan() {
    let world = versioned().await;
    set_rules(&world, &[rule("", KEEP_TWO), rule("", MARKERS)].concat()).await;
    let mut baselines = Baselines::new(&world.metadata);
    let now = midnight(9);
    assert_eq!(dry_run(&world, &mut baselines, "", now), "");
    put(&world, "k/hidden", 1).await;
    for (key, markers) in [
        ("k/hidden", 1),
        ("k/deep", PAGE),
        ("k", 1),
        ("k/deep", 50),
        ("z", 1),
    ] {
        add_markers(&world, key, markers).await;
        assert_eq!(
            dry_run(&world, &mut baselines, "", now),
            expired(&world, now),
            "{key}"
        );
    }
    world.finish().await;
}

#[tokio::test]
async fn stepped_job_keeps_its_baselines() {
    let world = unversioned().await;
    settled(&world, &rule(TEMPORARY, CURRENT)).await;
    assert_eq!(rows_when_stepped(&world, |_| Lifecycle::default()).await, [3, 0]);
    world.finish().await;
}

#[tokio::test]
async fn many_writes_start_a_narrow_run_early() {
    let world = versioned().await;
    let mut job = settled(&world, &rule("", "<Expiration><Days>30000</Days></Expiration>")).await;
    world.change_policy(|policy| policy.automation.interval = Some(Duration::from_hours(1)));
    let key = "k".repeat(1000);
    for expected in [0, 4000] {
        add_markers(&world, &key, 1000).await;
        add_markers(&world, &key, 1000).await;
        assert_eq!(rows_of_step(&world, &mut job).await, expected);
    }
    assert_eq!(rows_of_step(&world, &mut job).await, 0);
    world.finish().await;
}
