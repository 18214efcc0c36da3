use bytes::Bytes;

use crate::codec::record;
use crate::ids::{BackendId, BackendNonce, BlobId, SessionId};
use crate::names::BackendName;
use crate::records::{BackendState, DrainGoal};

record! {
    /// Enters a backend. It takes nothing until it is activated.
    pub struct AttachBackend {
        /// Its label.
        1 => name: BackendName,
        /// Which adapter serves it.
        2 => kind: String,
        /// What the adapter is told, without secrets.
        3 => spec: Bytes,
        /// Where our folder lies; neither begins nor ends with a slash.
        4 => prefix: String,
        /// Drawn by the proposer, then written into the identity object.
        5 => nonce: BackendNonce,
    }
}

record! {
    /// Lets an attached backend take replicas.
    pub struct ActivateBackend {
        /// The backend.
        1 => backend: BackendId,
        /// The sessions that have read its identity. Refused while an open session is not among them.
        2 => readers: Vec<SessionId>,
    }
}

record! {
    /// Drains a backend, takes that back, or removes it.
    pub struct SetBackendState {
        /// The backend.
        1 => backend: BackendId,
        /// The state that the proposer has seen; refused if it is another.
        2 => from: BackendState,
        /// The new state. Removed is refused unless nothing refers to the backend any more.
        3 => to: BackendState,
    }
}

record! {
    /// Begins to drain an active backend, or lets a drain go further. A goal is never lowered.
    #[derive(Copy)]
    pub struct DrainBackend {
        /// The backend.
        1 => backend: BackendId,
        /// Where the drain leads.
        2 => goal: DrainGoal,
        /// Refused unless this many other backends are active; at least one. Decided in apply, so that two drains
        /// begun at once do not count on each other.
        3 => keep: u32,
    }
}

record! {
    /// Forgets the copies of blobs on an abandoned backend, last ones too. No bytes are deleted.
    pub struct AbandonReplicas {
        /// The backend.
        1 => backend: BackendId,
        /// At most [`limits::ABANDONED_BLOBS`](crate::limits::ABANDONED_BLOBS); those without a copy there are
        /// passed over.
        2 => blobs: Vec<BlobId>,
    }
}

record! {
    /// Stops placing new replicas on a backend, or resumes it. Its replicas stay.
    #[derive(Copy)]
    pub struct CordonBackend {
        /// The backend.
        1 => backend: BackendId,
        /// Whether it is cordoned from now on.
        2 => cordoned: bool,
    }
}
