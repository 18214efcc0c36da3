use serde::Serialize;

/// Selects the object to inspect.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatObject {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// The S3 version id, which may be `null`; `None` for the current version.
    pub version: Option<String>,
    /// Blobs that hold the bytes from this offset on.
    pub from: u64,
}

/// One version of an object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ObjectStat {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// Its S3 version id.
    pub version: String,
    /// Whether this is the current version.
    pub is_current: bool,
    /// In bytes.
    pub size: u64,
    /// With its quotes.
    pub etag: String,
    /// In milliseconds since 1970.
    pub modified_ms: u64,
    /// `Content-Type`; empty where none was given.
    pub content_type: String,
    /// The blobs that hold its bytes, in order.
    pub blobs: Vec<StoredBlob>,
    /// The offset of the next page; `None` after the last blob.
    pub next: Option<u64>,
}

/// An immutable stored byte sequence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StoredBlob {
    /// Its id, 32 hex digits.
    pub id: String,
    /// Offset of its first byte in the object.
    pub offset: u64,
    /// Plaintext length in bytes.
    pub length: u64,
    /// Stored length in bytes.
    pub stored: u64,
    /// CRC64-NVME of the bytes as stored, 16 hex digits.
    pub crc64: String,
    /// `clear` or `aes-256-gcm`.
    pub suite: String,
    /// Encryption chunk size in bytes.
    pub chunk_size: u64,
    /// Version of the bucket's key that wraps its data key; `None` if the blob is unencrypted.
    pub key_version: Option<u32>,
    /// Whether the blob is under-replicated.
    pub short: bool,
    /// Its replicas.
    pub replicas: Vec<StoredReplica>,
}

/// The state of a replica.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    /// A value from a newer release.
    #[default]
    Unknown,
    /// Verified, with no known problem.
    Present,
    /// Suspected to be missing or damaged.
    Suspect,
    /// Its bytes are being deleted.
    Removing,
}

/// A replica on a backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StoredReplica {
    /// The backend's name.
    pub backend: String,
    /// The replica's state.
    pub state: ReplicaState,
    /// Its key on the backend.
    pub physical_key: String,
}
