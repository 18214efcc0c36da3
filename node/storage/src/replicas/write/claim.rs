//! Backend capacity reserved for attempts that have not started.

use std::sync::Arc;

use raft_types::BackendId;

use super::epoch::EpochInUse;
use super::ticket::EpochGuard;

/// Bytes claimed from an epoch's reservation. The epoch is not fenced while the claim exists. Dropping the claim
/// releases the bytes that no attempt has taken.
#[derive(Debug)]
pub(crate) struct Claim {
    epoch: EpochGuard,
    backend: BackendId,
    bytes: u64,
    has_begun: bool,
}

impl Claim {
    pub(crate) fn new(epoch: EpochGuard, backend: BackendId, bytes: u64) -> Self {
        Self {
            epoch,
            backend,
            bytes,
            has_begun: false,
        }
    }

    pub(crate) fn epoch(&self) -> &Arc<EpochInUse> {
        self.epoch.epoch()
    }

    pub(crate) fn backend(&self) -> BackendId {
        self.backend
    }

    /// The bytes that no attempt has taken yet.
    pub(crate) fn left(&self) -> u64 {
        self.bytes
    }

    /// Transfers `stored` bytes to the ticket of an attempt.
    pub(crate) fn take(&mut self, stored: u64) {
        self.bytes -= stored;
        self.has_begun = true;
    }

    /// Whether an attempt has taken bytes, which means that the epoch has recorded the backend as used.
    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Releases the remaining bytes.
    pub(crate) fn release(&mut self) {
        let left = std::mem::take(&mut self.bytes);
        if left > 0 {
            self.epoch().unclaim(self.backend, left);
        }
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.release();
    }
}
