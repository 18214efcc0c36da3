use serde::Serialize;

/// The last rebuild of the metadata from the backends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Rebuild {
    /// When it was made, in milliseconds since 1970.
    pub began_ms: u64,
    /// Last log index of the backup that the rebuild started from, if any.
    pub backup_index: Option<u64>,
    /// When an admin accepted it, in milliseconds since 1970. Until then the cluster is read-only.
    pub accepted_ms: Option<u64>,
    /// Number of report entries of each kind.
    pub findings: Vec<FindingCount>,
}

/// The number of report entries of one kind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FindingCount {
    /// Name of the kind.
    pub kind: String,
    /// The number of entries.
    pub count: u64,
    /// Human-readable description of the kind.
    pub meaning: String,
}

/// Requests a page of report entries. The page after the last one is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListFindings {
    /// Name of their kind.
    pub kind: String,
    /// Number of the last entry already received.
    pub after: Option<u64>,
}

/// An entry of the rebuild report. Fields that the rebuild could not determine are `None`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Name of its kind.
    pub kind: String,
    /// Sequence number within the kind.
    pub number: u64,
    /// Name of the bucket.
    pub bucket: Option<String>,
    /// The object's key.
    pub key: Option<String>,
    /// For a part: the S3 upload id.
    pub upload: Option<String>,
    /// For a part: the part number.
    pub part: Option<u32>,
    /// Identifies the write: the id of its first blob.
    pub write: Option<String>,
    /// Length in bytes.
    pub size: Option<u64>,
    /// When it was written, in milliseconds since 1970.
    pub written_ms: Option<u64>,
    /// Human-readable details.
    pub detail: String,
}
