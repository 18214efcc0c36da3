use bytes::Bytes;

use super::Written;
use crate::codec::record;
use crate::etag::ETag;
use crate::ids::{BackendId, BlobId, BucketId, KeyVersion, PartNumber, SessionId, VersionId};
use crate::names::ObjectKey;

record! {
    /// Registers the next version of a bucket key, wrapped by the master key.
    pub struct PutBucketKey {
        /// The bucket.
        1 => bucket: BucketId,
        /// The version: one more than the newest, from 1.
        2 => version: KeyVersion,
        /// The wrapped key.
        3 => wrapped: Bytes,
        /// Which master key wraps it.
        4 => master: String,
    }
}

record! {
    /// Confirms that the sending session's node has unwrapped a key version.
    pub struct ProveKey {
        /// The bucket.
        1 => bucket: BucketId,
        /// The version.
        2 => version: KeyVersion,
    }
}

record! {
    /// Activates a key version for new blobs. Rejected until the keyring contains it and every open session, except
    /// those in `silent`, has proved it.
    pub struct ActivateKey {
        /// The bucket.
        1 => bucket: BucketId,
        /// The version.
        2 => version: KeyVersion,
        /// Sessions from which the leader receives no reports, because their nodes are down or partitioned. A node
        /// that returns without the key is not ready.
        3 => silent: Vec<SessionId>,
    }
}

record! {
    /// Records where the keyring was written and verified.
    pub struct RecordKeyring {
        /// The revision of `keys` that it holds.
        1 => revision: u64,
        /// The backends.
        2 => backends: Vec<BackendId>,
    }
}

record! {
    /// Records a master key version. It wraps nothing until [`RewrapBucketKeys`] or [`PutBucketKey`] uses it.
    pub struct PutMasterKey {
        /// Rejected unless it is above every recorded version.
        1 => version: u32,
        /// The key's fingerprint.
        2 => id: String,
        /// The key check value.
        3 => check: Bytes,
        /// The key's source.
        4 => provider: String,
        /// What the source needs to load the key again.
        5 => sealed: Bytes,
    }
}

record! {
    /// Replaces the wrapped form of bucket keys. Keys of deleted buckets are skipped.
    pub struct RewrapBucketKeys {
        /// The master key version that wraps them now. Rejected unless it is the newest.
        1 => master: u32,
        /// The versions that wrapped them before.
        2 => replaced: Vec<u32>,
        /// At most [`limits::REWRAPPED_KEYS`](crate::limits::REWRAPPED_KEYS).
        3 => keys: Vec<PutBucketKey>,
    }
}

record! {
    /// Moves data keys to newer versions of their bucket's key. Blobs that are gone or have moved already are skipped.
    pub struct RewrapDataKeys {
        /// At most [`limits::REWRAPPED_KEYS`](crate::limits::REWRAPPED_KEYS).
        1 => keys: Vec<DataKey>,
    }
}

record! {
    /// The wrapped data key of a blob.
    pub struct DataKey {
        /// The blob.
        1 => blob: BlobId,
        /// The bucket key version that wraps it.
        2 => key_version: KeyVersion,
        /// The wrapped key.
        3 => wrapped: Bytes,
    }
}

record! {
    /// Replaces the blobs of a version, or of one of its parts, with blobs of the same plaintext.
    pub struct ReplaceBlobs {
        /// The bucket.
        1 => bucket: BucketId,
        /// The object's key.
        2 => key: ObjectKey,
        /// The version, current or not.
        3 => version: VersionId,
        /// The part, if the version was uploaded in parts.
        4 => part: Option<PartNumber>,
        /// The first of the blobs that were read. Rejected if it has been replaced since. `None` for external content.
        5 => old: Option<BlobId>,
        /// The new blobs.
        6 => written: Written,
        /// The true ETag of external content whose store has reported another.
        7 => etag: Option<ETag>,
    }
}

record! {
    /// Deactivates a bucket's key, so that the bucket accepts unencrypted blobs. Deletes the key versions as well if
    /// none wraps a data key any more.
    pub struct ClearBucketKey {
        /// The bucket.
        1 => bucket: BucketId,
    }
}
