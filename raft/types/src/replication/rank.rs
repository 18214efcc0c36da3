//! The order of a key's versions and delete markers, on which both sites agree.

use crate::commands::replication::Replica;
use crate::keys::replication::{Origin, TrackedRecord};

/// The greater rank is the newer entry. Ranks follow origins, except that a lifecycle marker comes directly after the
/// version that it expired.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Rank {
    write: Origin,
    origin: Origin,
}

impl Rank {
    /// `expired` can only lower a rank, so a write that follows `origin` outranks it whatever a peer has sent.
    #[must_use]
    pub fn new(origin: Origin, expired: Option<Origin>) -> Self {
        let write = expired.unwrap_or(origin).min(origin);
        Self { write, origin }
    }

    /// The origin of the client's write: the entry itself, or the version that it expired.
    #[must_use]
    pub fn write(self) -> Origin {
        self.write
    }
}

impl TrackedRecord {
    /// Its place among the entries of its key.
    #[must_use]
    pub fn rank(&self) -> Rank {
        Rank::new(self.origin, self.expired)
    }
}

impl Replica {
    /// Its place among the entries of its key.
    #[must_use]
    pub fn rank(&self) -> Rank {
        Rank::new(self.origin, self.expired)
    }
}
