use serde::Serialize;

/// A step in a backend's life.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackendAction {
    /// A newer release knows.
    Unknown,
    /// Enters it again after its removal, or writes an identity that is missing.
    Attach,
    /// Moves its copies elsewhere.
    Drain,
    /// The same, and removes it then.
    DrainAndRemove,
    /// Ends a drain: it takes new objects again.
    Cancel,
    /// Removes it; refused while it holds copies.
    Remove,
    /// Removes it with all that lies there, last copies too. Refused unless it is fenced.
    Abandon,
    /// Drains a dead one and refuses writes under way too, so that none adds to its losses. Can be cancelled.
    Fence,
}

/// Begins a step in a backend's life.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeBackend {
    /// Its name.
    pub backend: String,
    /// The step.
    pub action: BackendAction,
}

/// How far the drain of a backend has come.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Drain {
    /// Its name.
    pub backend: String,
    /// Whether it is removed at the end.
    pub removes: bool,
    /// Whether its copies are forgotten instead of moved.
    pub abandons: bool,
    /// Copies that lay there at the beginning.
    pub replicas: u64,
    /// Copies that lie there now.
    pub replicas_left: u64,
    /// Their bytes at the beginning.
    pub bytes: u64,
    /// Their bytes now.
    pub bytes_left: u64,
    /// Time until the last copy has left, at the mean pace so far.
    pub remaining_ms: Option<u64>,
    /// What stands between it and its end, for people.
    pub waits_for: Vec<String>,
}

/// Asks for a page of what is lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListLosses {
    /// A backend that is taken for gone.
    pub without: Option<String>,
    /// Empty, or `next` of the page before.
    pub from: String,
}

/// A page of what is lost.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LossPage {
    /// May be empty although more follows.
    pub losses: Vec<Loss>,
    /// Where the next page begins, unless this is the last.
    pub next: Option<String>,
}

/// A version or an upload that cannot be read whole.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Loss {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// The version, as S3 names it; none of an upload that is not complete.
    pub version: Option<String>,
    /// Bytes of it that are missing.
    pub bytes: u64,
}
