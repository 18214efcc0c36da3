//! Bucket history, snapshots and undelete.

use bytes::Bytes;
use raft_types::commands::{BucketTarget, ConfigureBucket, DeleteBucket, DeleteObjects, DeleteTarget};
use raft_types::history::{
    EvictHistory, ExpireHistory, HistoryChange, HistoryKey, HistoryRecord, MAX_EXPIRED, MAX_TARGETS,
    RestoreTarget, RestoreTargets, VersionTarget, VersionTargets, Window,
};
use raft_types::keys::RowKey;
use raft_types::records::{BucketLock, DefaultRetention, RetentionMode, Versioning};
use raft_types::{
    Command, DeleteResult, FeatureLevel, MillisUtc, Outcome, Record, Rejection, VersionId, limits,
};

use super::bounds::{apply_all, rows_of};
use super::fixture::{MIB, Machine, key, written_of};
use crate::counting::Counting;
use crate::{history, invariants};

pub(super) const HOUR: u64 = 3_600_000;

pub(super) fn set_window(machine: &mut Machine, is_protected: bool) {
    let window = Window {
        millis: HOUR,
        is_protected,
    };
    machine.done(Command::history(machine.bucket, HistoryChange::SetWindow(window)));
    machine.now.0 += 1000;
}

fn with_window() -> Machine {
    let mut machine = Machine::ready();
    set_window(&mut machine, false);
    machine
}

fn record(machine: &Machine) -> HistoryRecord {
    history::record(&machine.tables, machine.bucket).unwrap()
}

pub(super) fn expire(machine: &Machine, for_space: bool) -> Command {
    let before = MillisUtc(u64::MAX);
    Command::history(
        machine.bucket,
        HistoryChange::Expire(ExpireHistory { before, for_space }),
    )
}

fn restore(machine: &Machine, versions: &[VersionTarget]) -> Command {
    let targets = versions
        .iter()
        .map(|target| RestoreTarget {
            key: target.key.clone(),
            version: target.version,
            replaces: machine.current(target.key.as_str()).map(|object| object.version),
            drops_acl: false,
        })
        .collect();
    Command::history(machine.bucket, HistoryChange::Restore(RestoreTargets { targets }))
}

fn purge(machine: &Machine, versions: &[VersionTarget]) -> Command {
    let targets = versions.to_vec();
    Command::history(machine.bucket, HistoryChange::Purge(VersionTargets { targets }))
}

fn target(name: &str, version: VersionId) -> VersionTarget {
    VersionTarget {
        key: key(name),
        version,
    }
}

#[test]
fn history_needs_level_7() {
    let mut machine = Machine::ready_at(FeatureLevel(6));
    let command = Command::history(machine.bucket, HistoryChange::ResetWindow);
    assert!(matches!(machine.rejection(command), Rejection::Malformed(_)));
}

#[test]
fn a_restore_keeps_the_null_version_of_a_suspended_bucket() {
    let mut machine = with_window();
    let mut versions = Vec::new();
    for versioning in [Versioning::Enabled, Versioning::Suspended] {
        let blob = machine.new_blob(10, &[1, 2]);
        let commit = machine.commit("a", written_of(vec![blob]));
        apply_all(
            &mut machine,
            std::iter::once(Command::CommitObject(Box::new(commit))),
        );
        versions.push(target("a", machine.current("a").unwrap().version));
        machine.set_versioning(versioning);
    }
    let command = restore(&machine, &versions[1..]);
    apply_all(&mut machine, std::iter::once(command));
    let restored = target("a", machine.current("a").unwrap().version);
    assert!(!versions.contains(&restored));

    let undo = HistoryChange::DeleteCurrent(VersionTargets {
        targets: vec![restored],
    });
    let command = Command::history(machine.bucket, undo);
    apply_all(&mut machine, std::iter::once(command));
    assert!(machine.current("a").is_none());
    assert_eq!(record(&machine).versions, 0, "a version has left the bucket");
}

