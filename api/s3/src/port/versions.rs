//! Requests and results of bucket versioning.

use std::sync::Arc;

use raft_types::records::BucketLock;

use super::identity::Owner;
use super::list::{ListEntry, ListObjects};
use super::name::{ObjectKey, VersionId};
use super::object::DeleteObject;
use crate::documents::BucketDocuments;
use crate::time::UnixMillis;

/// The versioning state of a bucket on which versioning was ever enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Versioning {
    /// Every write creates a version.
    Enabled,
    /// Writes replace the version `null`; other versions stay.
    Suspended,
}

/// The stored settings of a bucket.
#[derive(Debug, Clone)]
pub struct BucketSettings {
    /// The owner of the bucket and of every object in it.
    pub owner: Owner,
    /// `None` if versioning was never enabled.
    pub versioning: Option<Versioning>,
    /// Its Object Lock configuration.
    pub lock: Option<BucketLock>,
    /// Its documents.
    pub documents: Arc<BucketDocuments>,
}

/// A key, or one version of it, to delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteVersion {
    /// The key and the conditions.
    pub object: DeleteObject,
    /// The version to remove permanently. Without one, a versioned bucket gets a delete marker.
    pub version: Option<VersionId>,
}

impl From<DeleteObject> for DeleteVersion {
    fn from(object: DeleteObject) -> Self {
        Self {
            object,
            version: None,
        }
    }
}

/// One page of the versions of a bucket: by key, then newest first.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListVersions {
    /// Bucket, prefix, delimiter, key marker and page size.
    pub keys: ListObjects,
    /// Resume after this version of the marker's key, instead of after all its versions.
    pub after_version: Option<VersionId>,
}

/// The response to [`ListVersions`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VersionPage {
    /// The owner of the bucket.
    pub owner: Owner,
    /// Versions and delete markers, in order.
    pub versions: Vec<ListedVersion>,
    /// Common prefixes, in order.
    pub common_prefixes: Vec<String>,
    /// The key and version markers of the next page, if there is one.
    pub next: Option<(String, Option<VersionId>)>,
}

/// An entry of a [`VersionPage`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedVersion {
    /// Its id; `null` for a write made while versioning was not enabled.
    pub version: VersionId,
    /// Whether it is the newest entry of its key.
    pub is_latest: bool,
    /// The object or delete marker.
    pub content: VersionContent,
    /// The object's storage class, unless that is `STANDARD`.
    pub storage_class: Option<String>,
}

/// What a version holds.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum VersionContent {
    /// An object.
    Object(ListEntry),
    /// A delete marker, with its key and the time of the delete.
    DeleteMarker(ObjectKey, UnixMillis),
}
