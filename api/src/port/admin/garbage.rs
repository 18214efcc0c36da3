use serde::Serialize;

use super::Hold;

/// What waits to be deleted or swept.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Garbage {
    /// By backend, removed ones left out.
    pub backends: Vec<BackendGarbage>,
    /// Dead contents that are still to be taken apart; counted up to 10,000.
    pub releases: u64,
    /// Sessions that are open, or of which something is left.
    pub sessions: Vec<Session>,
    /// What collection, release and sweeps hold back.
    pub held: Vec<Hold>,
}

/// What waits on one backend.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct BackendGarbage {
    /// Its name.
    pub backend: String,
    /// Attempts that wait for their deletion.
    pub attempts: u64,
    /// Bytes that these may occupy.
    pub bytes: u64,
    /// When the oldest died, in milliseconds since 1970.
    pub oldest_ms: Option<u64>,
    /// Sealed epochs that were not swept there yet.
    pub first_sweeps: u64,
    /// Those that wait for their second sweep.
    pub second_sweeps: u64,
}

/// One boot of one node, and its epochs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Session {
    /// Its number.
    pub id: u64,
    /// Its node.
    pub node: String,
    /// Whether it has ended.
    pub sealed: bool,
    /// Of an open one: what died after this log index is kept for its reads.
    pub horizon: Option<u64>,
    /// Epochs that take new attempts.
    pub open_epochs: u64,
    /// Epochs that wait for attempts under way.
    pub closing_epochs: u64,
    /// Epochs that wait for a sweep.
    pub sealed_epochs: u64,
    /// Epochs of an earlier life, which wait for an admin.
    pub quarantined_epochs: u64,
}
