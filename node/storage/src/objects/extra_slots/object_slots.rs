//! The concurrency limit for one page of objects: a few regular slots, and the node's extra slots for small objects.
//!
//! An object has one try in an extra slot. After a failure it waits for a regular one, so a store that throttles or is
//! down gets no more retries at once than it would without extra slots.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use raft_types::{BackendId, BackendName};
use tokio::sync::{RwLock, Semaphore, SemaphorePermit};
use tokio::time::Instant;

use super::window::MAX_SIZE;
use super::{ExtraSlot, LARGEST, SmallTransfer};
use crate::objects::{Gateway, plain_source_memory, source_memory};

/// Objects of any size in flight.
const REGULAR: usize = 8;

/// Faster work has needed no request, and shows nothing about the link.
const SHORTEST_REQUEST: Duration = Duration::from_millis(1);

/// Assumed for the memory of a write, which is placed later.
const REPLICAS: usize = 3;

/// Limits how many objects of a page are copied or compared at once.
#[derive(Debug)]
pub struct ObjectSlots {
    gateway: Gateway,
    regular: Semaphore,
    /// Read-locked by each [`run`](Self::run) in an extra slot.
    extra_work: RwLock<()>,
    has_used_extra: AtomicBool,
    /// Whether work has failed transiently since an extra slot was used.
    has_failed: AtomicBool,
    store: Option<BackendName>,
    /// The replicas of an object may be on any backend, so it counts against all of them.
    providers: Vec<BackendId>,
    disks: Vec<BackendId>,
}

/// The right to work on one object.
#[derive(Debug)]
pub(crate) struct Slot<'a> {
    _regular: Option<SemaphorePermit<'a>>,
    extra: Option<ExtraSlot>,
}

impl Slot<'_> {
    pub(crate) fn is_extra(&self) -> bool {
        self.extra.is_some()
    }
}

impl ObjectSlots {
    /// How many objects must be polled at once to fill all slots.
    pub const PENDING: usize = REGULAR + MAX_SIZE;

    /// `store` is the other side of a transfer; `None` for copies between buckets.
    pub fn new(gateway: &Gateway, store: Option<&BackendName>) -> Self {
        let backends = &gateway.parts.backends;
        let mut providers = Vec::new();
        let mut disks = Vec::new();
        for attached in backends.all() {
            if backends.is_provider(&attached) {
                providers.push(attached.id);
            } else {
                disks.push(attached.id);
            }
        }
        providers.sort_unstable();
        Self {
            gateway: gateway.clone(),
            regular: Semaphore::new(REGULAR),
            extra_work: RwLock::new(()),
            has_used_extra: AtomicBool::new(false),
            has_failed: AtomicBool::new(false),
            store: store.cloned(),
            providers,
            disks,
        }
    }

    /// Runs `work` in a slot. It moves `size` bytes; `None` rules out an extra slot. `is_transient` selects the errors
    /// that may be due to congestion. The argument of `work` is whether it may retry by itself.
    ///
    /// Extra slots can cause throttling that also fails the work in a regular one. So the first such error ends their
    /// use for this page, and failed work runs again once they are empty. It then fares as it would without them.
    pub async fn run<T, E, F>(
        &self,
        size: Option<u64>,
        is_transient: fn(&E) -> bool,
        work: impl Fn(bool) -> F,
    ) -> Result<T, E>
    where
        F: Future<Output = Result<T, E>>,
    {
        let slot = self.acquire(size).await;
        let mut extra_work = None;
        if slot.is_extra() {
            self.has_used_extra.store(true, Relaxed);
            extra_work = Some(self.extra_work.read().await);
        }
        if !(slot.is_extra() && self.has_failed.load(Relaxed)) {
            let first_try = Box::pin(work(!slot.is_extra()));
            let result = self.observe(size, is_transient, first_try).await;
            if !(result.as_ref().is_err_and(is_transient) && self.has_used_extra.load(Relaxed)) {
                return result;
            }
            self.has_failed.store(true, Relaxed);
        }
        drop(extra_work);
        drop(slot);

        // Wait for the work in extra slots. No more starts, because it checks `has_failed` under the read lock.
        drop(self.extra_work.write().await);
        let _slot = self.acquire(None).await;
        self.observe(size, is_transient, Box::pin(work(true))).await
    }

