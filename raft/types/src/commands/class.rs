use super::ExpireTarget;
use crate::codec::record;
use crate::ids::{BucketId, UploadId};
use crate::records::StorageClass;

record! {
    /// Sets the placement and the label of versions. It skips a version that has changed, is external or would
    /// exceed the record size limit. The outcome is `Released`, with the number of changed versions in `after`.
    pub struct SetClass {
        /// The bucket.
        1 => bucket: BucketId,
        /// The revision of the bucket's documents that the job read. Rejected if it has changed.
        2 => documents_revision: u64,
        /// The new class.
        3 => class: StorageClass,
        /// The versions as the job saw them, at most [`CLASS_TARGETS`](crate::limits::CLASS_TARGETS).
        4 => targets: Vec<ExpireTarget>,
    }
}

impl SetClass {
    /// Moves `targets` to `class`.
    pub fn new(
        bucket: BucketId,
        documents_revision: u64,
        class: StorageClass,
        targets: Vec<ExpireTarget>,
    ) -> Self {
        Self {
            bucket,
            documents_revision,
            class,
            targets,
        }
    }
}

record! {
    /// Passes the classes of a queued manifest on to its next parts and their blobs.
    pub struct RelabelParts {
        /// The manifest.
        1 => manifest: UploadId,
        /// The maximum number of parts. The row limit may end the step earlier.
        2 => limit: u32,
    }
}

impl RelabelParts {
    /// A step over at most `limit` parts.
    pub fn new(manifest: UploadId, limit: u32) -> Self {
        Self { manifest, limit }
    }
}
