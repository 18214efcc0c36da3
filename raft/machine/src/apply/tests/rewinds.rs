//! Cluster time returns from the future.

use bytes::Bytes;
use raft_types::commands::{
    BucketTarget, ConfigureBucket, ControlJob, JobChange, MergeTimeMarks, MoveCursor, RewindClock,
};
use raft_types::history::{CreateSnapshot, DeleteSnapshot, HistoryChange};
use raft_types::records::{BucketLock, DefaultRetention, RetentionMode, Versioning};
use raft_types::rules::JobRow;
use raft_types::{Command, FeatureLevel, MillisUtc, Rejection, VersionId};

use super::fixture::{Machine, key};
use super::history::{HOUR, expire, set_window};
use crate::{history, queries};

const DAY: u64 = 24 * HOUR;

pub(super) fn rewind(machine: &mut Machine, to: MillisUtc) {
    let from = queries::clock(&machine.tables).unwrap();
    machine.now = to;
    machine.done(Command::RewindClock(RewindClock { from, to }));
    assert_eq!(queries::clock(&machine.tables).unwrap(), to);
}

fn put_at(machine: &mut Machine, second: u64) -> VersionId {
    machine.now = MillisUtc(second * 1000);
    machine.put("a").1.version
}

fn version_at(machine: &Machine, second: u64) -> Option<VersionId> {
    let position =
        history::position_at(&machine.tables, machine.bucket, MillisUtc(second * 1000)).unwrap()?;
    let object = history::object_at(&machine.tables, machine.bucket, &key("a"), position).unwrap()?;
    Some(object.record.version)
}

#[test]
fn a_rewind_needs_level_8() {
    let mut machine = Machine::ready_at(FeatureLevel(7));
    let rewind = RewindClock {
        from: machine.now,
        to: MillisUtc(1),
    };
    let merge = MergeTimeMarks {
        bucket: machine.bucket,
    };
    for command in [Command::RewindClock(rewind), Command::MergeTimeMarks(merge)] {
        assert!(matches!(machine.rejection(command), Rejection::Malformed(_)));
    }
}

#[test]
fn a_rewind_stays_between_the_expiry_clock_and_cluster_time() {
    let mut machine = Machine::ready();
    machine.done(Command::ControlJob(ControlJob {
        job: JobRow::ExpiryClock.name(),
        change: JobChange::MoveCursor(MoveCursor {
            from: Bytes::new(),
            to: Bytes::copy_from_slice(&500_u64.to_be_bytes()),
        }),
    }));
    let now = machine.now.0;
    for (from, to) in [(now + 1, 500), (now, 499), (now, now + 1)] {
        let command = Command::RewindClock(RewindClock {
            from: MillisUtc(from),
            to: MillisUtc(to),
        });
        assert_eq!(machine.rejection(command), Rejection::Changed);
    }
    rewind(&mut machine, MillisUtc(600));
    rewind(&mut machine, MillisUtc(500));
}

#[test]
fn a_default_retention_has_its_length_again() {
    let mut machine = Machine::with_versioning(Versioning::Enabled);
    let right = machine.now;
    machine.now.0 += 60 * DAY;
    let default = Some(DefaultRetention {
        mode: RetentionMode::Compliance,
        days: 1,
        years: 0,
    });
    machine.done(Command::ConfigureBucket(Box::new(ConfigureBucket {
        bucket: BucketTarget::Existing(machine.bucket),
        documents: Vec::new(),
        lock: Some(BucketLock { default }),
    })));
    machine.put("during");
    rewind(&mut machine, right);
    machine.put("after");
    for (name, days) in [("during", 61), ("after", 1)] {
        let object = machine.current(name).unwrap();
        let retention = object.attributes().unwrap().retention.unwrap();
        assert_eq!(retention.until, right.plus_millis(days * DAY));
    }
    assert_eq!(queries::lock_clock(&machine.tables).unwrap(), Some(right));
}

#[test]
fn the_past_is_right_before_during_and_after_the_merge() {
    // In the second of the rewind, before the stale marks, on the first one, among them, on the last one, and after them.
    for second in [2000, 2500, 3000, 3050, 3101, 4000] {
        let mut machine = Machine::ready();
        let bucket = machine.bucket;
        set_window(&mut machine, false);
        let before = put_at(&mut machine, 1500);
        let is_long = second == 3050;
        for wrong in 3000..if is_long { 3101 } else { 3002 } {
            put_at(&mut machine, wrong);
        }
        let during = put_at(&mut machine, 3101);
        rewind(&mut machine, MillisUtc(2_000_000));
        assert_eq!(version_at(&machine, 2001), Some(during));
        let after = put_at(&mut machine, second);
        for merges_left in (0..=1 + u32::from(is_long)).rev() {
            assert_eq!(version_at(&machine, 2000), Some(before));
            if second > 2000 {
                assert_eq!(version_at(&machine, 2001), Some(during));
                assert_eq!(version_at(&machine, second), Some(during));
            }
            assert_eq!(version_at(&machine, second + 1), Some(after));
            assert_eq!(
                history::needs_merge(&machine.tables, bucket).unwrap(),
                merges_left > 0
            );
            machine.done(Command::MergeTimeMarks(MergeTimeMarks { bucket }));
        }
    }
}

#[test]
fn a_history_that_expired_in_the_future_starts_at_the_rewind() {
    let mut machine = Machine::ready();
    set_window(&mut machine, false);
    put_at(&mut machine, 1500);
    let during = put_at(&mut machine, 9000);
    machine.now.0 += DAY;
    machine.command(expire(&machine, false));
    rewind(&mut machine, MillisUtc(2_000_000));
    put_at(&mut machine, 2005);
    machine.command(expire(&machine, false));
    assert_eq!(version_at(&machine, 2000), None);
    assert_eq!(version_at(&machine, 2001), Some(during));
}

#[test]
fn deleting_a_snapshot_from_the_future_frees_its_versions() {
    let mut machine = Machine::ready();
    let bucket = machine.bucket;
    put_at(&mut machine, 9000);
    let create = CreateSnapshot {
        name: "one".parse().unwrap(),
        at: None,
        expires: None,
        is_scheduled: false,
    };
    machine.done(Command::history(bucket, HistoryChange::CreateSnapshot(create)));
    rewind(&mut machine, MillisUtc(2_000_000));
    put_at(&mut machine, 2001);
    machine.now.0 += 1000;
    machine.command(expire(&machine, false));
    let (name, snapshot) = history::snapshots(&machine.tables, bucket).unwrap().remove(0);
    let delete = DeleteSnapshot {
        name,
        position: snapshot.at.position,
    };
    machine.done(Command::history(bucket, HistoryChange::DeleteSnapshot(delete)));
    machine.command(expire(&machine, false));
    assert_eq!(history::record(&machine.tables, bucket).unwrap().versions, 0);
}