    /// Takes a regular slot or, for a small object, an extra one if that is free first.
    pub(crate) async fn acquire(&self, size: Option<u64>) -> Slot<'_> {
        let extra = async {
            let Some(transfer) = self.small_transfer(size).filter(|_| self.allows_extra()) else {
                return std::future::pending().await;
            };
            let parts = &self.gateway.parts;
            let slots = &self.gateway.extra_slots;
            // No backlog, so that fast regular slots do not hold up repair.
            slots
                .acquire_within(Duration::ZERO, &transfer, &parts.backends, &parts.budget)
                .await
        };
        tokio::select! {
            biased;
            // The semaphore is never closed.
            permit = self.regular.acquire() => Slot { _regular: permit.ok(), extra: None },
            slot = extra => Slot { _regular: None, extra: Some(slot) },
        }
    }

    /// Awaits one try, in a slot of either kind, and adapts the congestion window to its outcome.
    pub(crate) async fn observe<T, E>(
        &self,
        size: Option<u64>,
        is_transient: fn(&E) -> bool,
        work: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
        let began = Instant::now();
        let result = work.await;
        let took = began.elapsed();
        if result.as_ref().is_err_and(is_transient) {
            self.record_failure();
        } else if result.is_ok()
            && took >= SHORTEST_REQUEST
            && let Some(transfer) = self.small_transfer(size)
        {
            self.gateway.extra_slots.record_success(&transfer, took);
        }
        result
    }

    /// Halves the congestion window.
    pub(crate) fn record_failure(&self) {
        self.gateway.extra_slots.record_failure(&self.transfer(0));
    }

    /// As for repair, all budgets must be far from spent.
    fn allows_extra(&self) -> bool {
        let backends = &self.gateway.parts.backends;
        backends.has_extra_requests()
            && self.providers.iter().all(|id| backends.allows_extra(*id))
            && backends.are_disks(self.disks.iter().copied())
    }

    fn small_transfer(&self, size: Option<u64>) -> Option<SmallTransfer> {
        size.filter(|size| *size <= LARGEST)
            .map(|size| self.transfer(size))
    }

    fn transfer(&self, bytes: u64) -> SmallTransfer {
        let read = if self.store.is_some() {
            plain_source_memory(bytes)
        } else {
            source_memory(bytes)
        };
        SmallTransfer {
            providers: self.providers.clone(),
            store: self.store.clone(),
            bytes,
            working_memory: read + self.gateway.parts.writer.memory_for(bytes, REPLICAS),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use futures_util::future::join_all;

    use super::*;
    use crate::testing::World;

    #[tokio::test]
    async fn throttling_that_extra_slots_cause_fails_no_object() {
        let world = World::new().await;
        let store = BackendName::new("remote").unwrap();
        let slots = ObjectSlots::new(&world.gateway, Some(&store));
        let in_flight = Cell::new(0);
        let refused = Cell::new(0);
        let request = async || {
            in_flight.set(in_flight.get() + 1);
            tokio::time::sleep(Duration::from_millis(10)).await;
            let is_throttled = in_flight.replace(in_flight.get() - 1) > REGULAR;
            refused.set(refused.get() + u32::from(is_throttled));
            if is_throttled { Err(()) } else { Ok(()) }
        };
        let results = join_all((0..200).map(|_| slots.run(Some(100), |()| true, |_| request()))).await;
        assert!(refused.get() > 0, "no extra slot was used");
        assert_eq!(results.iter().filter(|result| result.is_err()).count(), 0);
        world.shutdown().await;
    }
}
