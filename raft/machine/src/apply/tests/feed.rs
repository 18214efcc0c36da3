//! The change feed.

use std::ops::Range;

use raft_types::commands::DeleteBucket;
use raft_types::document::PutDocument;
use raft_types::feed::FeedEventKind::{self, Delete, Marker, Promoted, Put};
use raft_types::feed::{AdvanceTarget, FeedChange, FeedEventKey, FeedKey, FeedRecord, MAX_BYTES, RETENTION};
use raft_types::keys::RowKey;
use raft_types::records::{DocumentKind, VersionName, Versioning};
use raft_types::{Command, Envelope, FeatureLevel, Record, Rejection};

use super::fixture::Machine;
use crate::{EntryContext, Transaction, feed, invariants};

fn change(machine: &mut Machine, change: FeedChange) {
    machine.done(change.command(machine.bucket));
}

fn record(machine: &Machine) -> Option<FeedRecord> {
    feed::record(&machine.tables, machine.bucket).unwrap()
}

fn events(machine: &Machine) -> Vec<(FeedEventKind, bool)> {
    let events = feed::events(&machine.tables, machine.bucket, 0..u64::MAX).unwrap();
    events
        .iter()
        .map(|(_, event)| (event.kind, event.is_current))
        .collect()
}

fn set_rules(machine: &mut Machine, text: &str) {
    machine.done(Command::PutDocument(Box::new(PutDocument {
        bucket: machine.bucket,
        kind: DocumentKind::Notification,
        text: text.to_owned(),
        seen: None,
    })));
}

#[test]
fn recording_starts_with_the_lease() {
    let mut machine = Machine::ready();
    machine.put("k");
    assert_eq!(record(&machine), None);
    change(&mut machine, FeedChange::Lease);
    machine.put("k");
    machine.delete("k", None);
    machine.delete("k", None);
    assert_eq!(events(&machine), [(Put, true), (Delete, true)]);
}

#[test]
fn feed_needs_level_7() {
    let mut machine = Machine::ready_at(FeatureLevel(6));
    machine.rejection(FeedChange::Lease.command(machine.bucket));
}

#[test]
fn only_changes_of_the_listing_are_current() {
    let mut machine = Machine::with_versioning(Versioning::Enabled);
    let mut versions = Vec::new();
    for _ in 0..3 {
        machine.put("k");
        versions.push(VersionName::Id(machine.current("k").unwrap().version));
    }
    change(&mut machine, FeedChange::Lease);
    machine.delete("k", Some(versions[0]));
    machine.delete("k", Some(versions[2]));
    machine.delete("k", None);
    machine.delete("k", None);
    let expected = [
        (Delete, false),
        (Delete, false),
        (Promoted, true),
        (Marker, true),
        (Marker, false),
    ];
    assert_eq!(events(&machine), expected);
}

#[test]
fn trim_follows_the_retention_and_the_lease() {
    let mut machine = Machine::ready();
    change(&mut machine, FeedChange::Lease);
    machine.put("k");
    for remaining in [Some(1), Some(0), None] {
        change(&mut machine, FeedChange::Trim(1));
        assert_eq!(record(&machine).map(|feed| feed.next - feed.first), remaining);
        machine.now.0 += RETENTION;
    }
}

#[test]
fn trim_keeps_undelivered_events() {
    let mut machine = Machine::ready();
    set_rules(&mut machine, "rules");
    machine.put("a");
    machine.put("b");
    machine.now.0 += 3 * RETENTION;
    change(&mut machine, FeedChange::Trim(1));
    assert_eq!(events(&machine).len(), 1);
}

#[test]
fn deleted_bucket_leaves_no_rows() {
    let mut machine = Machine::ready();
    let bucket = machine.bucket;
    change(&mut machine, FeedChange::Lease);
    set_rules(&mut machine, "old");
    machine.put("k");
    set_rules(&mut machine, "new");
    assert!(feed::former_rules(&machine.tables, bucket, 0).unwrap().is_some());
    machine.delete("k", None);
    machine.done(Command::DeleteBucket(DeleteBucket { bucket }));
    assert_eq!(
        machine.rejection(FeedChange::Lease.command(bucket)),
        Rejection::NoSuchBucket
    );
    change(&mut machine, FeedChange::Trim(0));
    assert_eq!(record(&machine), None);
}

