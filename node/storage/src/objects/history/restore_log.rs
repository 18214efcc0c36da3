//! The latest restores of a bucket, stored in [`JobRow::Restores`] so that they can be undone later.
//!
//! An entry has a path, so it ends with the history that it describes, and with a purge of that path.

use prost::Message;
use raft_machine::{Fault, ReadTables, job_rows};
use raft_types::history::HistoryRecord;
use raft_types::rules::JobRow;
use raft_types::{BucketId, Command, MillisUtc, limits};

/// After a longer pause, the same plan counts as another restore, whose undo spares what clients wrote in between.
const LONGEST_PAUSE_MS: u64 = 60_000;

/// When a page of a restore is recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreStage {
    /// The commit may be interrupted.
    BeforeCommit,
    /// With the number of objects that the page has changed.
    AfterCommit(u64),
}

/// Stored data.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RestoreLog {
    /// The oldest is first.
    #[prost(message, repeated, tag = "1")]
    pub entries: Vec<RestoreEntry>,
}

/// One restore.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RestoreEntry {
    /// The log index of the plan's `until_position`. With the path, it identifies the pages of one restore.
    #[prost(uint64, tag = "1")]
    pub plan: u64,
    /// The time just before its first change.
    #[prost(uint64, tag = "2")]
    pub at_ms: u64,
    /// The time just after its last change.
    #[prost(uint64, tag = "3")]
    pub until_ms: u64,
    /// Its prefix or key, unless that is longer than [`RestoreLog::LONGEST_PATH`].
    #[prost(string, optional, tag = "4")]
    pub path: Option<String>,
    /// Whether the path is one key.
    #[prost(bool, tag = "5")]
    pub is_key: bool,
    /// Whether its undo must restore overwritten objects.
    #[prost(bool, tag = "6")]
    pub overwrites: bool,
    /// Whether its undo must delete new objects.
    #[prost(bool, tag = "7")]
    pub remove_new: bool,
    /// How many objects it has changed.
    #[prost(uint64, tag = "8")]
    pub objects: u64,
}

impl RestoreLog {
    /// Leaves room for the other fields of an entry in the row.
    pub const LONGEST_PATH: usize = 900;

    /// The log of a bucket.
    pub fn read(tables: &impl ReadTables, bucket: BucketId) -> Result<Self, Fault> {
        let stored = job_rows::read(tables, JobRow::Restores(bucket), Self::decode)?;
        Ok(stored.unwrap_or_default())
    }

    /// The compare-and-set that stores `edit`'s changes, if it makes any.
    pub fn update(
        tables: &impl ReadTables,
        bucket: BucketId,
        edit: impl FnOnce(&mut Self),
    ) -> Result<Option<Command>, Fault> {
        let row = JobRow::Restores(bucket);
        let mut log = Self::read(tables, bucket)?;
        edit(&mut log);
        let encoded = log.encode_to_vec();
        if job_rows::record(tables, row)?.cursor == encoded {
            return Ok(None);
        }
        job_rows::replace(tables, row, encoded).map(Some)
    }

    /// Drops the entries that have left the window.
    pub fn expire(&mut self, history: &HistoryRecord, now: MillisUtc) {
        let start = history.expires_before(now).0;
        self.entries
            .retain(|entry| history.window_millis > 0 && entry.until_ms > start);
    }

    /// Adds a page to its restore, and drops the oldest entries that no longer fit.
    pub fn add(&mut self, mut page: RestoreEntry, stage: RestoreStage, now: MillisUtc) {
        page.at_ms = now.seconds() * 1000;
        page.until_ms = page.at_ms + 1000;
        // A long commit is no pause.
        let is_end = stage != RestoreStage::BeforeCommit;
        let same = self.entries.iter().rposition(|entry| {
            entry.plan == page.plan
                && entry.path == page.path
                && entry.is_key == page.is_key
                && (is_end || now.0 < entry.until_ms + LONGEST_PAUSE_MS)
        });
        if let Some(index) = same {
            let earlier = self.entries.remove(index);
            page.at_ms = page.at_ms.min(earlier.at_ms);
            page.overwrites |= earlier.overwrites;
            page.remove_new |= earlier.remove_new;
            page.objects += earlier.objects;
        }
        self.entries.push(page);
        while self.encoded_len() > limits::JOB_FIELD {
            self.entries.remove(0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn page(plan: u64, path: &str) -> RestoreEntry {
        RestoreEntry {
            plan,
            path: Some(path.to_owned()),
            objects: 1,
            ..RestoreEntry::default()
        }
    }

    #[test]
    fn pages_of_one_plan_merge_until_a_pause() {
        let mut log = RestoreLog::default();
        for (plan, now) in [(1, 1_500), (2, 2_000), (1, 3_000), (1, 64_000)] {
            log.add(page(plan, "a/"), RestoreStage::BeforeCommit, MillisUtc(now));
        }
        let spans = log
            .entries
            .iter()
            .map(|entry| [entry.at_ms, entry.until_ms, entry.objects]);
        assert_eq!(
            spans.collect::<Vec<_>>(),
            [[2_000, 3_000, 1], [1_000, 4_000, 2], [64_000, 65_000, 1]]
        );
    }

    #[test]
    fn a_long_commit_extends_the_latest_entry() {
        let mut log = RestoreLog::default();
        log.add(page(1, "a/"), RestoreStage::BeforeCommit, MillisUtc(1_000));
        log.add(page(1, "a/"), RestoreStage::BeforeCommit, MillisUtc(100_000));
        log.add(page(1, "a/"), RestoreStage::AfterCommit(1), MillisUtc(200_000));
        let spans = Vec::from_iter(log.entries.iter().map(|entry| [entry.at_ms, entry.until_ms]));
        assert_eq!(spans, [[1_000, 2_000], [100_000, 201_000]]);
    }

    #[test]
    fn longest_entry_displaces_older_ones() {
        let mut log = RestoreLog::default();
        for plan in [1, u64::MAX] {
            log.add(
                page(plan, &"x".repeat(RestoreLog::LONGEST_PATH)),
                RestoreStage::BeforeCommit,
                MillisUtc(1 << 50),
            );
        }
        assert_eq!(log.entries.len(), 1);
        assert_eq!(log.entries[0].plan, u64::MAX);
    }

    #[test]
    fn encoding_is_pinned() {
        let mut log = RestoreLog::default();
        let entry = RestoreEntry {
            is_key: true,
            overwrites: true,
            remove_new: true,
            ..page(7, "a")
        };
        log.add(entry, RestoreStage::BeforeCommit, MillisUtc(1_000));
        let expected = [
            10, 19, 8, 7, 16, 232, 7, 24, 208, 15, 34, 1, b'a', 40, 1, 48, 1, 56, 1, 64, 1,
        ];
        assert_eq!(log.encode_to_vec(), expected);
    }
}
