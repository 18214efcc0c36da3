//! Slots beyond the regular concurrency of repair, and of [`ObjectSlots`], for small transfers to and from providers.
//!
//! A small copy spends its time in three round trips, so 200 copies a second at 200 ms need 120 in flight. A task
//! waits for a regular slot and an extra one at once, and takes the first. Extra slots may therefore be withheld
//! indefinitely without stalling repair. One is granted only while all of these hold:
//!
//! - The congestion [`Window`] of the transfer's providers is not full.
//! - Its memory is spare body memory, and all extra slots together hold at most [`MEMORY`].
//! - The body memory that the transfers will reserve by themselves is at most a quarter of the budget.
//! - Background work stays within half of each provider's `max_connections`.
//! - Beside clients, transfers start no faster than [`RATE_BESIDE_CLIENTS`] allows.

mod object_slots;
#[cfg(test)]
mod tests;
mod window;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use node_backend::{BodyMemory, Taken};
use node_planner::repair::Action;
use parking_lot::Mutex;
use raft_types::records::BlobRecord;
use raft_types::{BackendId, BackendName};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};
use tokio::time::{Instant, sleep_until};

pub use self::object_slots::ObjectSlots;
use self::window::Window;
use crate::objects::BodyBudget;
use crate::replicas::Backends;

/// The largest small replica. Longer ones are limited by bandwidth more than by round trips.
const LARGEST: u64 = 256 << 10;

/// Charged to each transfer in addition to its bytes, for its task and the buffers of its connection.
const OVERHEAD: u64 = 64 << 10;

/// The memory of all extra slots of a node.
const MEMORY: u64 = 16 << 20;

/// Charged bytes per second while clients are active, before `background.share` is applied. Pauses alone would not do:
/// with a nearby provider, the transfers that are not pausing would still take all of the leader's CPU.
const RATE_BESIDE_CLIENTS: f64 = MEMORY as f64;

/// How far ahead repair reserves starts at that rate.
const MAX_BACKLOG: Duration = Duration::from_secs(1);

/// The connections that the regular slots of `repair` and `replicate` may use.
const REGULAR_CONNECTIONS: usize = 10;

/// Tasks that have had an extra slot. Twice the slots, because a task still waits for its commands afterwards.
const TASKS: usize = 2 * (MEMORY / OVERHEAD) as usize;

/// A copy or verification that may use an extra slot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SmallTransfer {
    /// The providers that it reads or writes, sorted.
    pub(crate) providers: Vec<BackendId>,
    /// The backend or remote whose plain objects it reads or writes.
    pub(crate) store: Option<BackendName>,
    pub(crate) bytes: u64,
    /// The body memory that it reserves by itself once it runs.
    pub(crate) working_memory: u64,
}

impl SmallTransfer {
    /// `None` unless the action moves a small file, involves a provider, and is far from all budgets. The check of a
    /// budget reserves nothing, so many transfers at once could all pass it and then fail half done.
    pub(crate) fn of(backends: &Backends, action: &Action, record: &BlobRecord) -> Option<Self> {
        if !matches!(action, Action::Step(_)) {
            return None;
        }
        let mut requests = action.reads(record);
        requests.extend(action.writes(record));
        let bytes = requests.iter().map(|(_, bytes)| *bytes).max()?;
        if bytes > LARGEST {
            return None;
        }
        let involved = requests.into_iter().map(|(backend, _)| backend);
        let (mut providers, others): (Vec<_>, Vec<_>) =
            involved.partition(|backend| backends.allows_extra(*backend));
        providers.sort_unstable();
        providers.dedup();
        (!providers.is_empty() && backends.are_disks(others.into_iter())).then_some(Self {
            providers,
            store: None,
            bytes,
            working_memory: 0,
        })
    }

    fn memory(&self) -> u64 {
        self.bytes + OVERHEAD
    }
}

/// The extra slots that all of a node's jobs share.
#[derive(Debug)]
pub(crate) struct ExtraSlots {
    /// By providers and store, so that a failing provider does not slow the transfers between others.
    queues: Mutex<BTreeMap<QueueKey, Arc<Queue>>>,
    memory: BodyMemory,
    /// The sum of [`SmallTransfer::working_memory`].
    working_memory: BodyMemory,
    tasks: Arc<Semaphore>,
    /// When the next transfer may start beside clients.
    next_start: Mutex<Option<Instant>>,
    /// Notified when a slot is released or a window has changed.
    changed: Arc<Notify>,
}

type QueueKey = (Vec<BackendId>, Option<BackendName>);

#[derive(Debug, Default)]
struct Queue {
    /// Held by the first waiter. The others wait for this lock in FIFO order.
    head: tokio::sync::Mutex<()>,
    window: Mutex<Window>,
}

/// The right to run one small transfer.
#[derive(Debug)]
pub(crate) struct ExtraSlot {
    pub(crate) transfer: SmallTransfer,
    _memory: [Taken; 3],
    _connections: Vec<OwnedSemaphorePermit>,
    /// Dropped last, so that the waiters it wakes find the rest released.
    _in_flight: InFlight,
}

