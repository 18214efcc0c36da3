//! Transitions to colder storage classes.

use bytes::Bytes;
use node_common::{AutomationSettings, ClassDefinition};
use raft_machine::queries;
use raft_types::commands::AdvanceLockClock;
use raft_types::limits::CLASS_TARGETS;
use raft_types::records::StorageClass::{self, Glacier, StandardIa};
use raft_types::records::{BucketLock, ObjectAttributes, RetentionMode};
use raft_types::{Command, MillisUtc};

use super::deleting::{retained, run};
use super::{
    CURRENT, bucket, configure, execute, go_to, midnight, put, put_with, rule, set_rules, unversioned,
    versioned,
};
use crate::jobs::ExpiryScan;
use crate::metadata::ExpiryTime;
use crate::replicas::StoragePolicy;
use crate::testing::World;

const ANY_SIZE: &str = "<ObjectSizeGreaterThan>0</ObjectSizeGreaterThan>";
const STEPS: &str = "<Transition><Days>1</Days><StorageClass>STANDARD_IA</StorageClass></Transition>\
    <Transition><Days>5</Days><StorageClass>GLACIER</StorageClass></Transition>\
    <Transition><Days>6</Days><StorageClass>DEEP_ARCHIVE</StorageClass></Transition>";

/// The sizes and new classes of the versions that move on a day. `DEEP_ARCHIVE` is not defined.
fn due(world: &World, day: u64) -> Vec<(u64, StorageClass)> {
    let view = world.metadata.local();
    let (id, record) = bucket(world);
    let settings = AutomationSettings::default();
    let scan = ExpiryScan::new(
        &settings,
        &view,
        (id, &record),
        Bytes::new(),
        ExpiryTime::assumed(midnight(day)),
    );
    let mut scan = scan.unwrap().unwrap();
    let mut policy = StoragePolicy::clone(&world.attached.policy());
    for class in [StandardIa, Glacier] {
        policy.classes.defined.entry(class).or_default();
    }
    scan.enable_transitions(&world.attached, &view, &policy, &record.name)
        .unwrap();
    scan.next_page(&view).unwrap();
    let found = scan.take_transitions();
    found.iter().map(|item| (item.size, item.class)).collect()
}

#[tokio::test]
async fn the_coldest_class_wins_until_expiry() {
    let world = unversioned().await;
    put(&world, "k", 1).await;
    set_rules(&world, &rule(ANY_SIZE, STEPS)).await;
    assert!(due(&world, 1).is_empty());
    assert_eq!(due(&world, 2), [(1, StandardIa)]);
    assert_eq!(due(&world, 9), [(1, Glacier)]);
    set_rules(&world, &rule(ANY_SIZE, &format!("{STEPS}{CURRENT}"))).await;
    assert!(due(&world, 9).is_empty());
    world.finish().await;
}

#[tokio::test]
async fn the_newest_noncurrent_versions_stay() {
    let world = versioned().await;
    for size in 1..=3 {
        put(&world, "k", size).await;
    }
    let action = "<NoncurrentVersionTransition><NoncurrentDays>1</NoncurrentDays><StorageClass>GLACIER</StorageClass>\
        <NewerNoncurrentVersions>1</NewerNoncurrentVersions></NoncurrentVersionTransition>";
    set_rules(&world, &rule(ANY_SIZE, action)).await;
    assert_eq!(due(&world, 2), [(1, Glacier)]);
    world.finish().await;
}

#[tokio::test]
async fn the_job_changes_only_the_class() {
    let world = unversioned().await;
    world.change_policy(|policy| {
        policy.classes.defined.insert(Glacier, ClassDefinition::default());
    });
    for number in 0..=CLASS_TARGETS {
        put(&world, &format!("k{number}"), 1).await;
    }
    let current = || {
        let found = queries::current(&world.metadata.local(), bucket(&world).0, &"k0".parse().unwrap());
        found.unwrap().unwrap()
    };
    let mut expected = current();
    expected.placement = Glacier;
    expected.storage_class = Glacier.label();
    set_rules(&world, &rule(ANY_SIZE, STEPS)).await;
    run(&world).await;
    assert_eq!(current(), expected);
    assert!(due(&world, 9).is_empty());
    world.finish().await;
}

#[tokio::test]
async fn a_locked_version_is_not_weakened() {
    let world = versioned().await;
    configure(&world, Vec::new(), Some(BucketLock::default())).await;
    let held = ObjectAttributes {
        legal_hold: true,
        ..ObjectAttributes::default()
    };
    put_with(&world, "a", 1, held).await;
    put_with(&world, "b", 2, retained(RetentionMode::Compliance, 30_000)).await;
    put_with(&world, "c", 3, retained(RetentionMode::Compliance, 4)).await;
    go_to(&world, 5);
    let to = MillisUtc(midnight(5));
    execute(&world, Command::AdvanceLockClock(AdvanceLockClock { to })).await;
    set_rules(&world, &rule(ANY_SIZE, STEPS)).await;
    world.change_policy(|policy| {
        for class in [StorageClass::Standard, StandardIa] {
            policy.classes.defined.entry(class).or_default().factor = Some(2);
        }
    });
    assert_eq!(due(&world, 9), [(1, StandardIa), (2, StandardIa), (3, Glacier)]);
    world.change_policy(|policy| policy.classes.defined.clear());
    assert_eq!(due(&world, 9), [(1, Glacier), (2, Glacier), (3, Glacier)]);
    world.finish().await;
}

#[tokio::test]
async fn a_lock_clock_ahead_allows_no_weaker_class() {
    let world = versioned().await;
    configure(&world, Vec::new(), Some(BucketLock::default())).await;
    put_with(&world, "k", 1, retained(RetentionMode::Compliance, 20)).await;
    set_rules(&world, &rule(ANY_SIZE, STEPS)).await;
    go_to(&world, 30);
    let to = MillisUtc(midnight(30));
    execute(&world, Command::AdvanceLockClock(AdvanceLockClock { to })).await;
    world.change_policy(|policy| {
        for class in [StorageClass::Standard, StandardIa] {
            policy.classes.defined.entry(class).or_default().factor = Some(2);
        }
    });
    assert_eq!(due(&world, 9), [(1, StandardIa)]);
    assert_eq!(due(&world, 21), [(1, Glacier)]);
    world.change_policy(|policy| policy.classes.defined.clear());
    world.finish().await;
}
