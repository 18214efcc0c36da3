//! Requests and results of object operations.

use raft_types::reserved::{KMS_CONTEXT, KMS_KEY, KMS_KEY_ID};

use super::checksum::ObjectChecksum;
use super::conditions::WriteConditions;
use super::name::{BucketName, ETag, ObjectKey, PartNumber, UploadId, VersionId};
use crate::context::KmsEncryption;
use crate::time::UnixMillis;

/// What a client may store beside the bytes. Values are those to be sent back, decoded and bounded.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ObjectMetadata {
    /// `Content-Type`; `None` when the client sent none.
    pub content_type: Option<String>,
    /// `Content-Encoding`, without the `aws-chunked` of the transfer.
    pub content_encoding: Option<String>,
    /// `Content-Language`.
    pub content_language: Option<String>,
    /// `Content-Disposition`.
    pub content_disposition: Option<String>,
    /// `Cache-Control`.
    pub cache_control: Option<String>,
    /// `Expires`, as sent.
    pub expires: Option<String>,
    /// `x-amz-meta-*`: names in lower case without the prefix, in order of arrival, each once.
    /// Names and values together are at most 2 KiB. Entries whose names begin with `:` hold other properties of the
    /// object, and do not count; store them like the rest.
    pub user: Vec<(String, String)>,
}

impl ObjectMetadata {
    /// The value of a name from `raft_types::reserved`.
    pub fn reserved(&self, name: &str) -> Option<&str> {
        let (_, value) = self.user.iter().find(|(known, _)| known == name)?;
        Some(value)
    }

    /// Sets or removes the value of a name from `raft_types::reserved`.
    pub fn set_reserved(&mut self, name: &str, value: Option<String>) {
        self.user.retain(|(known, _)| known != name);
        self.user.extend(value.map(|value| (name.to_owned(), value)));
    }

    /// The object's SSE-KMS parameters.
    pub fn kms(&self) -> Option<KmsEncryption> {
        let name = self.reserved(KMS_KEY)?;
        Some(KmsEncryption {
            key_id: Some(self.reserved(KMS_KEY_ID).unwrap_or(name).to_owned()),
            context: self.reserved(KMS_CONTEXT).map(str::to_owned),
        })
    }

    /// Sets or removes the SSE-KMS parameters. The id's spelling is kept, because clients compare it with their own.
    pub fn set_kms(&mut self, kms: Option<&KmsEncryption>) {
        let name = kms.map(KmsEncryption::key_name);
        let id = kms.and_then(|kms| kms.key_id.as_deref());
        self.set_reserved(KMS_KEY, name.map(str::to_owned));
        self.set_reserved(KMS_KEY_ID, id.filter(|_| id != name).map(str::to_owned));
        self.set_reserved(KMS_CONTEXT, kms.and_then(|kms| kms.context.clone()));
    }
}

/// Whether bytes are encrypted by the cluster before they leave the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Encryption {
    /// Not encrypted.
    None,
    /// Encrypted with the cluster's keys; shown as `x-amz-server-side-encryption: AES256`.
    ServerManaged,
}

/// An object to store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutObject {
    /// The bucket.
    pub bucket: BucketName,
    /// The key.
    pub key: ObjectKey,
    /// What is stored beside the bytes.
    pub metadata: ObjectMetadata,
    /// Evaluated when the write is applied.
    pub conditions: WriteConditions,
}

/// An object stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredObject {
    /// Its ETag.
    pub etag: ETag,
    /// Its version, in a bucket that keeps versions.
    pub version: Option<VersionId>,
    /// Its checksum.
    pub checksum: Option<ObjectChecksum>,
    /// Whether it is encrypted.
    pub encryption: Encryption,
    /// Its SSE-KMS parameters.
    pub kms: Option<KmsEncryption>,
}

/// A newly created upload.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreatedUpload {
    /// Its id.
    pub upload: UploadId,
    /// Whether its parts will be encrypted.
    pub encryption: Encryption,
    /// Its SSE-KMS parameters.
    pub kms: Option<KmsEncryption>,
}

/// An object to find.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FindObject {
    /// The bucket.
    pub bucket: BucketName,
    /// The key.
    pub key: ObjectKey,
    /// Also return this part's byte range. An object that was not uploaded in parts has a single part, number 1.
    pub part: Option<PartNumber>,
}

/// An object found.
#[derive(Debug)]
pub struct Found<H> {
    /// The object's metadata.
    pub info: ObjectInfo,
    /// The handle for reading its content.
    pub handle: H,
}

/// What is known of an object without reading it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObjectInfo {
    /// Bytes.
    pub size: u64,
    /// Its ETag.
    pub etag: ETag,
    /// When it was written.
    pub last_modified: UnixMillis,
    /// Its version, in a bucket that keeps versions.
    pub version: Option<VersionId>,
    /// What was stored beside the bytes.
    pub metadata: ObjectMetadata,
    /// Its checksum.
    pub checksum: Option<ObjectChecksum>,
    /// Whether it is encrypted.
    pub encryption: Encryption,
    /// The part that was asked for.
    pub part: Option<PartSpan>,
}

/// A part of a complete object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PartSpan {
    /// Its byte range in the object.
    pub range: ByteRange,
    /// How many parts the object has; `None` when it was not uploaded in parts.
    pub parts: Option<u32>,
    /// The checksum of the part.
    pub checksum: Option<super::Checksum>,
}

/// A byte range of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ByteRange {
    /// The first byte, counted from 0.
    pub offset: u64,
    /// The length in bytes.
    pub length: u64,
}

/// An object to delete.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteObject {
    /// The bucket.
    pub bucket: BucketName,
    /// The key.
    pub key: ObjectKey,
    /// Evaluated when the delete is applied. With `If-Match`, a missing key fails with
    /// [`NoSuchKey`](super::Error::NoSuchKey); otherwise deleting it succeeds.
    pub conditions: WriteConditions,
}

/// A delete that took effect.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedObject {
    /// The delete marker that was created, or removed by its version id.
    pub marker: Option<VersionId>,
}
