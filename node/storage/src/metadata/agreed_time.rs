//! The type that keeps a single node's clock and cluster time out of decisions to end a protection.

use raft_types::MillisUtc;

use super::ExpiryTime;

/// A time that agreed time has reached. It caps the lock clock, and ends history that is turned off.
#[derive(Clone, Copy, Debug)]
pub struct AgreedTime(pub(super) MillisUtc);

impl AgreedTime {
    /// The plain time, to compare with stored ones.
    pub fn timestamp(self) -> MillisUtc {
        self.0
    }
}

/// A reading of the expiry clock is capped at agreed time. The reverse conversion would end data early.
impl From<ExpiryTime> for AgreedTime {
    fn from(time: ExpiryTime) -> Self {
        Self(time.timestamp())
    }
}
