//! Random histories with windows, snapshots and undelete. Reads of the past are compared with full copies of the
//! buckets, which depend on neither positions nor removed versions.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;
use raft_types::commands::{MergeTimeMarks, RewindClock, TransferChange};
use raft_types::history::{ExpireHistory, HistoryChange, HistoryRecord, SnapshotName, Window};
use raft_types::keys::{KeyRange, Table};
use raft_types::records::VersionEntry;
use raft_types::{BucketId, Command, Envelope, MillisUtc, ObjectKey, Outcome, Proposal, Record, VersionId};

use super::config;
use super::features::assert_reached;
use crate::apply::EntryContext;
use crate::history;
use crate::memory::MemoryTables;
use crate::model::Model;
use crate::model::generator::action::KEYS;
use crate::model::generator::dice::{Dice, WORDS};
use crate::model::generator::features::history_steps;
use crate::model::generator::history::History;
use crate::queries::{self, ListEntry, ListPage, ListQuery, ListStart};
use crate::transaction::Transaction;

const CASES: &[(&str, &[&str])] = &[
    ("ChangeHistory", &["Malformed", "NoSuchBucket"]),
    ("ChangeHistory CreateSnapshot", &["Done", "Changed", "NoSuchRow"]),
    ("ChangeHistory DeleteCurrent", &["Removed", "Changed"]),
    ("ChangeHistory DeleteSnapshot", &["Done"]),
    ("ChangeHistory Evict", &["Released"]),
    ("ChangeHistory Expire", &["Released"]),
    ("ChangeHistory FollowDefault", &["Done"]),
    ("ChangeHistory Purge", &["Done"]),
    ("ChangeHistory ResetWindow", &["Done"]),
    ("ChangeHistory Restore", &["Removed", "Changed", "SourceChanged"]),
    ("ChangeHistory RestoreBucket", &["Done", "Changed"]),
    ("ChangeHistory SetSchedule", &["Done"]),
];

type Contents = BTreeMap<(BucketId, ObjectKey), Vec<VersionEntry>>;

/// Replays a log, and copies all buckets at each new second and snapshot.
struct Oracle {
    model: Model,
    tables: MemoryTables,
    /// The contents at the start of each second with a command.
    seconds: BTreeMap<u64, Contents>,
    snapshots: BTreeMap<(BucketId, SnapshotName), Contents>,
    /// Versions that must also vanish from the past.
    erased: BTreeSet<(ObjectKey, VersionId)>,
}

impl Oracle {
    fn check(log: &[(EntryContext, Envelope)], words: [u64; WORDS]) {
        let mut oracle = Oracle {
            model: Model::new(),
            tables: MemoryTables::new(),
            seconds: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            erased: BTreeSet::new(),
        };
        for (at, envelope) in log {
            oracle.apply(at, envelope);
            oracle.compare_rows();
            oracle.compare_past(&mut Dice::new(words.map(|word| word / at.index)));
        }
    }

    fn apply(&mut self, at: &EntryContext, envelope: &Envelope) {
        let mut transaction = Transaction::new(&self.tables);
        crate::apply_command(&mut transaction, at, envelope.encode()).unwrap();
        let writes: Vec<_> = transaction.into_writes().collect();
        self.tables.write(writes);
        let before = self.model.versions.clone();
        if self.model.execute(at, envelope) == Outcome::Done
            && let Proposal::Numbered(numbered) = &envelope.proposal
        {
            self.observe(&numbered.command, &before);
        }
        self.seconds.entry(self.model.now.seconds()).or_insert(before);
    }

