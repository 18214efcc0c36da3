use bytes::Bytes;

use crate::codec::{numbered, record};
use crate::ids::{BackendId, BackendNonce};
use crate::names::BackendName;
use crate::time::MillisUtc;

numbered! {
    /// The state of a backend.
    pub enum BackendState {
        /// Its identity is being written and read by all nodes.
        1 => Attaching,
        /// Takes new replicas.
        2 => Active,
        /// Takes only replicas of epochs that were opened before the drain began; no others are placed on it.
        3 => Draining,
        /// Gone. The row stays: its id is never used again.
        4 => Removed,
    }
}

impl BackendState {
    /// Whether a command may add a replica there.
    pub const fn takes_replicas(self) -> bool {
        matches!(self, BackendState::Active | BackendState::Draining)
    }
}

record! {
    /// The value type of the unused table `native`, which has no rows.
    pub struct NativeRecord {}
}

record! {
    /// A storage backend.
    pub struct BackendRecord {
        /// Its label, unique among those that are not removed.
        1 => name: BackendName,
        /// Which adapter serves it: `s3`, `fs`, `memory`.
        2 => kind: String,
        /// What the adapter is told, without secrets; opaque to the state machine.
        3 => spec: Bytes,
        /// Everything of ours lies under this prefix and `.holdfast/`. Fixed when it is attached.
        4 => prefix: String,
        /// Stands in its identity object too.
        5 => nonce: BackendNonce,
        /// Its state.
        6 => state: BackendState,
        /// Index of the entry that attached it.
        7 => attached_index: u64,
        /// When it was attached.
        8 => attached: MillisUtc,
        /// Index of the entry that changed the state last.
        9 => state_index: u64,
        /// What an operator has asked for; only while it is draining.
        10 => drain: Option<Drain>,
        /// Whether an operator has stopped new replicas from being placed on it.
        11 => cordoned: bool,
    }
}

impl BackendRecord {
    /// Where its drain leads, if an operator has begun one.
    pub fn drain_goal(&self) -> Option<DrainGoal> {
        self.drain.map(|drain| drain.goal)
    }

    /// Whether it is removed at the end of its drain.
    pub fn is_to_be_removed(&self) -> bool {
        self.drain_goal() >= Some(DrainGoal::Remove)
    }

    /// Whether it refuses the replicas of uploads from before its drain too.
    pub fn is_fenced(&self) -> bool {
        self.drain_goal() >= Some(DrainGoal::Fence)
    }

    /// Whether its drain can no longer be cancelled.
    pub fn is_past_return(&self) -> bool {
        self.drain_goal() >= Some(DrainGoal::Vacate)
    }

    /// Whether it was given up with all that lies there, and is not removed yet.
    pub fn is_abandoned(&self) -> bool {
        self.drain_goal() == Some(DrainGoal::Abandon)
    }
}

numbered! {
    /// Where a drain leads. Each goes further than the one before.
    pub enum DrainGoal {
        /// Its copies move elsewhere, and it stays attached.
        1 => Empty,
        /// Once it is empty it is swept and removed.
        2 => Remove,
        /// The same, and it takes no replica of any epoch, so that no write adds to what would be lost with it.
        3 => Fence,
        /// Its last sweep has found nothing: second sweeps are waived, keyring and identity deleted. Only of a backend
        /// that is to be removed. Cannot be taken back.
        4 => Vacate,
        /// What lies there is forgotten without a request to it, and it is removed. Cannot be taken back.
        /// Only of a fenced backend.
        5 => Abandon,
    }
}

record! {
    /// A drain in progress. The baseline for progress, which survives leader changes.
    #[derive(Copy)]
    pub struct Drain {
        /// Where it leads.
        1 => goal: DrainGoal,
        /// When it began.
        2 => began: MillisUtc,
        /// Replicas that lay there then.
        3 => replicas: u64,
        /// Their bytes as stored.
        4 => stored_bytes: u64,
    }
}

record! {
    /// The backend of a name.
    pub struct BackendNameRecord {
        /// Its id.
        1 => backend: BackendId,
    }
}

record! {
    /// What a backend holds. Derived from row transitions, never set.
    #[derive(Default)]
    pub struct BackendCounters {
        /// Replicas that are present or suspect.
        1 => replicas: u64,
        /// Their bytes as stored.
        2 => stored_bytes: u64,
        /// Rows in `garbage`.
        3 => garbage: u64,
        /// Bytes that these may occupy.
        4 => garbage_bytes: u64,
        /// Bytes of the originals that imports have found there.
        5 => original_bytes: u64,
    }
}

impl BackendCounters {
    /// The bytes that count against the backend's quota.
    pub fn used(&self) -> u64 {
        self.stored_bytes
            .saturating_add(self.garbage_bytes)
            .saturating_add(self.original_bytes)
    }
}
