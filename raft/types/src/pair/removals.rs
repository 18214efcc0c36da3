//! The permanent deletions that a site pair passes on.

use crate::codec::record;
use crate::history::Point;
use crate::keys::replication::Origin;
use crate::keys::row_key;
use crate::{BucketId, BucketName, MillisUtc, ObjectKey, VersionId};

/// Removals or edits of one command.
pub const MAX_REMOVALS: usize = 64;

row_key! {
    /// A removal that has yet to be sent. The row outlives its bucket.
    UnsentRemovalKey in UnsentRemovals {
        /// The bucket.
        bucket: BucketId,
        /// The position of the command that removed the version.
        position: VersionId,
        /// The version.
        version: VersionId,
    } holds Removal
}

record! {
    /// A version or delete marker that the primary has removed.
    pub struct Removal {
        /// The bucket.
        1 => bucket: BucketName,
        /// The key.
        2 => key: ObjectKey,
        /// The version's origin.
        3 => origin: Origin,
        /// The pair's period at the time. A removal of an earlier period is discarded.
        4 => period: u64,
        /// Whether it was the null version. Overwrites queue no removal, so this one also removes an earlier null version.
        5 => is_null: bool,
        /// The revision at which its legal hold was lifted, which may not have been sent.
        6 => legal_hold: u64,
        /// For a lifecycle marker, the origin of the version that it expired.
        7 => expired: Option<Origin>,
    }
}

record! {
    /// A request to the standby, its command, and its response with the refused removals.
    #[derive(Default)]
    pub struct Removals {
        /// Oldest first.
        1 => removals: Vec<Removal>,
        /// In a command, the agreed time. A compliance retention binds until then even if the lock clock is ahead.
        2 => now: MillisUtc,
    }
}

record! {
    /// Changes of the unsent removals.
    pub struct QueueEdits {
        /// The changes.
        1 => edits: Vec<QueueEdit>,
    }
}

record! {
    /// Replaces the row of an [`UnsentRemovalKey`].
    pub struct QueueEdit {
        /// The key's bucket.
        1 => bucket: BucketId,
        /// The key's position in the queue.
        2 => position: VersionId,
        /// The key's version.
        3 => version: VersionId,
        /// `None` deletes the row.
        4 => removal: Option<Removal>,
    }
}

record! {
    /// The exceptions to the order of a bucket's removals. Each names a position, so none applies to later work.
    #[derive(Copy, Default)]
    pub struct RemovalOrder {
        /// The oldest removal that waits for a gap to close, and since when.
        1 => waiting: Option<Point>,
        /// Removals before this position wait only for earlier uploads.
        2 => released_before: Option<VersionId>,
        /// A version that the standby had no space for. While it is pending, removals overtake uploads.
        3 => refused: Option<VersionId>,
    }
}