/// Counts one transfer in its window.
#[derive(Debug)]
struct InFlight {
    queue: Arc<Queue>,
    changed: Arc<Notify>,
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.queue.window.lock().in_flight -= 1;
        self.changed.notify_waiters();
    }
}

impl Default for ExtraSlots {
    fn default() -> Self {
        Self {
            queues: Mutex::default(),
            memory: BodyMemory::new(MEMORY),
            working_memory: BodyMemory::unbounded(),
            tasks: Arc::new(Semaphore::new(TASKS)),
            next_start: Mutex::default(),
            changed: Arc::default(),
        }
    }
}

impl ExtraSlots {
    /// Waits for a slot, possibly forever. Holds no memory or connection meanwhile, and is safe to cancel.
    pub(crate) async fn acquire(
        &self,
        transfer: &SmallTransfer,
        backends: &Backends,
        budget: &BodyBudget,
    ) -> ExtraSlot {
        self.acquire_within(MAX_BACKLOG, transfer, backends, budget).await
    }

    /// Like [`acquire`](Self::acquire), and reserves a start at most `backlog` ahead. A cancelled waiter leaves its
    /// start unused, which delays the waiters of all queues. With no backlog, that is at most one start.
    async fn acquire_within(
        &self,
        backlog: Duration,
        transfer: &SmallTransfer,
        backends: &Backends,
        budget: &BodyBudget,
    ) -> ExtraSlot {
        let queue = self.queue(transfer);
        let _head = queue.head.lock().await;
        if backends.pace().current_share() < 1.0 {
            self.wait_for_backlog(backlog).await;
        }
        if let Some(start) = self.reserve_start(transfer, backends.pace().current_share()) {
            sleep_until(start).await;
        }
        loop {
            // Subscribe first, so that no release is missed.
            let changed = self.changed.notified();
            if let Some(slot) = self.try_acquire(&queue, transfer, backends, budget) {
                return slot;
            }
            changed.await;
        }
    }

    /// Replaces the task slot of a task with an extra slot, so that its pool can start the next task.
    pub(crate) fn try_task_slot(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.tasks).try_acquire_owned().ok()
    }

    /// Records that the backends served a transfer, in a slot of either kind.
    pub(crate) fn record_success(&self, transfer: &SmallTransfer, took: Duration) {
        self.queue(transfer).window.lock().succeed(took, Instant::now());
        self.changed.notify_waiters();
    }

    /// Records that a backend failed or throttled a transfer, in a slot of either kind.
    pub(crate) fn record_failure(&self, transfer: &SmallTransfer) {
        self.queue(transfer).window.lock().fail(Instant::now());
    }

    /// How many extra slots the transfer's providers may have now.
    #[cfg(test)]
    pub(crate) fn window(&self, transfer: &SmallTransfer) -> usize {
        self.queue(transfer).window.lock().size(Instant::now())
    }

    fn queue(&self, transfer: &SmallTransfer) -> Arc<Queue> {
        let key = (transfer.providers.clone(), transfer.store.clone());
        Arc::clone(self.queues.lock().entry(key).or_default())
    }

    /// A waiter that takes a regular slot leaves its start unused. Fast regular slots would reserve hours ahead.
    async fn wait_for_backlog(&self, backlog: Duration) {
        let next = *self.next_start.lock();
        if let Some(next) = next.filter(|next| *next > Instant::now() + backlog) {
            sleep_until(next - backlog).await;
        }
    }

    /// When the transfer may start; `None` if it need not yield to clients.
    fn reserve_start(&self, transfer: &SmallTransfer, share: f64) -> Option<Instant> {
        if share >= 1.0 {
            return None;
        }
        let rate = RATE_BESIDE_CLIENTS * share.max(0.01);
        let now = Instant::now();
        let mut next = self.next_start.lock();
        let start = next.map_or(now, |next| next.max(now));
        *next = Some(start + Duration::from_secs_f64(transfer.memory() as f64 / rate));
        Some(start)
    }

    /// Only the head of the queue calls this, so no other transfer enters the window between the check and the count.
    fn try_acquire(
        &self,
        queue: &Arc<Queue>,
        transfer: &SmallTransfer,
        backends: &Backends,
        budget: &BodyBudget,
    ) -> Option<ExtraSlot> {
        if queue.window.lock().is_full(Instant::now()) {
            return None;
        }
        let working = self.working_memory.try_take(transfer.working_memory)?;
        if transfer.working_memory > 0 && self.working_memory.in_use() > budget.size() / 4 {
            return None;
        }
        let bytes = transfer.memory();
        let memory = [
            self.memory.try_take(bytes)?,
            budget.take_spare_for_job(bytes)?,
            working,
        ];
        let connections = backends.try_reserve_connections(&transfer.providers, REGULAR_CONNECTIONS)?;
        queue.window.lock().in_flight += 1;
        Some(ExtraSlot {
            transfer: transfer.clone(),
            _memory: memory,
            _connections: connections,
            _in_flight: InFlight {
                queue: Arc::clone(queue),
                changed: Arc::clone(&self.changed),
            },
        })
    }
}
