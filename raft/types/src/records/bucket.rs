use super::ClassCount;
use crate::codec::{numbered, record};
use crate::ids::{BucketId, KeyVersion};
use crate::names::{BucketName, PrincipalName};
use crate::records::{BucketDocumentKind, BucketLock};
use crate::time::MillisUtc;

numbered! {
    /// Whether a bucket keeps what is overwritten and deleted.
    pub enum Versioning {
        /// Never switched on: every object is the null version.
        0 => Off,
        /// Each write makes a version.
        1 => Enabled,
        /// Writes replace the null version, wherever it stands; other versions stay.
        2 => Suspended,
    }
}

record! {
    /// A bucket.
    pub struct BucketRecord {
        /// Its name, unique while it exists.
        1 => name: BucketName,
        /// Who created it.
        2 => owner: PrincipalName,
        /// When it was created.
        3 => created: MillisUtc,
        /// Whether it keeps versions.
        4 => versioning: Versioning,
        /// The bucket key that wraps new blobs. While there is one, no clear blob is committed.
        5 => key_version: Option<KeyVersion>,
        /// The newest key version that was deleted. A write in flight names its key by number, so none is used twice.
        6 => deleted_key_version: Option<KeyVersion>,
        /// How many rows it has in `transfers`.
        7 => transfers: u32,
        /// The log index at which its row in `bucket_documents` last changed; 0 if it has none.
        8 => documents_revision: u64,
        /// Its Object Lock configuration.
        9 => lock: Option<BucketLock>,
    }
}

record! {
    /// The bucket of a name.
    pub struct BucketNameRecord {
        /// Its id.
        1 => bucket: BucketId,
    }
}

record! {
    /// What a bucket holds. Derived from row transitions, never set.
    #[derive(Default)]
    pub struct BucketCounters {
        /// Rows in `current`.
        1 => objects: u64,
        /// Rows in `versions`: noncurrent versions and delete markers.
        2 => versions: u64,
        /// Logical bytes of all versions, current and noncurrent.
        3 => bytes: u64,
        /// Rows in `uploads`.
        4 => uploads: u64,
        /// Logical bytes of part rows that no manifest lists.
        5 => part_bytes: u64,
        /// Versions and open uploads that are not placed as `STANDARD`.
        6 => class_counts: Vec<ClassCount>,
    }
}

record! {
    /// The parts of a bucket's configuration that only a change of the settings can change.
    pub struct Declaration {
        /// The bucket.
        1 => bucket: BucketId,
        /// Its versioning, if that is declared.
        2 => versioning: Option<Versioning>,
        /// The declared documents. Their texts are stored with the bucket's other documents.
        3 => kinds: Vec<BucketDocumentKind>,
    }
}

impl Declaration {
    /// A declaration of nothing.
    #[must_use]
    pub fn empty(bucket: BucketId) -> Self {
        Self {
            bucket,
            versioning: None,
            kinds: Vec::new(),
        }
    }
}