#[test]
fn cursor_moves_only_forward_within_its_feed() {
    let mut machine = Machine::ready();
    set_rules(&mut machine, "rules");
    machine.put("a");
    machine.put("b");
    let id = record(&machine).unwrap().id;
    let bucket = machine.bucket;
    let advance = |feed, next| {
        let target = "hook".to_owned();
        FeedChange::Advance(AdvanceTarget {
            feed,
            target,
            next,
            dropped: 1,
        })
        .command(bucket)
    };
    machine.done(advance(id, 1));
    let other = machine.current("a").unwrap().version;
    for command in [advance(id, 1), advance(id, 3), advance(other, 2)] {
        assert_eq!(machine.rejection(command), Rejection::Changed);
    }
    assert_eq!(record(&machine).unwrap().cursor("hook").unwrap().dropped, 1);
}

/// The events that remain of three, if the feed has 64 MiB before the last one.
fn append_to_full_feed(level: u32) -> Range<u64> {
    let mut machine = Machine::ready_at(FeatureLevel(level));
    set_rules(&mut machine, "rules");
    machine.put("a-long-key");
    machine.put("b");
    let bucket = machine.bucket;
    let mut full = record(&machine).unwrap();
    full.bytes = MAX_BYTES;
    let mut tables = machine.tables.clone();
    tables.write([(FeedKey { bucket }.to_bytes(), Some(full.encode()))]);

    let written = machine.written(1);
    let put = Command::CommitObject(Box::new(machine.commit("c", written)));
    let seq = machine.session.next;
    let envelope = Envelope::numbered(machine.session.id, seq, seq, put);
    let at = EntryContext {
        term: 1,
        index: machine.index + 1,
        position: 0,
        now: machine.now,
    };
    let mut transaction = Transaction::new(&tables);
    crate::apply_command(&mut transaction, &at, envelope.encode()).unwrap();
    let after = feed::record(&transaction, bucket).unwrap().unwrap();
    after.first..after.next
}

#[test]
fn append_evicts_only_below_level_11() {
    assert_eq!(append_to_full_feed(10), 1..3);
    assert_eq!(append_to_full_feed(11), 0..3);
}

#[test]
fn evict_deletes_the_oldest_undelivered_events() {
    let mut machine = Machine::ready();
    set_rules(&mut machine, "rules");
    for key in ["a", "b", "c"] {
        machine.put(key);
    }
    let bytes = record(&machine).unwrap().bytes;
    for (max_bytes, first) in [(bytes, 0), (bytes - 1, 1), (bytes - 1, 1), (0, 3)] {
        change(&mut machine, FeedChange::Evict(max_bytes));
        assert_eq!(record(&machine).unwrap().first, first);
    }
}

#[test]
fn evict_needs_level_11() {
    let mut machine = Machine::ready_at(FeatureLevel(10));
    machine.rejection(FeedChange::Evict(0).command(machine.bucket));
}

#[test]
fn invariant_finds_a_gap() {
    let mut machine = Machine::ready();
    change(&mut machine, FeedChange::Lease);
    machine.put("k");
    let bucket = machine.bucket;
    for key in [
        FeedKey { bucket }.to_bytes(),
        FeedEventKey { bucket, number: 0 }.to_bytes(),
    ] {
        let mut tables = machine.tables.clone();
        tables.write([(key, None)]);
        assert_eq!(invariants::violations(&tables).unwrap()[0].id, "I23");
    }
}

#[test]
fn sequencers_follow_time_across_clusters_from_level_8() {
    let sequencer = |level, writes: u64, delay: u64| {
        let mut machine = Machine::ready_at(FeatureLevel(level));
        set_rules(&mut machine, "rules");
        machine.now.0 += delay;
        for _ in 0..=writes {
            machine.put("k");
        }
        let event = feed::event(&machine.tables, machine.bucket, writes).unwrap();
        event.unwrap().sequencer(writes)
    };
    let all = [
        sequencer(7, 6, 20_000),
        sequencer(8, 3, 0),
        sequencer(8, 0, 10_000),
    ];
    assert!(
        all.is_sorted() && all.iter().all(|text| text.len() == 48),
        "{all:?}"
    );
}

#[test]
fn trimmed_event_still_identifies_a_cursor() {
    let mut machine = Machine::ready();
    set_rules(&mut machine, "rules");
    machine.put("k");
    let event = feed::event(&machine.tables, machine.bucket, 0).unwrap().unwrap();
    change(&mut machine, FeedChange::Trim(1));
    let trimmed = record(&machine).unwrap();
    assert_eq!(trimmed.first, 1);
    let point = feed::point_before(&machine.tables, machine.bucket, &trimmed, 1);
    assert_eq!(point.unwrap(), Some(event.point()));
}

#[test]
fn copy_of_bytes_has_a_fixed_tag_and_needs_level_8() {
    let mut machine = Machine::ready_at(FeatureLevel(7));
    let written = machine.written(1);
    let copy = Command::CommitCopy(Box::new(machine.commit("c", written)));
    assert!(copy.encode().starts_with(&[0xc2, 0x12]));
    machine.rejection(copy);
}