    fn observe(&mut self, command: &Command, before: &Contents) {
        match command {
            Command::ChangeHistory(command) => match &command.change {
                HistoryChange::CreateSnapshot(create) => {
                    let contents = create.at.map_or(before, |time| self.contents_at(time)).clone();
                    self.snapshots
                        .insert((command.bucket, create.name.clone()), contents);
                }
                HistoryChange::Purge(list) => {
                    self.erased.extend(
                        list.targets
                            .iter()
                            .map(|target| (target.key.clone(), target.version)),
                    );
                }
                _ => {}
            },
            Command::RewindClock(command) => {
                let second = command.to.seconds();
                let later = self.seconds.split_off(&second);
                self.seconds
                    .extend(later.into_values().next().map(|first| (second, first)));
            }
            Command::ChangeTransfer(command) if matches!(command.change, TransferChange::Remove(_)) => {
                for ((bucket, key), entries) in before {
                    let left = self.model.entries(*bucket, key);
                    let gone = entries.iter().filter(|entry| !left.contains(entry));
                    self.erased
                        .extend(gone.map(|entry| (key.clone(), entry.version())));
                }
            }
            _ => {}
        }
    }

    fn contents_at(&self, time: MillisUtc) -> &Contents {
        let next = self.seconds.range(time.seconds()..).next();
        next.map_or(&self.model.versions, |(_, contents)| contents)
    }

    fn compare_rows(&self) {
        for (&bucket, expected) in &self.model.histories {
            // I22 checks the derived fields.
            let settings = HistoryRecord {
                versions: 0,
                bytes: 0,
                newest_mark: None,
                newest_snapshot: None,
                cursor: Bytes::new(),
                ..history::record(&self.tables, bucket).unwrap()
            };
            assert_eq!(settings, expected.settings);
            let dropped = queries::dropped_documents(&self.tables, bucket).unwrap();
            assert_eq!(BTreeSet::from_iter(dropped.kinds), expected.dropped);
            assert_eq!(BTreeSet::from_iter(dropped.possible), expected.possibly_dropped);
            let snapshots = history::snapshots(&self.tables, bucket).unwrap();
            assert_eq!(
                snapshots.into_iter().collect::<BTreeMap<_, _>>(),
                expected.snapshots
            );
            let range = KeyRange::under(Table::RemovedVersions, &bucket);
            let rows = history::removed_versions(&self.tables, &range, None, usize::MAX).unwrap();
            let removed = rows
                .into_iter()
                .map(|(key, row)| ((key.0.key, key.0.version), row));
            assert_eq!(removed.collect::<BTreeMap<_, _>>(), expected.removed);
        }
    }

    fn compare_past(&self, dice: &mut Dice) {
        let seconds: Vec<_> = self.seconds.keys().copied().collect();
        for (&bucket, expected) in self.model.histories.range(BucketId(1)..) {
            let earliest = expected.settings.complete_from.plus_millis(999);
            let random = MillisUtc(dice.one(&seconds) * 1000 + dice.below(2000) as u64);
            for time in [earliest, random] {
                let position = history::position_at(&self.tables, bucket, time).unwrap();
                assert_eq!(position.is_some(), expected.reaches(time), "at {time}");
                if let Some(position) = position {
                    self.compare_view(bucket, position, self.contents_at(time), dice);
                }
            }
            for (name, snapshot) in &expected.snapshots {
                self.compare_view(
                    bucket,
                    snapshot.at.position,
                    &self.snapshots[&(bucket, name.clone())],
                    dice,
                );
            }
        }
    }

    /// Compares only ids, because tags, classes and blobs change in place.
    fn compare_view(&self, bucket: BucketId, at: VersionId, contents: &Contents, dice: &mut Dice) {
        let mut then = Model::new();
        then.versions.clone_from(contents);
        for ((_, key), entries) in &mut then.versions {
            entries.retain(|entry| !self.erased.contains(&(key.clone(), entry.version())));
        }
        for key in KEYS {
            let key: ObjectKey = key.parse().unwrap();
            let found = history::object_at(&self.tables, bucket, &key, at).unwrap();
            let expected = then.current(bucket, &key).map(|object| object.version);
            assert_eq!(
                found.map(|object| object.record.version),
                expected,
                "{key} at {at}"
            );
        }
        let mut query = ListQuery {
            bucket,
            prefix: Bytes::from(dice.one(&["", "", "a", "a/", "b"])),
            delimiter: Bytes::from(dice.one(&["", "/", "\0", "/b"])),
            start: ListStart::Beginning,
            limit: dice.one(&[1, 2, 1000]),
        };
        loop {
            let found = queries::list_objects_at(&self.tables, &query, at).unwrap();
            let expected = then.list_objects(&query);
            assert_eq!(ids(&found), ids(&expected), "{query:?} at {at}");
            assert_eq!(found.next, expected.next, "{query:?} at {at}");
            match found.next {
                Some(next) => query.start = next,
                None => return,
            }
        }
    }
}

