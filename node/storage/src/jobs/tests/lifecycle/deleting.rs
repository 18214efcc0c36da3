//! What runs of the job leave in the bucket.

use raft_types::commands::{AdvanceLockClock, ChangeObject, JobChange, ObjectChange};
use raft_types::records::{BucketLock, ObjectAttributes, Retention, RetentionMode, VersionEntry};
use raft_types::{Command, MillisUtc, ObjectKey};

use super::{
    CURRENT, KEEP_TWO, NONCURRENT, PAGE, UPLOADS, add_markers, bucket, configure, execute, go_to, midnight,
    put, put_with, rule, set_rules, unversioned, versioned,
};
use crate::jobs::lifecycle::Lifecycle;
use crate::jobs::tests::running_job::RunningJob;
use crate::jobs::{JobId, Progress};
use crate::objects::history::KeyVersions;
use crate::testing::{TestBody, World, bytes, until};

pub(super) async fn run(world: &World) {
    execute(world, JobId::Lifecycle.control(JobChange::Run)).await;
    let job = RunningJob::start(world, Lifecycle::default());
    until("the end of the run", || async {
        let record = world.jobs.shared.job_record(JobId::Lifecycle).unwrap();
        if Progress::of(&record).is_active(&record) {
            Err(format!("{record:?}"))
        } else {
            Ok(())
        }
    })
    .await;
    job.stop().await;
}

/// The current versions, then the other versions and markers, then the uploads.
pub(super) fn contents(world: &World) -> Vec<String> {
    let rows = world.rows();
    let current = rows
        .current
        .iter()
        .map(|(at, object)| format!("{}:{}", at.key, object.size));
    let versions = rows.versions.iter().map(|(at, entry)| match entry {
        VersionEntry::Object(object) => format!("noncurrent {}:{}", at.key, object.size),
        VersionEntry::DeleteMarker(_) => format!("marker {}", at.key),
    });
    let uploads = rows.uploads.keys().map(|at| format!("upload {}", at.key));
    current.chain(versions).chain(uploads).collect()
}

pub(super) fn retained(mode: RetentionMode, day: u64) -> ObjectAttributes {
    ObjectAttributes {
        retention: Some(Retention {
            mode,
            until: MillisUtc(midnight(day)),
        }),
        ..ObjectAttributes::default()
    }
}

#[tokio::test]
async fn objects_and_uploads_are_deleted() {
    let world = unversioned().await;
    for key in ["a", "b"] {
        put(&world, key, 1).await;
        let upload = world.create_upload(key, None).await;
        world
            .part(key, &upload, 1, TestBody::of(&bytes(1, 10)))
            .await
            .unwrap();
    }
    let rules = [
        rule("<Prefix>a</Prefix>", CURRENT),
        rule("<Prefix>b</Prefix>", UPLOADS),
    ];
    set_rules(&world, &rules.concat()).await;
    run(&world).await;
    assert_eq!(contents(&world), ["b:1", "upload a"]);
    world.finish().await;
}

#[tokio::test]
async fn versioned_object_expires_in_three_runs() {
    let world = versioned().await;
    put(&world, "k", 1).await;
    set_rules(&world, &rule("", &[CURRENT, NONCURRENT].concat())).await;
    for expected in ["marker k, noncurrent k:1", "marker k", ""] {
        run(&world).await;
        assert_eq!(contents(&world).join(", "), expected);
    }
    world.finish().await;
}

#[tokio::test]
async fn locked_versions_survive() {
    let world = versioned().await;
    configure(&world, Vec::new(), Some(BucketLock::default())).await;
    let held = ObjectAttributes {
        legal_hold: true,
        ..ObjectAttributes::default()
    };
    put_with(&world, "k", 1, held).await;
    put_with(&world, "k", 2, retained(RetentionMode::Compliance, 30_000)).await;
    put_with(&world, "k", 3, retained(RetentionMode::Compliance, 4)).await;
    put(&world, "k", 4).await;
    put_with(&world, "k", 5, retained(RetentionMode::Governance, 30_000)).await;
    go_to(&world, 5);
    let to = MillisUtc(midnight(5));
    execute(&world, Command::AdvanceLockClock(AdvanceLockClock { to })).await;
    set_rules(&world, &rule("", &[CURRENT, NONCURRENT].concat())).await;
    // The first run only hides version 5, which its lock allows. The second tries to delete it.
    for protected in [2, 3] {
        run(&world).await;
        let expected = ["marker k", "noncurrent k:5", "noncurrent k:2", "noncurrent k:1"];
        assert_eq!(contents(&world), expected);
        let report = world.jobs.shown(JobId::Lifecycle);
        assert_eq!(report.held["protected by Object Lock"], protected);
    }
    world.finish().await;
}

#[tokio::test]
async fn a_lock_clock_ahead_allows_no_expiry_or_purge() {
    let world = versioned().await;
    for size in 1..=3 {
        put(&world, "k", size).await;
    }
    world.clock.set(MillisUtc(midnight(30_001)));
    configure(&world, Vec::new(), Some(BucketLock::default())).await;
    let id = bucket(&world).0;
    let key: ObjectKey = "k".parse().unwrap();
    let now = world.metadata.agreed_time();
    let read = || KeyVersions::read(&world.metadata.local(), id, &key, now).unwrap();
    let version = read().versions[0];
    let retention = retained(RetentionMode::Compliance, 30_000).retention.unwrap();
    let command = Command::ChangeObject(Box::new(ChangeObject {
        bucket: id,
        key: "k".parse().unwrap(),
        version,
        change: ObjectChange::Retention(retention),
        bypasses_governance: false,
    }));
    world.metadata.execute(command).await.unwrap();
    assert_eq!(read().locked, Some(version));
    set_rules(&world, &rule("", NONCURRENT)).await;
    run(&world).await;
    assert_eq!(contents(&world), ["k:3", "noncurrent k:1"]);
    world.finish().await;
}

#[tokio::test]
async fn deletes_between_pages_skip_nothing() {
    let world = versioned().await;
    put(&world, "k", 1).await;
    add_markers(&world, "k", PAGE).await;
    for size in 2..=5 {
        put(&world, "k", size).await;
    }
    set_rules(&world, &rule("", KEEP_TWO)).await;
    run(&world).await;
    assert_eq!(contents(&world), ["k:5", "noncurrent k:4", "noncurrent k:3"]);
    world.finish().await;
}

#[tokio::test]
async fn a_standby_expires_only_noncurrent_versions() {
    let world = versioned().await;
    put(&world, "a", 1).await;
    put(&world, "a", 2).await;
    set_rules(&world, &[rule("", CURRENT), rule("", NONCURRENT)].concat()).await;
    let demote = raft_types::replication::ReplicationChange::Demote("peer".parse().unwrap());
    execute(&world, Command::replication(super::bucket(&world).0, demote)).await;
    run(&world).await;
    assert_eq!(contents(&world), ["a:2"]);
}
