//! The key layouts of the history tables.

use bytes::Bytes;

use super::records::{
    DroppedDocuments, HistoryRecord, RemovalRecord, RemovedVersion, SnapshotRecord, TimeMark,
};
use crate::ids::{BucketId, VersionId};
use crate::keys::{KeyError, KeyPart, KeyRange, KeyReader, RowKey, Table, VersionKey, row_key};
use crate::names::{ObjectKey, SnapshotName};
use crate::time::MillisUtc;

row_key! {
    /// The history of a bucket.
    HistoryKey in History {
        /// The bucket.
        bucket: BucketId,
    } holds HistoryRecord
}

impl HistoryKey {
    /// The row whose window is the cluster's default. No bucket has its id.
    pub const DEFAULT: Self = Self { bucket: BucketId(0) };
}

row_key! {
    /// A removed version, in the order of removal.
    RemovalKey in Removals {
        /// The bucket.
        bucket: BucketId,
        /// When the version was removed.
        time: MillisUtc,
        /// The position of the removal.
        position: VersionId,
        /// The version.
        version: VersionId,
    } holds RemovalRecord
}

impl RemovalKey {
    /// A bound between a bucket's removals before `time` and its others.
    #[must_use]
    pub fn bound(bucket: BucketId, time: MillisUtc) -> Bytes {
        let mut bound = KeyRange::under(Table::Removals, &bucket).lower.to_vec();
        time.write(&mut bound);
        bound.into()
    }
}

row_key! {
    /// A second in which a bucket changed.
    TimeMarkKey in TimeMarks {
        /// The bucket.
        bucket: BucketId,
        /// The start of the second.
        time: MillisUtc,
    } holds TimeMark
}

impl TimeMarkKey {
    /// The key of the second that contains `time`.
    #[must_use]
    pub fn containing(bucket: BucketId, time: MillisUtc) -> Self {
        Self {
            bucket,
            time: MillisUtc(time.seconds() * 1000),
        }
    }
}

row_key! {
    /// A snapshot of a bucket.
    SnapshotKey in Snapshots {
        /// The bucket.
        bucket: BucketId,
        /// The snapshot's name.
        name: SnapshotName,
    } holds SnapshotRecord
}

row_key! {
    /// A live or restorable bucket that was deleted, undeleted or recovered at feature level 8 or later.
    DroppedDocumentsKey in DroppedDocuments {
        /// The bucket.
        bucket: BucketId,
    } holds DroppedDocuments
}

/// A removed version. The layout is that of `versions`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct RemovedVersionKey(pub VersionKey);

impl RemovedVersionKey {
    /// The key of one version.
    #[must_use]
    pub fn new(bucket: BucketId, key: &ObjectKey, version: VersionId) -> Self {
        Self(VersionKey {
            bucket,
            key: key.clone(),
            version,
        })
    }

    /// All rows of one object key.
    #[must_use]
    pub fn of_object(bucket: BucketId, key: &ObjectKey) -> KeyRange {
        Self::like(&VersionKey::of_object(bucket, key))
    }

    /// The rows of all keys of `bucket` that begin with `prefix`.
    #[must_use]
    pub fn with_prefix(bucket: BucketId, prefix: &[u8]) -> KeyRange {
        Self::like(&VersionKey::with_prefix(bucket, prefix))
    }

    fn like(versions: &KeyRange) -> KeyRange {
        KeyRange::of_prefix([&[Self::TABLE.number()], &versions.lower[1..]].concat())
    }
}

impl RowKey for RemovedVersionKey {
    const TABLE: Table = Table::RemovedVersions;

    type Record = RemovedVersion;

    fn write_components(&self, out: &mut Vec<u8>) {
        self.0.write_components(out);
    }

    fn read_components(reader: &mut KeyReader<'_>) -> Result<Self, KeyError> {
        VersionKey::read_components(reader).map(Self)
    }
}
