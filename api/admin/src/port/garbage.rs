use serde::Serialize;

use super::Hold;

/// Pending deletions and sweeps.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Garbage {
    /// One entry per backend, excluding removed ones.
    pub backends: Vec<BackendGarbage>,
    /// Deleted objects and uploads whose rows are yet to be reclaimed; counted up to 10,000.
    pub releases: u64,
    /// Sessions that are open or still need cleanup.
    pub sessions: Vec<Session>,
    /// Work deferred by the collect, release and sweep jobs.
    pub held: Vec<Hold>,
}

/// Pending deletions and sweeps on one backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BackendGarbage {
    /// Its name.
    pub backend: String,
    /// Attempts waiting to be deleted.
    pub attempts: u64,
    /// Upper bound on their size in bytes.
    pub bytes: u64,
    /// When the oldest became garbage, in milliseconds since 1970.
    pub oldest_ms: Option<u64>,
    /// Fenced epochs waiting for their first sweep on this backend.
    pub first_sweeps: u64,
    /// Fenced epochs waiting for their second sweep.
    pub second_sweeps: u64,
}

/// One boot of one node, and its epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Session {
    /// Its number.
    pub id: u64,
    /// Its node.
    pub node: String,
    /// Whether the session is fenced, that is, has ended.
    pub sealed: bool,
    /// For an open session: data deleted after this log index is retained for its reads.
    pub horizon: Option<u64>,
    /// Epochs that accept new attempts.
    pub open_epochs: u64,
    /// Epochs waiting for in-flight attempts.
    pub closing_epochs: u64,
    /// Fenced epochs waiting for a sweep.
    pub sealed_epochs: u64,
    /// Epochs of an earlier incarnation, retained until an admin ends the quarantine.
    pub quarantined_epochs: u64,
}
