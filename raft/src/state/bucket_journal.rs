//! An in-memory journal of the buckets whose record or keys were written, so that caches reload only those.

use std::collections::{BTreeSet, VecDeque};

use raft_types::BucketId;
use raft_types::keys::{BucketKey, KeyVersionKey, RowKey, Table};

/// A reader that is more writes behind than this reloads everything.
const CAPACITY: usize = 16_384;

/// A point in the history of this process's state. Later points compare greater.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StatePosition {
    pub(super) generation: u64,
    pub(super) index: u64,
}

/// A write is recorded before it is visible, under the last log index of its batch.
#[derive(Default)]
pub(super) struct BucketJournal {
    writes: VecDeque<(u64, BucketId)>,
    /// The index of the first recorded write. Earlier ones may predate this process or generation.
    first: Option<u64>,
    last_evicted: u64,
    last_deletion: u64,
}

/// The bucket of a bucket record or key row.
pub(super) fn bucket_of(key: &[u8]) -> Option<BucketId> {
    if key.starts_with(&[Table::Buckets.number()]) {
        BucketKey::parse(key).ok().map(|key| key.bucket)
    } else if key.starts_with(&[Table::Keys.number()]) {
        KeyVersionKey::parse(key).ok().map(|key| key.bucket)
    } else {
        None
    }
}

impl BucketJournal {
    pub(super) fn record(&mut self, index: u64, bucket: BucketId, is_deletion: bool) {
        self.first.get_or_insert(index);
        if is_deletion {
            self.last_deletion = index;
        }
        if self.writes.len() == CAPACITY
            && let Some((evicted, _)) = self.writes.pop_front()
        {
            self.last_evicted = evicted;
        }
        self.writes.push_back((index, bucket));
    }

    /// `index` must be that of a view of this generation.
    pub(super) fn changed_after(&self, index: u64) -> Option<BTreeSet<BucketId>> {
        let later = self.writes.iter().rev().take_while(|(at, _)| *at > index);
        (self.last_evicted <= index).then(|| later.map(|(_, bucket)| *bucket).collect())
    }

    /// Accepts any index. `None` also if a row was deleted after it.
    pub(super) fn upserted_after(&self, index: u64) -> Option<BTreeSet<BucketId>> {
        if self.first? > index || self.last_deletion > index {
            return None;
        }
        self.changed_after(index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn journal_never_returns_an_incomplete_set() {
        let mut journal = BucketJournal::default();
        journal.record(5, BucketId(1), false);
        journal.record(6, BucketId(2), false);
        assert_eq!(journal.upserted_after(4), None);
        assert_eq!(journal.upserted_after(5), Some([BucketId(2)].into()));
        journal.record(7, BucketId(1), true);
        assert_eq!(journal.upserted_after(6), None);
        assert_eq!(journal.changed_after(6), Some([BucketId(1)].into()));
        for _ in 0..CAPACITY {
            journal.record(8, BucketId(3), false);
        }
        assert_eq!(journal.changed_after(6), None);
        assert_eq!(journal.changed_after(7), Some([BucketId(3)].into()));
    }
}
