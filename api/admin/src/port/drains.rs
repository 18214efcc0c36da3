use serde::Serialize;

/// A backend lifecycle action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BackendAction {
    /// A value from a newer release.
    Unknown,
    /// Reattach the backend after its removal, or rewrite its missing identity.
    Attach,
    /// Move its replicas to other backends.
    Drain,
    /// Drain the backend, then remove it.
    DrainAndRemove,
    /// Cancel a drain, so that the backend accepts new objects again.
    Cancel,
    /// Remove the backend. Refused while it holds replicas.
    Remove,
    /// Remove the backend with all its data, including last replicas. Refused unless it is fenced.
    Abandon,
    /// Drain a failed backend and also reject in-flight writes to it, so that losses cannot grow. Can be cancelled.
    Fence,
}

/// Starts a backend lifecycle action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeBackend {
    /// Its name.
    pub backend: String,
    /// The action.
    pub action: BackendAction,
}

/// Progress of a backend drain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Drain {
    /// Its name.
    pub backend: String,
    /// Whether it is removed at the end.
    pub removes: bool,
    /// Whether its replicas are abandoned instead of moved.
    pub abandons: bool,
    /// Replicas on the backend when the drain started.
    pub replicas: u64,
    /// Replicas on the backend now.
    pub replicas_left: u64,
    /// Bytes on the backend when the drain started.
    pub bytes: u64,
    /// Bytes on the backend now.
    pub bytes_left: u64,
    /// Estimated time until the last replica has moved, at the average rate so far.
    pub remaining_ms: Option<u64>,
    /// Human-readable reasons why the drain is waiting.
    pub waits_for: Vec<String>,
}

/// Requests a page of lost objects and uploads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListLosses {
    /// A backend to treat as lost.
    pub without: Option<String>,
    /// Empty, or `next` of the page before.
    pub from: String,
}

/// A page of lost objects and uploads.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LossPage {
    /// May be empty although more follows.
    pub losses: Vec<Loss>,
    /// Where the next page begins, unless this is the last.
    pub next: Option<String>,
}

/// An object version or upload that cannot be read completely.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Loss {
    /// Its bucket.
    pub bucket: String,
    /// Its key.
    pub key: String,
    /// S3 version id; absent for an incomplete upload. The id of a removed version is followed by ` (history)`,
    /// ` (snapshot NAME)` or ` (deleted bucket)`.
    pub version: Option<String>,
    /// Bytes of it that are missing.
    pub bytes: u64,
}
