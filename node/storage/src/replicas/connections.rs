//! The connections that encoding, decoding and small copies may hold on backends with `max_connections`.
//!
//! Encoding or decoding advances only while all of its requests are open. Tasks that each opened some of theirs would deadlock,
//! so a task reserves all of them first. Parallel ranges and the blobs of cut PUTs use the same
//! share, and never wait for it.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_types::{BackendId, BackendName};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError};

use super::Backends;

/// One read and one write.
const MIN_SHARE: usize = 2;

#[derive(Debug, Default)]
pub(super) struct ConnectionShares(Mutex<BTreeMap<BackendName, Share>>);

#[derive(Debug, Clone)]
struct Share {
    size: usize,
    free: Arc<Semaphore>,
}

impl Backends {
    /// Gives that work half of a backend's `max_connections`. The rest is left to clients and other jobs.
    pub fn share_connections(&self, name: &BackendName, max_connections: usize) {
        let size = (max_connections / 2).max(MIN_SHARE);
        let mut shares = self.connections.0.lock();
        if shares.get(name).is_none_or(|share| share.size != size) {
            let free = Arc::new(Semaphore::new(size));
            shares.insert(name.clone(), Share { size, free });
        }
    }

    /// Whether one task can reserve `count` connections.
    pub(crate) fn allows_connections(&self, backend: BackendId, count: usize) -> bool {
        self.connection_share(backend)
            .is_none_or(|share| count <= share.size)
    }

    /// Waits for one connection per item, up to the whole share. Acquires in the order of the ids, to avoid deadlock.
    pub(crate) async fn reserve_connections(&self, requests: Vec<BackendId>) -> Vec<OwnedSemaphorePermit> {
        let mut counts = BTreeMap::<BackendId, usize>::new();
        for backend in requests {
            *counts.entry(backend).or_default() += 1;
        }
        let mut permits = Vec::new();
        for (backend, count) in counts {
            if let Some(share) = self.connection_share(backend) {
                // The semaphore is never closed.
                let acquired = share.free.acquire_many_owned(count.min(share.size) as u32).await;
                permits.extend(acquired.ok());
            }
        }
        permits
    }

    /// Takes one connection of the share, unless it is used up or a task waits for it. `None` if the backend has no
    /// limit.
    pub(crate) fn try_reserve_connection(
        &self,
        backend: BackendId,
    ) -> Result<Option<OwnedSemaphorePermit>, TryAcquireError> {
        let share = self.connection_share(backend);
        share.map(|share| share.free.try_acquire_owned()).transpose()
    }

    /// Takes one connection of each backend without waiting, if that leaves `keep_free` of each share.
    pub(crate) fn try_reserve_connections(
        &self,
        backends: &[BackendId],
        keep_free: usize,
    ) -> Option<Vec<OwnedSemaphorePermit>> {
        let mut permits = Vec::new();
        for share in backends
            .iter()
            .filter_map(|backend| self.connection_share(*backend))
        {
            if share.free.available_permits() <= keep_free {
                return None;
            }
            permits.push(share.free.try_acquire_owned().ok()?);
        }
        Some(permits)
    }

    fn connection_share(&self, backend: BackendId) -> Option<Share> {
        let attached = self.get(backend)?;
        self.connections.0.lock().get(&**attached.backend.name()).cloned()
    }
}
