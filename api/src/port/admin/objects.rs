use serde::Serialize;

/// Which object.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StatObject {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// As clients name it, `null` included; `None` for the current one.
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
    /// Its version, as clients name it.
    pub version: String,
    /// Whether a request without a version means it.
    pub is_current: bool,
    /// In bytes.
    pub size: u64,
    /// With its quotes.
    pub etag: String,
    /// In milliseconds since 1970.
    pub modified_ms: u64,
    /// `Content-Type`; empty where none was given.
    pub content_type: String,
    /// What holds its bytes, in their order.
    pub blobs: Vec<StoredBlob>,
    /// Where to go on; `None` after the last blob.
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
    /// Version of the bucket's key that wraps its data key; `None` where it is clear.
    pub key_version: Option<u32>,
    /// Whether the blob is under-replicated.
    pub short: bool,
    /// Its copies.
    pub replicas: Vec<StoredReplica>,
}

/// What is known of a copy.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum ReplicaState {
    /// A value from a newer release.
    #[default]
    Unknown,
    /// It was verified, and nothing is known against it.
    Present,
    /// Suspected to be missing or damaged.
    Suspect,
    /// Its bytes are being deleted.
    Removing,
}

/// A copy on a backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct StoredReplica {
    /// The backend's name.
    pub backend: String,
    /// What is known of it.
    pub state: ReplicaState,
    /// Where it lies there.
    pub physical_key: String,
}
