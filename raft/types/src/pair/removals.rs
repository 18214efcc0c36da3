//! The permanent deletions that a site pair passes on.

use bytes::Bytes;

use crate::codec::record;
use crate::keys::replication::Origin;
use crate::keys::row::{Row, row};
use crate::keys::table::Table;
use crate::keys::{KeyError, KeyPart, KeyReader};
use crate::{BucketId, BucketName, ObjectKey, VersionId};

row! {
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
    }
}
