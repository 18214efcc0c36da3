//! Counts the live blobs by bucket, storage classes and the backends that hold them.
//!
//! Each row's contribution depends on that row alone. So a store can keep the counts current by subtracting each old
//! row and adding the new one. Health, zones and policy are left to the reader. The counts are not replicated, because
//! with many buckets or wide codings there are nearly as many placements as blobs.

mod layout;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

use bytes::Bytes;
use raft_types::keys::{BlobKey, KeyRange, Table, WorkKey};
use raft_types::records::{BlobRecord, ClassSet, ReplicaState, WorkKind};
use raft_types::{BlobId, BucketId};

use crate::fault::Fault;
use crate::port::{Cursor, ReadTables};
use crate::rows;
pub use layout::{CodedShards, Layout, failures_below};

const MISSING_WORK: &[u8] = &[Table::Work.number(), WorkKind::Missing.number()];

/// The counts of a state, or the difference between two states.
///
/// Sums wrap around, so a difference can be negative. Neither map has an entry that is zero.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// The totals of the blobs in each placement.
    pub placements: BTreeMap<Placement, Totals>,
    /// The number of pending attempts of each blob. Their epochs decide whether the upload is still running.
    pub pending: BTreeMap<BlobId, u64>,
}

/// The properties by which the census groups blobs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Placement {
    /// The bucket that the blobs belong to.
    pub bucket: BucketId,
    /// The storage classes of the blobs.
    pub classes: ClassSet,
    /// Where the blobs are stored.
    pub layout: Layout,
}

/// The number and size of a group of blobs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    /// All blobs of the group.
    pub blobs: u64,
    /// Blobs that are stored only as shards.
    pub coded_blobs: u64,
    /// Their size as clients see it.
    pub logical_bytes: u64,
    /// Their size in the stored form.
    pub stored_bytes: u64,
}

/// Wrapping addition or subtraction.
type Operation = fn(u64, u64) -> u64;

impl Placement {
    /// `None` unless the blob is live.
    pub fn of(record: &BlobRecord) -> Option<Self> {
        let content = record.content.as_ref().filter(|_| record.is_live())?;
        Some(Self {
            bucket: content.bucket,
            classes: record.classes(),
            layout: Layout::of(record),
        })
    }
}

impl Totals {
    fn of(record: &BlobRecord) -> Option<Self> {
        let content = record.content.as_ref()?;
        let kept = || {
            let replicas = record.replicas.iter();
            replicas.filter(|replica| replica.state != ReplicaState::Removing)
        };
        Some(Self {
            blobs: 1,
            coded_blobs: u64::from(record.present() == 0 && kept().any(|replica| replica.shard.is_some())),
            logical_bytes: content.size,
            stored_bytes: kept()
                .map(|replica| replica.stored(content))
                .fold(0, u64::wrapping_add),
        })
    }

    fn combine(self, other: Self, operation: Operation) -> Self {
        Self {
            blobs: operation(self.blobs, other.blobs),
            coded_blobs: operation(self.coded_blobs, other.coded_blobs),
            logical_bytes: operation(self.logical_bytes, other.logical_bytes),
            stored_bytes: operation(self.stored_bytes, other.stored_bytes),
        }
    }
}

impl Census {
    /// Reads every blob. `None` if `goes_on` ends the scan.
    pub fn scan(tables: &impl ReadTables, goes_on: impl Fn() -> bool) -> Result<Option<Self>, Fault> {
        let mut census = Self::default();
        for table in [Table::Blobs, Table::Work] {
            let range = KeyRange::of_table(table);
            let mut cursor = tables.cursor(&range.lower, &range.upper)?;
            while let Some((key, value)) = cursor.entry() {
                if !goes_on() {
                    return Ok(None);
                }
                census.count(key, Bytes::copy_from_slice(value), u64::wrapping_add)?;
                cursor.next()?;
            }
        }
        Ok(Some(census))
    }

    /// The difference that these writes will make to `tables`. Their keys must be distinct, and `None` deletes.
    pub fn difference(tables: &impl ReadTables, writes: &[(Bytes, Option<Bytes>)]) -> Result<Self, Fault> {
        let mut difference = Self::default();
        for (key, new) in writes {
            if !is_blob(key) && !key.starts_with(MISSING_WORK) {
                continue;
            }
            if let Some(old) = tables.get(key)? {
                difference.count(key, old, u64::wrapping_sub)?;
            }
            if let Some(new) = new {
                difference.count(key, new.clone(), u64::wrapping_add)?;
            }
        }
        Ok(difference)
    }

    /// Whether it counts no blob and no attempt.
    pub fn is_empty(&self) -> bool {
        self.placements.is_empty() && self.pending.is_empty()
    }

    /// Adds a difference between two states.
    pub fn merge(&mut self, difference: Self) {
        for (placement, totals) in difference.placements {
            update(&mut self.placements, placement, |sum| {
                sum.combine(totals, u64::wrapping_add)
            });
        }
        for (blob, attempts) in difference.pending {
            update(&mut self.pending, blob, |sum| sum.wrapping_add(attempts));
        }
    }

    fn count(&mut self, key: &[u8], value: Bytes, operation: Operation) -> Result<(), Fault> {
        if is_blob(key) {
            let record = rows::decode::<BlobKey>(value)?;
            if let Some((placement, totals)) = Placement::of(&record).zip(Totals::of(&record)) {
                update(&mut self.placements, placement, |sum| {
                    sum.combine(totals, operation)
                });
            }
        } else if key.starts_with(MISSING_WORK) {
            let blob = rows::parse::<WorkKey>(key)?.blob;
            let attempts = rows::decode::<WorkKey>(value)?.pending.len() as u64;
            update(&mut self.pending, blob, |sum| operation(sum, attempts));
        }
        Ok(())
    }
}

fn is_blob(key: &[u8]) -> bool {
    key.starts_with(&[Table::Blobs.number()])
}

/// Changes a sum. A missing entry stands for zero.
fn update<K: Ord, V: Copy + Default + Eq>(sums: &mut BTreeMap<K, V>, key: K, change: impl FnOnce(V) -> V) {
    match sums.entry(key) {
        Entry::Vacant(entry) => {
            let sum = change(V::default());
            if sum != V::default() {
                entry.insert(sum);
            }
        }
        Entry::Occupied(mut entry) => {
            let sum = change(*entry.get());
            if sum == V::default() {
                entry.remove();
            } else {
                entry.insert(sum);
            }
        }
    }
}
