use serde::Serialize;

/// The last rebuild of the metadata from the backends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Rebuild {
    /// When it was made, in milliseconds since 1970.
    pub began_ms: u64,
    /// The last entry of the backup that it began with, if it did.
    pub backup_index: Option<u64>,
    /// When an admin accepted it, in milliseconds since 1970. Until then the cluster is read-only.
    pub accepted_ms: Option<u64>,
    /// What it has found, by kind.
    pub findings: Vec<FindingCount>,
}

/// How many findings of a kind there are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FindingCount {
    /// Name of the kind.
    pub kind: String,
    /// How many.
    pub count: u64,
    /// What the kind means, for people.
    pub meaning: String,
}

/// Asks for a page of findings. The page after the last one is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ListFindings {
    /// Name of their kind.
    pub kind: String,
    /// The number of the last one that is known.
    pub after: Option<u64>,
}

/// Something that a rebuild has found, as far as it could tell what it is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// Name of its kind.
    pub kind: String,
    /// Its place among those of the kind.
    pub number: u64,
    /// Name of the bucket.
    pub bucket: Option<String>,
    /// The object's key.
    pub key: Option<String>,
    /// Of a part: the upload, as S3 names it.
    pub upload: Option<String>,
    /// Of a part: its number.
    pub part: Option<u32>,
    /// Names the write: the id of its first blob.
    pub write: Option<String>,
    /// Length in bytes.
    pub size: Option<u64>,
    /// When it was written, in milliseconds since 1970.
    pub written_ms: Option<u64>,
    /// What else there is to say, for people.
    pub detail: String,
}
