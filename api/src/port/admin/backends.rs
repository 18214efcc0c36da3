use serde::Serialize;

/// Where a backend stands in its life.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BackendState {
    /// A newer release knows.
    #[default]
    Unknown,
    /// Nodes are reading its identity.
    Attaching,
    /// It takes new objects.
    Active,
    /// It takes no new objects.
    Draining,
    /// It is gone.
    Removed,
}

/// A place for bytes, and what lies there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Backend {
    /// Its name.
    pub name: String,
    /// Its number, never used again.
    pub id: u32,
    /// `fs`, `s3` or `memory`.
    pub kind: String,
    /// Where it stands in its life.
    pub state: BackendState,
    /// Copies that lie there.
    pub replicas: u64,
    /// Their bytes as stored.
    pub stored_bytes: u64,
    /// Attempts that wait for their deletion.
    pub garbage: u64,
    /// Bytes that these may occupy.
    pub garbage_bytes: u64,
    /// Bytes that are held for writes under its quota.
    pub reserved_bytes: u64,
    /// Most that stored, garbage and reserved bytes may add up to; 0 without a quota.
    pub quota_bytes: u64,
    /// Nodes that can write to it.
    pub usable_from: Vec<String>,
    /// Nodes that are heard of and cannot.
    pub unusable_from: Vec<String>,
}
