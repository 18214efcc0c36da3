//! Applies a backend's `max_object_size`.

use node_crypto::footer::MAX_FOOTER_LEN;
use node_crypto::frame::{ChunkSize, Layout};
use raft_types::BackendId;
use raft_types::limits::BLOB_SIZE;

use crate::replicas::attached::Backends;

impl Backends {
    /// Whether a backend's `max_object_size` allows a replica, shard or backup file of `stored` bytes.
    pub fn accepts_size(&self, id: BackendId, stored: u64) -> bool {
        let policy = self.policy();
        if policy.size_limits.is_empty() {
            return true;
        }
        let limit = self
            .get(id)
            .and_then(|attached| policy.size_limits.get(&**attached.backend.name()).copied());
        limit.is_none_or(|limit| stored <= limit)
    }
}

/// An upper bound on the stored size of each blob of a body. A write is routed before its footer is known.
pub(super) fn largest_replica(body_bytes: u64) -> u64 {
    let layout = Layout::new(ChunkSize::MIN, body_bytes.min(BLOB_SIZE));
    layout.map_or(u64::MAX, |layout| layout.stored_len(MAX_FOOTER_LEN))
}