/// Writes as many keys as one command deletes, one per second, with the most replicas that are collected inline.
fn put_many(machine: &mut Machine) -> Vec<VersionTarget> {
    let mut targets = Vec::new();
    for number in 0..limits::DELETE_KEYS {
        let name = number.to_string();
        let blob = machine.new_blob(10, &[1, 2, 3]);
        let commit = machine.commit(&name, written_of(vec![blob]));
        machine.now.0 += 1000;
        apply_all(machine, std::iter::once(Command::CommitObject(Box::new(commit))));
        targets.push(target(&name, machine.current(&name).unwrap().version));
    }
    targets
}

fn assert_fits(machine: &Machine, command: Command) {
    let (rows, outcome) = rows_of(machine, command);
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    if let Outcome::Deleted(deleted) = outcome {
        assert!(
            deleted
                .results
                .iter()
                .all(|result| matches!(result, DeleteResult::Gone(_)))
        );
    }
    // Each node's disk may add a row of counters.
    assert!(
        rows + limits::NODES + limits::ROWS_OF_NUMBER <= limits::ROWS_WRITTEN,
        "{rows} rows"
    );
}

#[test]
fn the_largest_commands_stay_within_the_row_limit() {
    let mut machine = Machine::ready();
    machine.attach_active("three");
    set_window(&mut machine, false);
    let oldest = put_many(&mut machine);
    put_many(&mut machine);
    machine.done(Command::history(machine.bucket, HistoryChange::ResetWindow));
    // Without a window, each restore also turns a version into garbage.
    assert_fits(&machine, restore(&machine, &oldest[..MAX_TARGETS]));

    let mut machine = Machine::ready();
    machine.attach_active("three");
    put_many(&mut machine);
    machine.set_versioning(Versioning::Enabled);
    let newest = put_many(&mut machine);
    machine.set_versioning(Versioning::Suspended);
    assert_fits(&machine, restore(&machine, &newest[..MAX_TARGETS]));
    set_window(&mut machine, false);
    assert_fits(&machine, purge(&machine, &newest[..MAX_TARGETS]));
    let too_many = purge(&machine, &newest[..=MAX_TARGETS]);
    assert!(matches!(machine.rejection(too_many), Rejection::Malformed(_)));
    let targets = newest.into_iter().map(|target| DeleteTarget {
        key: target.key,
        version: None,
        conditions: None,
    });
    let delete = DeleteObjects {
        bucket: machine.bucket,
        targets: targets.collect(),
        owner: None,
    };
    assert_fits(&machine, Command::DeleteObjects(delete));

    put_many(&mut machine);
    put_many(&mut machine);
    machine.now.0 += 2 * HOUR;
    assert_fits(&machine, expire(&machine, false));
    for (left, finished) in [(MAX_EXPIRED as u64, false), (0, true)] {
        let outcome = machine.command(expire(&machine, false));
        assert!(matches!(outcome, Outcome::Released(step) if step.finished == finished));
        assert_eq!(record(&machine).versions, left);
    }
}

#[test]
fn lack_of_space_shortens_only_an_unprotected_window() {
    let mut machine = with_window();
    machine.put("k");
    machine.delete("k", None);
    for (is_protected, for_space, left) in [(false, false, 1), (true, true, 1), (false, true, 0)] {
        set_window(&mut machine, is_protected);
        machine.command(expire(&machine, for_space));
        assert_eq!(record(&machine).versions, left);
        assert_eq!(record(&machine).shortened.is_some(), left == 0);
    }
}

