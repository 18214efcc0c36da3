//! A bounded wait for one user's share of the body memory.

use std::sync::Arc;
use std::time::Duration;

use node_backend::{BodyMemory, Taken};
use parking_lot::Mutex;
use raft_trace::timings::{Cause, wait_for};
use tokio::time::{Instant, timeout};

#[derive(Debug, Clone)]
pub(crate) struct MemoryShare {
    pub(crate) memory: BodyMemory,
    /// Shared by all users, for `status`.
    pub(crate) last_refusal: Arc<Mutex<Option<Instant>>>,
    pub(crate) wait: Duration,
}

impl MemoryShare {
    /// `None` if the bytes do not become free in time.
    pub(crate) async fn take(&self, bytes: u64) -> Option<Taken> {
        if let Some(taken) = self.memory.try_take(bytes) {
            return Some(taken);
        }
        let _timer = wait_for(Cause::Memory);
        let taken = timeout(self.wait, self.memory.take(bytes)).await.ok();
        if taken.is_none() {
            *self.last_refusal.lock() = Some(Instant::now());
            tracing::debug!(bytes, "request rejected: the body memory budget is exhausted");
        }
        taken
    }
}
