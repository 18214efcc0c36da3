//! Tells apart the histories that share an incarnation after a rollback, or beside a copy of the cluster.
//!
//! Such histories reuse log indexes and terms, so only the content of their entries differs. Only entries with commands
//! count: they carry the leader's clock, while two histories can have the same blank or membership entry.

use std::io;
use std::ops::Range;

use crc_fast::CrcAlgorithm;
use openraft::EntryPayload;
use prost::Message;
use raft_types::MillisUtc;

use crate::consensus::Entry;
use crate::log::LogStore;
use crate::log::batch::batch_of;

/// How many blank and membership entries a search for the previous commands passes over.
const SEARCH_LIMIT: usize = 64;

/// Identifies a log entry with commands. Its protobuf encoding is a stored format.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub(crate) struct EntryFingerprint {
    #[prost(uint64, tag = "1")]
    index: u64,
    /// The CRC-64/NVME of its payload.
    #[prost(fixed64, tag = "2")]
    checksum: u64,
    /// The leader's clock, in milliseconds since 1970.
    #[prost(uint64, tag = "3")]
    time: u64,
}

impl EntryFingerprint {
    fn of(entry: &Entry) -> Option<Self> {
        let EntryPayload::Normal(proposal) = &entry.payload else {
            return None;
        };
        Some(Self {
            index: entry.log_id.index(),
            checksum: crc_fast::checksum(CrcAlgorithm::Crc64Nvme, &proposal.0),
            time: batch_of(entry)?.now,
        })
    }

    /// The last entry with commands before the index `end`; `None` if the log has purged it. Blocks on the disk.
    pub(crate) fn before(log: &LogStore, end: u64) -> io::Result<Option<Self>> {
        for index in (0..end).rev().take(SEARCH_LIMIT) {
            let Some(entry) = log.entry(index)? else { break };
            if let Some(fingerprint) = Self::of(&entry) {
                return Ok(Some(fingerprint));
            }
        }
        Ok(None)
    }
}

/// The fingerprints of all entries with commands in a range of one history's log.
#[derive(Clone, Debug, Default)]
pub struct LogFingerprints {
    range: Range<u64>,
    /// In log order.
    entries: Vec<EntryFingerprint>,
}

/// What two logs show where their known ranges overlap. Both fields are unset if they do not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogComparison {
    /// The last index up to which they are known to be one history.
    pub shared_through: Option<u64>,
    /// Whether they are known to be two histories.
    pub has_forked: bool,
}

impl LogFingerprints {
    /// A range that ends before `end`, and begins at `last`, the last entry with commands before that.
    pub(crate) fn ending_at(end: u64, last: Option<EntryFingerprint>) -> Self {
        Self {
            range: last.map_or(end, |last| last.index)..end,
            entries: Vec::from_iter(last),
        }
    }

    /// All entries that `log` has before the index `end`. Blocks on the disk.
    pub(crate) fn of_log(log: &LogStore, end: u64) -> io::Result<Self> {
        let mut fingerprints = Self::default();
        loop {
            let mut entries = log.entries_from(fingerprints.range.end)?;
            entries.retain(|entry| entry.log_id.index() < end);
            if entries.is_empty() {
                return Ok(fingerprints);
            }
            fingerprints.extend(&entries);
        }
    }

    /// Appends entries. After a gap, the range starts again.
    pub(crate) fn extend(&mut self, entries: &[Entry]) {
        for entry in entries {
            let index = entry.log_id.index();
            if index != self.range.end {
                *self = Self::ending_at(index, None);
            }
            self.range.end = index + 1;
            self.entries.extend(EntryFingerprint::of(entry));
        }
    }

    /// The last entry with commands before the index `end`, if the range reaches that far.
    pub(crate) fn before(&self, end: u64) -> Option<EntryFingerprint> {
        let last = self.within(0..end).last().copied();
        last.filter(|_| end <= self.range.end)
    }

    /// Forgets the entries after `index`.
    pub fn truncate_after(&mut self, index: u64) {
        self.range.end = self.range.end.min(index.saturating_add(1));
        self.entries.retain(|entry| entry.index <= index);
    }

    /// The leader's clock at the last known entry with commands.
    pub fn last_time(&self) -> Option<MillisUtc> {
        self.entries.last().map(|entry| MillisUtc(entry.time))
    }

    /// Compares two logs of one incarnation.
    pub fn compare(&self, other: &Self) -> LogComparison {
        let overlap = self.range.start.max(other.range.start)..self.range.end.min(other.range.end);
        let ours = self.within(overlap.clone());
        let theirs = other.within(overlap.clone());
        if ours == theirs {
            return LogComparison {
                shared_through: ours.last().map(|_| overlap.end - 1),
                has_forked: false,
            };
        }
        let shared = ours
            .iter()
            .zip(theirs)
            .take_while(|(ours, theirs)| ours == theirs);
        LogComparison {
            shared_through: shared.last().map(|(entry, _)| entry.index),
            has_forked: true,
        }
    }

    fn within(&self, range: Range<u64>) -> &[EntryFingerprint] {
        let start = self.entries.partition_point(|entry| entry.index < range.start);
        let end = self.entries.partition_point(|entry| entry.index < range.end);
        self.entries.get(start..end).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consensus::{Proposal, log_id};
    use crate::log::batch::CommandBatch;

    /// One entry for each character, from the index `first` on. A dot is a blank entry.
    fn log(first: u64, text: &str) -> LogFingerprints {
        let entry = |(index, character): (u64, char)| {
            let batch = CommandBatch {
                now: character.into(),
                commands: Vec::new(),
            };
            let payload = match character {
                '.' => EntryPayload::Blank,
                _ => EntryPayload::Normal(Proposal(batch.to_bytes())),
            };
            Entry {
                log_id: log_id(1, index),
                payload,
            }
        };
        let mut fingerprints = LogFingerprints::default();
        fingerprints.extend(&Vec::from_iter((first..).zip(text.chars()).map(entry)));
        fingerprints
    }

    #[test]
    fn logs_are_compared_where_they_overlap() {
        let ours = log(1, "ab.cd.");
        for (first, theirs, shared_through, has_forked) in [
            (1, "ab.", Some(3), false),
            (4, "cd.ef", Some(6), false),
            (1, "ab.xd", Some(2), true),
            (1, "abx", Some(2), true),
            (5, "x", None, true),
            (6, ".x", None, false),
            (9, "x", None, false),
        ] {
            let expected = LogComparison {
                shared_through,
                has_forked,
            };
            assert_eq!(ours.compare(&log(first, theirs)), expected, "{theirs}");
            assert_eq!(log(first, theirs).compare(&ours), expected, "{theirs}");
        }
    }

    #[test]
    fn a_predecessor_shows_a_fork_behind_blank_entries() {
        let ours = log(1, "ab.");
        for (theirs, has_forked) in [("ab.", false), ("ax.", true), ("a..", true), ("abx", true)] {
            let next_file = LogFingerprints::ending_at(4, log(1, theirs).before(4));
            assert_eq!(ours.compare(&next_file).has_forked, has_forked, "{theirs}");
        }
    }

    #[test]
    fn stored_bytes_are_pinned() {
        let fingerprint = log(3, "a").before(4).unwrap();
        let checksum = crc_fast::checksum(CrcAlgorithm::Crc64Nvme, &[8, 97]).to_le_bytes();
        assert_eq!(
            fingerprint.encode_to_vec(),
            [&[8, 3, 17], &checksum[..], &[24, 97]].concat()
        );
    }
}
