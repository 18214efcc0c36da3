//! Requests and results of CopyObject and UploadPartCopy.

use super::checksum::ChecksumAlgorithm;
use super::conditions::{ReadConditions, WriteConditions};
use super::multipart::UploadPart;
use super::name::{BucketName, ObjectKey, VersionId};
use super::object::{ByteRange, ObjectMetadata};
use crate::time::UnixMillis;

/// The object that a copy reads.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopySource {
    /// Its bucket.
    pub bucket: BucketName,
    /// Its key.
    pub key: ObjectKey,
    /// Its version; the current one if absent.
    pub version: Option<VersionId>,
    /// Conditions on the source. Any that fails is a failed precondition.
    pub conditions: ReadConditions,
}

/// A copy of a whole object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyObject {
    /// The source.
    pub source: CopySource,
    /// The destination bucket.
    pub bucket: BucketName,
    /// The destination key.
    pub key: ObjectKey,
    /// Replaces the source's metadata.
    pub metadata: Option<ObjectMetadata>,
    /// Replaces the source's checksum algorithm.
    pub checksum: Option<ChecksumAlgorithm>,
    /// Conditions on the destination.
    pub conditions: WriteConditions,
}

/// A copy into a part of a multipart upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyPart {
    /// The source.
    pub source: CopySource,
    /// The bytes to copy; the whole source if absent.
    pub range: Option<ByteRange>,
    /// The destination.
    pub part: UploadPart,
}

/// A finished copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Copied<T> {
    /// The new object or part.
    pub stored: T,
    /// When it was written.
    pub last_modified: UnixMillis,
    /// The version that was read, in a versioned bucket.
    pub source_version: Option<VersionId>,
}
