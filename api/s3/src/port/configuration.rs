//! Requests and results for the configuration of buckets and the attributes of objects.

use std::collections::HashMap;

use raft_types::records::ObjectAttributes;

use super::multipart::PartInfo;
use super::name::{BucketName, ObjectKey, VersionId};
use super::object::ObjectInfo;
use super::versions::BucketSettings;
use crate::documents::Permission;
use crate::time::UnixMillis;

/// A bucket, key or version, and the permission that a request needs on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Resource {
    /// The bucket.
    pub bucket: BucketName,
    /// The key, unless the bucket itself is meant.
    pub key: Option<ObjectKey>,
    /// The version, unless the current one is meant.
    pub version: Option<VersionId>,
    /// The permission.
    pub permission: Permission,
}

impl Resource {
    /// A bucket.
    pub fn bucket(bucket: BucketName, permission: Permission) -> Self {
        Self {
            bucket,
            key: None,
            version: None,
            permission,
        }
    }
}

/// What is known of a version beyond its [`ObjectInfo`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ObjectDetails {
    /// Its attributes. Tags and Object Lock are left out unless the caller may read them.
    pub attributes: ObjectAttributes,
    /// Its storage class, unless that is `STANDARD`.
    pub storage_class: Option<String>,
    /// When a lifecycle rule of the bucket expires it, and the rule's id.
    pub expiration: Option<(UnixMillis, String)>,
}

/// A version without its content.
#[derive(Debug, Clone)]
pub struct ObjectDescription {
    /// Its bucket.
    pub bucket: BucketSettings,
    /// Its size, ETag and metadata.
    pub info: ObjectInfo,
    /// The rest.
    pub details: ObjectDetails,
    /// The parts of a multipart object, if the request's permission is to read it.
    pub parts: Vec<PartInfo>,
}

/// The storage classes other than `STANDARD` in a listing, by key or by upload id.
pub type StorageClasses = HashMap<String, String>;