fn ids(page: &ListPage) -> Vec<(&[u8], Option<VersionId>)> {
    let ids = page.entries.iter().map(|entry| match entry {
        ListEntry::Object(_, object) => (entry.name(), Some(object.version)),
        ListEntry::Prefix(_) => (entry.name(), None),
    });
    ids.collect()
}

impl History {
    fn with_window() -> Self {
        let mut history = History::at_the_newest_level();
        let window = Window {
            millis: 30_000,
            is_protected: false,
        };
        history.send_first(Command::history(BucketId(0), HistoryChange::SetWindow(window)));
        history.send_first(Command::history(BucketId(1), HistoryChange::FollowDefault));
        history
    }

    fn rewind_by(&mut self, millis: u64) {
        // The history may have cancelled the next sequence numbers of its own sessions.
        self.reboot();
        let from = self.model.now;
        let to = MillisUtc(from.0 - millis);
        self.at.now = to;
        assert_eq!(
            self.send_first(Command::RewindClock(RewindClock { from, to })),
            Outcome::Done
        );
        for bucket in (1..=self.model.given.bucket.0).map(BucketId) {
            self.send_first(Command::MergeTimeMarks(MergeTimeMarks { bucket }));
        }
    }

    fn expire_everything(&mut self) {
        let expire = HistoryChange::Expire(ExpireHistory {
            before: MillisUtc(u64::MAX),
            for_space: false,
        });
        for bucket in (1..=self.model.given.bucket.0).map(BucketId) {
            let deletions = self
                .snapshot_deletions(bucket)
                .into_iter()
                .map(HistoryChange::DeleteSnapshot);
            let off = HistoryChange::SetWindow(Window::default());
            for change in deletions.chain([off, expire.clone(), expire.clone()]) {
                self.send_first(Command::history(bucket, change));
            }
        }
    }
}

proptest! {
    #![proptest_config(config(12))]

    #[test]
    fn the_past_matches_copies_of_the_buckets(steps in history_steps(1..120), words in any::<[u64; WORDS]>()) {
        let mut run = History::with_window();
        run.run_features(steps);
        Oracle::check(&run.log, words);
        run.unlock();
        run.expire_everything();
        run.end();
        assert!(history::records_after(&run.tables, None, 1).unwrap().is_empty());
        run.replay(&mut Dice::new(words));
    }
}

proptest! {
    #![proptest_config(config(4))]

    #[test]
    fn the_past_survives_rewinds(
        rounds in proptest::collection::vec((1..40_000_u64, history_steps(30)), 3),
        words in any::<[u64; WORDS]>(),
    ) {
        let mut run = History::with_window();
        for (millis, steps) in rounds {
            run.run_features(steps);
            run.rewind_by(millis);
        }
        Oracle::check(&run.log, words);
        run.replay(&mut Dice::new(words));
    }
}

#[test]
fn histories_reach_every_case() {
    let cases = CASES
        .iter()
        .flat_map(|&(command, outcomes)| outcomes.iter().map(move |&outcome| (command, outcome)));
    assert_reached(History::with_window, &history_steps(80), cases.collect());
}

#[test]
fn histories_reach_dropped_documents() {
    let mut runner = TestRunner::deterministic();
    for _ in 0..200 {
        let mut run = History::with_window();
        run.run_features(history_steps(20).new_tree(&mut runner).unwrap().current());
        let mut histories = run.model.histories.values();
        if histories.any(|history| !history.dropped.is_empty()) {
            Oracle::check(&run.log, [0; WORDS]);
            return;
        }
    }
    panic!("no restorable bucket has lost a document");
}