/// Deletes three keys with one command at the start of a second. Returns the eviction of the first.
fn delete_batch(machine: &mut Machine) -> Command {
    let mut targets = Vec::new();
    for name in ["a", "b", "c"] {
        machine.put(name);
        targets.push(DeleteTarget {
            key: key(name),
            version: None,
            conditions: None,
        });
    }
    let bucket = machine.bucket;
    machine.now.0 = (machine.now.seconds() + 1) * 1000;
    machine.command(Command::DeleteObjects(DeleteObjects {
        bucket,
        targets,
        owner: None,
    }));
    machine.now.0 += 1000;
    let removals =
        history::pending_removals(&machine.tables, bucket, &record(machine), machine.now, 1).unwrap();
    Command::history(
        bucket,
        HistoryChange::Evict(EvictHistory::through(&removals[0].0)),
    )
}

#[test]
fn eviction_stops_within_a_batch() {
    let mut machine = with_window();
    let bucket = machine.bucket;
    let evict = delete_batch(&mut machine);
    for command in [evict.clone(), evict, expire(&machine, false)] {
        machine.command(command);
        assert_eq!(record(&machine).versions, 2);
    }
    assert!(record(&machine).is_partly_evicted());
    let deleted = record(&machine).complete_from;
    assert_eq!(
        history::position_at(&machine.tables, bucket, deleted).unwrap(),
        None
    );
    let oldest = history::oldest_position(&machine.tables, bucket)
        .unwrap()
        .unwrap();
    for (name, is_kept) in [("a", false), ("b", true), ("c", true)] {
        let found = history::object_at(&machine.tables, bucket, &key(name), oldest).unwrap();
        assert_eq!(found.is_some(), is_kept, "{name}");
    }

    machine.now.0 += HOUR;
    machine.command(expire(&machine, false));
    assert_eq!(record(&machine).versions, 0);
    assert!(!record(&machine).is_partly_evicted());
}

#[test]
fn eviction_needs_level_9_and_an_unprotected_window() {
    for (level, is_protected) in [(8, false), (9, true)] {
        let mut machine = Machine::ready_at(FeatureLevel(level));
        set_window(&mut machine, is_protected);
        let evict = delete_batch(&mut machine);
        let outcome = machine.command(evict);
        assert_eq!(matches!(outcome, Outcome::Rejected(_)), level == 8);
        assert_eq!(record(&machine).versions, 3);
        assert_eq!(record(&machine).evicted_within, None);
    }
}

#[test]
fn restore_keeps_a_lock_and_adds_none() {
    let mut machine = Machine::with_versioning(Versioning::Enabled);
    machine.put("free");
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
    machine.put("locked");
    machine.now.0 += HOUR;
    for (name, purged) in [
        ("free", Outcome::Done),
        ("locked", Outcome::Rejected(Rejection::Locked)),
    ] {
        let source = machine.current(name).unwrap();
        machine.delete(name, None);
        machine.command(restore(&machine, &[target(name, source.version)]));
        let copy = machine.current(name).unwrap();
        assert_eq!(copy.attributes(), source.attributes());
        assert_eq!(
            machine.command(purge(&machine, &[target(name, copy.version)])),
            purged
        );
    }
}

#[test]
fn garbage_dates_from_the_removal() {
    let mut machine = with_window();
    machine.put("k");
    let upload = machine.create_upload("k");
    machine.put_part(&upload, 1, 5 * MIB);
    machine.committed(Command::CompleteUpload(Box::new(machine.complete(&upload, &[1]))));
    machine.delete("k", None);
    let removed = machine.now;
    machine.now.0 += 2 * HOUR;
    assert!(machine.garbage(1).is_empty());
    machine.command(expire(&machine, false));
    machine.release_all(10);
    let dates: Vec<_> = machine.garbage(1).iter().map(|(_, row)| row.since).collect();
    assert_eq!(dates, [removed, removed]);
}

