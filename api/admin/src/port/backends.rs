use serde::Serialize;

/// Lifecycle state of a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum BackendState {
    /// A value from a newer release.
    #[default]
    Unknown,
    /// Nodes are reading its identity.
    Attaching,
    /// It takes new objects.
    Active,
    /// It takes no new objects.
    Draining,
    /// It has been removed.
    Removed,
}

/// A storage backend and its usage.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Backend {
    /// Its name.
    pub name: String,
    /// Its id, which is never reused.
    pub id: u32,
    /// `fs`, `s3` or `memory`.
    pub kind: String,
    /// Lifecycle state.
    pub state: BackendState,
    /// Number of replicas on the backend.
    pub replicas: u64,
    /// Their bytes as stored.
    pub stored_bytes: u64,
    /// Attempts waiting to be deleted.
    pub garbage: u64,
    /// Upper bound on their size in bytes.
    pub garbage_bytes: u64,
    /// Bytes reserved for writes under its quota.
    pub reserved_bytes: u64,
    /// Limit on the sum of stored, garbage and reserved bytes; 0 if there is no quota.
    pub quota_bytes: u64,
    /// Nodes that can write to it.
    pub usable_from: Vec<String>,
    /// Reachable nodes that cannot write to it.
    pub unusable_from: Vec<String>,
}
