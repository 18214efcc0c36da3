//! Memory for a write that has reserved only the floor for disks, and then fails over to a provider.

use std::collections::BTreeMap;

use node_backend::Taken;
use parking_lot::Mutex;
use raft_types::BackendId;

use crate::replicas::memory_share::MemoryShare;

#[derive(Debug)]
pub(crate) struct FailoverMemory {
    share: MemoryShare,
    bytes_per_put: u64,
    /// Retries and later blobs of the body reuse a provider's grant.
    grants: Mutex<BTreeMap<BackendId, Taken>>,
}

impl FailoverMemory {
    pub(crate) fn new(share: MemoryShare, bytes_per_put: u64) -> Self {
        Self {
            share,
            bytes_per_put,
            grants: Mutex::default(),
        }
    }

    /// Returns whether the buffers of a put to `provider` are reserved. The wait is bounded, so writes that hold their
    /// floors cannot deadlock.
    pub(crate) async fn reserve(&self, provider: BackendId) -> bool {
        if self.grants.lock().contains_key(&provider) {
            return true;
        }
        let Some(taken) = self.share.take(self.bytes_per_put).await else {
            return false;
        };
        self.grants.lock().insert(provider, taken);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::time::Duration;

    use node_backend::BodyMemory;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn each_provider_is_reserved_once_or_refused() {
        let share = MemoryShare {
            memory: BodyMemory::new(10),
            last_refusal: Arc::default(),
            wait: Duration::from_secs(5),
        };
        let memory = FailoverMemory::new(share, 6);
        assert!(memory.reserve(BackendId(1)).await);
        assert!(!memory.reserve(BackendId(2)).await);
        assert!(memory.reserve(BackendId(1)).await);
    }
}