#[test]
fn shared_garbage_dates_from_the_end_of_the_last_copy() {
    for is_purged in [true, false] {
        let mut machine = with_window();
        let first = [target("k", machine.put("k").1.version)];
        machine.delete("k", None);
        machine.command(restore(&machine, &first));
        machine.now.0 += HOUR / 2;
        let ended = machine.now;
        if is_purged {
            let copy = [target("k", machine.current("k").unwrap().version)];
            machine.done(purge(&machine, &copy));
        } else {
            machine.done(Command::history(machine.bucket, HistoryChange::ResetWindow));
            machine.delete("k", None);
            set_window(&mut machine, false);
        }
        machine.now.0 += HOUR;
        machine.command(expire(&machine, false));
        assert_eq!(machine.garbage(1)[0].1.since, ended);
    }
}

#[test]
fn history_does_not_follow_a_reused_name() {
    let mut machine = with_window();
    let bucket = machine.bucket;
    let versions = [target("k", machine.put("k").1.version)];
    machine.delete("k", None);
    machine.done(Command::DeleteBucket(DeleteBucket { bucket }));
    machine.bucket = machine.create_bucket("bucket");
    machine.command(restore(&machine, &versions));
    assert_eq!(machine.current("k"), None);

    let restore_as =
        |name: &str| Command::history(bucket, HistoryChange::RestoreBucket(name.parse().unwrap()));
    assert!(matches!(
        machine.rejection(restore_as("bucket")),
        Rejection::BucketExists(_)
    ));
    machine.done(restore_as("other"));
    machine.bucket = bucket;
    machine.command(restore(&machine, &versions));
    assert!(machine.current("k").is_some());
}

#[test]
fn an_often_overwritten_key_is_found_at_each_second() {
    let mut machine = with_window();
    let mut written = Vec::new();
    for _ in 0..12 {
        let version = machine.put("k").1.version;
        machine.now.0 += 1000;
        written.push((machine.now, version));
    }
    for (time, version) in written {
        let at = history::position_at(&machine.tables, machine.bucket, time)
            .unwrap()
            .unwrap();
        let mut walk = history::Walk::new(&machine.tables, machine.bucket, b"", at).unwrap();
        let found = walk.next_key().unwrap().unwrap();
        assert_eq!(found.then.unwrap().record.version, version);
        assert_eq!(walk.next_key().unwrap(), None);
    }
}

#[test]
fn a_walk_starts_within_its_prefix_without_a_seek() {
    let mut machine = with_window();
    for name in ["a/1", "a/2", "a/2\0", "a/3", "b"] {
        machine.put(name);
    }
    machine.now.0 += 1000;
    let time = machine.now;
    for name in ["a/1", "a/2", "a/3", "b"] {
        machine.put(name);
    }
    let at = history::position_at(&machine.tables, machine.bucket, time)
        .unwrap()
        .unwrap();
    let counting = Counting::new(&machine.tables);
    let mut walk = history::Walk::starting_at(&counting, machine.bucket, b"a/", b"a/2\0", at).unwrap();
    assert_eq!(counting.steps(), 3);
    for (name, has_same_version) in [("a/2\0", true), ("a/3", false)] {
        let found = walk.next_key().unwrap().unwrap();
        assert_eq!(found.key.as_str(), name);
        assert!(found.then.is_some());
        assert_eq!(found.has_same_version(), has_same_version);
    }
    assert_eq!(walk.next_key().unwrap(), None);
}

#[test]
fn i22_finds_a_wrong_history_record() {
    let mut machine = with_window();
    machine.put("k");
    machine.put("k");
    let edits: [fn(&mut HistoryRecord); 5] = [
        |record| record.versions += 1,
        |record| record.bytes += 1,
        |record| record.newest_mark = None,
        |record| record.newest_snapshot = Some(history::PRESENT),
        |record| record.cursor = Bytes::from_static(&[0xff]),
    ];
    let row = HistoryKey {
        bucket: machine.bucket,
    };
    for edit in edits {
        let mut wrong = record(&machine);
        edit(&mut wrong);
        let mut tables = machine.tables.clone();
        tables.write([(row.to_bytes(), Some(wrong.encode()))]);
        assert_eq!(invariants::violations(&tables).unwrap()[0].id, "I22");
    }
}
