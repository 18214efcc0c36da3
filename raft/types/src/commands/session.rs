use crate::address::BlobAttempt;
use crate::codec::record;
use crate::ids::{BackendId, BootNonce, EpochId, NodeId, SessionId};
use crate::records::SweepPass;

record! {
    /// Opens a session and fences the node's previous one.
    pub struct OpenSession {
        /// The node.
        1 => node: NodeId,
        /// The boot counter in the node's data directory. Starts at 1.
        2 => boot: u64,
        /// Generated at this boot.
        3 => nonce: BootNonce,
    }
}

record! {
    /// Closes the sending session, which has no work left in flight.
    pub struct CloseSession {
    }
}

record! {
    /// Fences a session that has stopped reporting. Sent by the leader, never forwarded.
    pub struct SealSession {
        /// The session.
        1 => session: SessionId,
        /// Rejected unless the log entry has this term, so that a deposed leader cannot fence a session.
        2 => term: u64,
    }
}

record! {
    /// Returns the outcome of a sequence number of the same session. If there is none, the number is cancelled
    /// permanently and the attempts go into `garbage`.
    pub struct Settle {
        /// The sequence number.
        1 => seq: u64,
        /// The attempts of the command with that number.
        2 => attempts: Vec<BlobAttempt>,
    }
}

record! {
    /// Opens a key prefix for attempts of the sending session.
    pub struct OpenEpoch {
    }
}

record! {
    /// Stops new attempts in an epoch of the sending session.
    pub struct CloseEpoch {
        /// The epoch.
        1 => epoch: EpochId,
        /// The backends on which it started attempts, which must be swept.
        2 => used: Vec<BackendId>,
    }
}

record! {
    /// Fences a closed epoch of the sending session. Any attempt that is not settled is abandoned.
    pub struct SealEpoch {
        /// The epoch.
        1 => epoch: EpochId,
    }
}

record! {
    /// Records sweeps of a fenced epoch. The last sweep deletes the epoch's row.
    pub struct RecordSweep {
        /// The epoch.
        1 => epoch: EpochId,
        /// The completed sweeps. Empty if there was nothing to sweep.
        2 => sweeps: Vec<SweepMark>,
    }
}

record! {
    /// A sweep of one backend.
    #[derive(Copy)]
    pub struct SweepMark {
        /// The backend.
        1 => backend: BackendId,
        /// Which sweep.
        2 => pass: SweepPass,
    }
}
