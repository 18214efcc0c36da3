//! Backend capacity reserved for attempts that have not started.

use std::sync::Arc;

use raft_types::BackendId;

use super::epoch::EpochInUse;
use super::ticket::InFlight;

/// Bytes claimed in an epoch, which is not sealed meanwhile. Dropped, those that no attempt has taken are free again.
#[derive(Debug)]
pub(super) struct Claim {
    epoch: InFlight,
    backend: BackendId,
    bytes: u64,
    has_begun: bool,
}

impl Claim {
    pub(super) fn new(epoch: InFlight, backend: BackendId, bytes: u64) -> Self {
        Self {
            epoch,
            backend,
            bytes,
            has_begun: false,
        }
    }

    pub(super) fn epoch(&self) -> &Arc<EpochInUse> {
        self.epoch.epoch()
    }

    pub(super) fn backend(&self) -> BackendId {
        self.backend
    }

    /// How many bytes no attempt has taken.
    pub(super) fn left(&self) -> u64 {
        self.bytes
    }

    /// Leaves so many of them to the ticket of an attempt.
    pub(super) fn take(&mut self, stored: u64) {
        self.bytes -= stored;
        self.has_begun = true;
    }

    /// Whether an attempt has taken some, so that the epoch counts the backend as used.
    pub(super) fn has_begun(&self) -> bool {
        self.has_begun
    }

    /// Frees what is left.
    pub(super) fn release(&mut self) {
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
