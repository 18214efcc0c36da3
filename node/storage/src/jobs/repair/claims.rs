//! Tracks the blobs under repair, so that no replica is created twice.

use std::collections::BTreeSet;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_types::BlobId;

/// The blobs that have a visit on this node. Clones are the same set.
#[derive(Debug, Clone, Default)]
pub(crate) struct BlobClaims(Arc<Mutex<BTreeSet<BlobId>>>);

/// Keeps other visits off a blob until it is dropped.
#[derive(Debug)]
pub(super) struct Claim {
    claims: BlobClaims,
    blob: BlobId,
}

impl BlobClaims {
    /// `None` where the blob is claimed already.
    pub(super) fn claim(&self, blob: BlobId) -> Option<Claim> {
        let is_new = self.0.lock().insert(blob);
        is_new.then(|| Claim {
            claims: self.clone(),
            blob,
        })
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.claims.0.lock().remove(&self.blob);
    }
}
