//! Bucket documents, object attributes, lifecycle expiration and the event queue.

use super::CreateBucket;
use crate::codec::{choice, record};
use crate::ids::{BucketId, VersionId};
use crate::names::ObjectKey;
use crate::records::{AclGrant, BucketDocument, BucketLock, EventCursor, MetadataPair, Retention};
use crate::time::MillisUtc;

record! {
    /// Sets documents or Object Lock of a bucket.
    pub struct ConfigureBucket {
        /// The bucket.
        1 => bucket: BucketTarget,
        /// Each replaces the document of its kind.
        2 => documents: Vec<BucketDocument>,
        /// Needs versioning, which it enables on a new bucket.
        3 => lock: Option<BucketLock>,
    }
}

choice! {
    /// The bucket of a [`ConfigureBucket`].
    pub enum BucketTarget {
        /// One that exists.
        1 => Existing(BucketId),
        /// One that the command creates.
        2 => New(CreateBucket),
    }
}

record! {
    /// Changes one attribute of a version.
    pub struct ChangeObject {
        /// The bucket.
        1 => bucket: BucketId,
        /// The key.
        2 => key: ObjectKey,
        /// The version on which the request was authorized.
        3 => version: VersionId,
        /// The change.
        4 => change: ObjectChange,
        /// Whether a governance retention may be weakened.
        5 => bypasses_governance: bool,
    }
}

choice! {
    /// A new value of an attribute.
    pub enum ObjectChange {
        /// All tags.
        1 => Tags(TagSet),
        /// The ACL.
        2 => Acl(Acl),
        /// A retention.
        3 => Retention(Retention),
        /// No retention.
        4 => NoRetention,
        /// A legal hold, or its end.
        5 => LegalHold(bool),
    }
}

record! {
    /// A list of tags.
    pub struct TagSet {
        /// The tags, by name.
        1 => tags: Vec<MetadataPair>,
    }
}

record! {
    /// A list of grants.
    pub struct Acl {
        /// The grants.
        1 => grants: Vec<AclGrant>,
    }
}

record! {
    /// Deletes what lifecycle rules have found expired, at most [`limits::DELETE_KEYS`](crate::limits::DELETE_KEYS).
    /// Each target has an outcome of its own.
    pub struct ExpireObjects {
        /// The bucket.
        1 => bucket: BucketId,
        /// The revision of the bucket's documents that the job read. Rejected if it has changed.
        2 => documents_revision: u64,
        /// What to delete.
        3 => targets: Vec<ExpireTarget>,
    }
}

record! {
    /// A version as the job saw it. Rejected if it has changed since.
    pub struct ExpireTarget {
        /// The key.
        1 => key: ObjectKey,
        /// The version or delete marker.
        2 => version: VersionId,
        /// A current version gets a delete marker in a versioned bucket. Any other is removed.
        3 => is_current: bool,
        /// Its tags.
        4 => tags: Vec<MetadataPair>,
    }
}

record! {
    /// Advances the [lock clock](crate::records::LockClockRecord).
    pub struct AdvanceLockClock {
        /// The new time, capped at the cluster time.
        1 => to: MillisUtc,
    }
}

record! {
    /// Adds, advances and removes cursors of the event queue, and deletes rows that no cursor needs.
    #[derive(Default)]
    pub struct AdvanceEvents {
        /// Endpoints that get a cursor at the end of the queue, unless they have one.
        1 => add: Vec<String>,
        /// Existing cursors with their new positions. From feature level 6, also where an added cursor starts, though
        /// not before the slowest cursor that existed.
        2 => advance: Vec<EventCursor>,
        /// Endpoints whose cursors are removed.
        3 => remove: Vec<String>,
        /// From level 11: also drops some of the oldest undelivered rows, while the queue exceeds this many bytes.
        4 => max_bytes: Option<u64>,
    }
}
