//! The tables of bucket history, which are not part of [`World`].

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use raft_types::BucketId;
use raft_types::commands::ClockRewind;
use raft_types::history::{
    HistoryKey, HistoryRecord, RemovalKey, RemovalRecord, RemovedVersion, RemovedVersionKey, SnapshotKey,
    SnapshotRecord, TimeMark, TimeMarkKey,
};
use raft_types::keys::{BucketCountersKey, BucketKey, RowKey};
use raft_types::records::{Content, VersionEntry};

use super::world::{World, list, map};
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::queries;

pub(super) struct Rows {
    records: BTreeMap<HistoryKey, HistoryRecord>,
    removed: Vec<(RemovedVersionKey, RemovedVersion)>,
    removals: BTreeMap<RemovalKey, RemovalRecord>,
    marks: Vec<(TimeMarkKey, TimeMark)>,
    snapshots: Vec<(SnapshotKey, SnapshotRecord)>,
    rewind: Option<ClockRewind>,
}

impl Rows {
    pub(super) fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        Ok(Self {
            records: map(tables)?,
            removed: list(tables)?,
            removals: map(tables)?,
            marks: list(tables)?,
            snapshots: list(tables)?,
            rewind: queries::clock_rewind(tables)?,
        })
    }

    /// The state as if restorable buckets were live and removed versions were noncurrent.
    pub(super) fn merged_with<'a>(&self, world: &'a World) -> Cow<'a, World> {
        let mut merged = Cow::Borrowed(world);
        for (&HistoryKey { bucket }, record) in &self.records {
            if let Some(deleted) = &record.deleted {
                merged
                    .to_mut()
                    .buckets
                    .insert(BucketKey { bucket }, deleted.record.clone());
            }
        }
        for (RemovedVersionKey(key), row) in &self.removed {
            let merged = merged.to_mut();
            merged.versions.push((key.clone(), row.entry.clone()));
            let counters = merged
                .bucket_counters
                .entry(BucketCountersKey { bucket: key.bucket })
                .or_default();
            counters.versions += 1;
            if let VersionEntry::Object(object) = &row.entry {
                counters.bytes += object.size;
            }
        }
        merged
    }

    pub(super) fn i22_tables_agree(&self, world: &World) -> Vec<String> {
        let mut found = self.check_removed(world);
        for (key, derived) in self.derived_records() {
            let stored = self.records.get(&key);
            if stored != Some(&derived) {
                found.push(format!(
                    "bucket {} has {stored:?}, but its rows give {derived:?}",
                    key.bucket
                ));
            }
        }
        for (key, record) in &self.records {
            if *key != HistoryKey::DEFAULT && !is_live_or_empty(world, key.bucket, record) {
                found.push(format!(
                    "bucket {} is neither live nor deleted and empty",
                    key.bucket
                ));
            }
        }
        let valid = self.marks.iter().filter(|(key, mark)| {
            self.rewind
                .is_none_or(|rewind| !rewind.is_stale(key.time, mark.position))
        });
        if !valid.map(|(key, mark)| (key.bucket, mark.position)).is_sorted() {
            found.push("the positions of time marks go backwards".to_owned());
        }
        found
    }

    /// The records, with their derived fields computed from the other tables.
    fn derived_records(&self) -> BTreeMap<HistoryKey, HistoryRecord> {
        let mut records = self.records.clone();
        for record in records.values_mut() {
            record.versions = 0;
            record.bytes = 0;
            record.newest_mark = None;
            record.newest_snapshot = None;
        }
        for (RemovedVersionKey(key), row) in &self.removed {
            let record = records.entry(HistoryKey { bucket: key.bucket }).or_default();
            record.versions += 1;
            if let VersionEntry::Object(object) = &row.entry
                && !matches!(object.content, Content::External(_))
            {
                record.bytes += object.size;
            }
        }
        for (key, _) in &self.marks {
            let record = records.entry(HistoryKey { bucket: key.bucket }).or_default();
            record.newest_mark = Some(key.time);
        }
        for (key, snapshot) in &self.snapshots {
            let record = records.entry(HistoryKey { bucket: key.bucket }).or_default();
            record.newest_snapshot = record.newest_snapshot.max(Some(snapshot.at.position));
        }
        records
    }

    fn check_removed(&self, world: &World) -> Vec<String> {
        let mut found = Vec::new();
        if self.removals.len() != self.removed.len() {
            found.push(format!(
                "{} removals for {} removed versions",
                self.removals.len(),
                self.removed.len()
            ));
        }
        if self.removed.is_empty() {
            return found;
        }
        let current = world
            .current
            .iter()
            .map(|(key, object)| (key.bucket, &key.key, object.version));
        let noncurrent = world
            .versions
            .iter()
            .map(|(key, _)| (key.bucket, &key.key, key.version));
        let live: BTreeSet<_> = current.chain(noncurrent).collect();
        for (RemovedVersionKey(key), row) in &self.removed {
            let removal = RemovalKey {
                bucket: key.bucket,
                time: row.removed.time,
                position: row.removed.position,
                version: key.version,
            };
            let is_indexed = self
                .removals
                .get(&removal)
                .is_some_and(|index| index.key == key.key);
            if !is_indexed || row.entry.version() != key.version {
                found.push(format!("removed {key:?} does not match its entry or the index"));
            }
            if live.contains(&(key.bucket, &key.key, key.version)) {
                found.push(format!("{key:?} is both live and removed"));
            }
            if self.is_leaked(&removal) {
                found.push(format!("expiry has passed {key:?}, which no snapshot holds"));
            }
        }
        found
    }

    fn is_leaked(&self, removal: &RemovalKey) -> bool {
        let bucket = removal.bucket;
        let record = self.records.get(&HistoryKey { bucket });
        let mut snapshots = self.snapshots.iter().filter(|(key, _)| key.bucket == bucket);
        record.is_some_and(|record| removal.to_bytes() < record.cursor)
            && !snapshots.any(|(_, snapshot)| snapshot.holds(removal.version, removal.position))
    }
}

fn is_live_or_empty(world: &World, bucket: BucketId, record: &HistoryRecord) -> bool {
    let is_live = world.buckets.contains_key(&BucketKey { bucket });
    if record.deleted.is_none() {
        return is_live;
    }
    !is_live
        && record.newest_snapshot.is_none()
        && world.current.keys().all(|key| key.bucket != bucket)
        && world.versions.iter().all(|(key, _)| key.bucket != bucket)
        && world.transfers.keys().all(|key| key.bucket != bucket)
}
