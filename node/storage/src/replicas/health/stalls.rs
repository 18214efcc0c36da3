//! Gets to which a provider does not respond. The read fails over, and the provider is doubted (ADR 31).
//!
//! A stall does not count for the circuit breaker, because a provider that is merely slow is not down. The get keeps
//! running, and counts there if it times out.

use std::pin::pin;
use std::time::Duration;

use node_backend::limit::{QueueFlag, response_time};
use node_backend::request_clock::RequestClock;
use node_backend::{Download, Reply};
use raft_types::BackendId;
use tokio::time::{Instant, sleep, timeout};

use super::slowness::CHECK_INTERVAL;
use crate::replicas::attached::{AttachedBackend, Backends};

const WAIT_NOTED_EVERY: Duration = Duration::from_secs(1);

impl AttachedBackend {
    /// Awaits a get of this backend, and records its response time. A stall is recorded while it lasts.
    pub(crate) async fn timed_get(
        &self,
        get: Reply<'_, Download>,
        clock: &RequestClock,
    ) -> node_backend::Result<Download> {
        let sent_at = Instant::now();
        let patience = self.provider.lock().stall_after();
        let queued = QueueFlag::default();
        let mut response = pin!(queued.scope(clock.scope(response_time(get))));
        let (download, time) = loop {
            // A wait for one of `max_connections` is not the provider's fault.
            let left = patience.saturating_sub(queued.time_outside(sent_at));
            if left.is_zero() {
                self.provider.lock().read_stalled(sent_at);
                break self.await_stalled(sent_at, &mut response).await;
            }
            if let Ok(timed) = timeout(left, &mut response).await {
                break timed;
            }
        };
        let download = download?;
        self.time_read(time, clock);
        Ok(download)
    }

    async fn await_stalled<F: Future + Unpin>(&self, sent_at: Instant, mut response: F) -> F::Output {
        loop {
            self.provider.lock().read_waits(sent_at);
            if let Ok(timed) = timeout(WAIT_NOTED_EVERY, &mut response).await {
                return timed;
            }
        }
    }
}

impl Backends {
    /// Whether the backend is a provider at which this node's gets keep waiting.
    pub fn hangs(&self, id: BackendId) -> bool {
        self.get(id)
            .is_some_and(|attached| self.is_provider(&attached) && attached.provider.lock().hangs())
    }

    /// Completes when the get that `clock` times at a provider has stalled. Disks are compared with each other instead.
    ///
    /// A get that is still in this node's queue has stalled only if another one has.
    pub(crate) async fn until_stalled(&self, attached: &AttachedBackend, clock: &RequestClock) {
        let patience = attached.provider.lock().stall_after();
        clock.until_older_than(patience).await;
        if !self.is_provider(attached) {
            std::future::pending::<()>().await;
        }
        while !attached.provider.lock().may_hang() {
            sleep(CHECK_INTERVAL).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;

    use node_backend::fault::{Fault, Faulty, Script, When};
    use node_backend::limit::{Limit, LimitOptions};
    use node_backend::memory::MemoryBackend;
    use node_backend::{Backend, BackendKey, GetOptions, KeyPrefix, Operation};

    use super::*;
    use crate::testing::World;

    #[tokio::test]
    async fn the_wait_for_a_connection_is_no_stall() {
        let world = World::new().await;
        let attached = world.attached.get(world.backends[0].id).unwrap();
        let script = Script::seeded(0);
        script.on(Operation::Get, When::Always, Fault::Stall);
        let memory = MemoryBackend::new("limited".parse().unwrap());
        let options = LimitOptions {
            concurrent: NonZeroUsize::MIN,
            waiting: 1,
        };
        let backend = Limit::new(Faulty::new(memory, script), options);
        let key = BackendKey::identity(&KeyPrefix::root()).unwrap();
        let mut first = backend.get(&key, GetOptions::default());
        assert!(futures_util::poll!(&mut first).is_pending());

        tokio::time::pause();
        let clock = RequestClock::start();
        let mut second = pin!(attached.timed_get(backend.get(&key, GetOptions::default()), &clock));
        assert!(timeout(Duration::from_secs(3), &mut second).await.is_err());
        assert!(!attached.provider.lock().may_hang());
        drop(first);
        assert!(timeout(Duration::from_secs(3), &mut second).await.is_err());
        assert!(attached.provider.lock().may_hang());
        tokio::time::resume();
        world.shutdown().await;
    }
}
