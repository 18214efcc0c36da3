//! What a request waits for, and for how long. Unless an operator watches, nothing here allocates or reads a clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::task::futures::TaskLocalFuture;
use tokio::time::Instant;

tokio::task_local! {
    static CURRENT: Timings;
}

/// What a request can wait for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// A command or a read barrier.
    Raft,
    /// The memory budget.
    Memory,
    /// The client, which sends or receives a body.
    Client,
    /// A request to the backend of this name.
    Backend(String),
    /// This node's queue for a backend.
    Queue(String),
    /// A request slot.
    Admission,
    /// A backend with free capacity for the write.
    Space,
    /// A bucket key.
    Keys,
    /// A query of the local metadata.
    Metadata,
    /// The union of all waits.
    Any,
}

/// A request's totals for one cause.
#[derive(Clone, Debug, Default)]
pub struct Spent {
    /// Overlapping waits count once.
    pub time: Duration,
    /// The number of calls.
    pub calls: u64,
    /// The number of failed calls.
    pub errors: u64,
    /// The bytes that the calls transferred.
    pub bytes: u64,
    /// Timers that are running now.
    running: u32,
    updated: Option<Instant>,
}

impl Spent {
    fn advance(&mut self) {
        let now = Instant::now();
        if let Some(updated) = self.updated.replace(now).filter(|_| self.running > 0) {
            self.time += now - updated;
        }
    }
}

type Ledger = Arc<Mutex<BTreeMap<Cause, Spent>>>;

/// The waits of one request. The default records nothing.
#[derive(Clone, Debug, Default)]
pub struct Timings(Option<Ledger>);

impl Timings {
    /// Timings that record waits, unlike the default.
    pub fn recording() -> Self {
        Self(Some(Arc::default()))
    }

    /// Those of the request that this task works for.
    pub fn current() -> Self {
        CURRENT.try_with(Self::clone).unwrap_or_default()
    }

    /// Makes these the current timings while `work` is polled.
    pub fn scope<F: Future>(self, work: F) -> TaskLocalFuture<Self, F> {
        CURRENT.scope(self, work)
    }

    /// Makes these the current timings while `step` runs.
    pub fn sync_scope<T>(self, step: impl FnOnce() -> T) -> T {
        CURRENT.sync_scope(self, step)
    }

    /// Counts a call, and returns its stopped timer.
    pub fn timer(self, cause: impl FnOnce() -> Cause) -> Timer {
        let call = self.0.map(|ledger| Call {
            ledger,
            cause: cause(),
            is_running: AtomicBool::new(false),
        });
        let timer = Timer(call.map(Arc::new));
        timer.count(|spent| spent.calls += 1);
        timer
    }

    /// Adds a wait that ended before the recording began.
    pub fn add(&self, cause: Cause, time: Duration) {
        let Some(ledger) = self.0.as_ref().filter(|_| !time.is_zero()) else {
            return;
        };
        let mut ledger = ledger.lock();
        for cause in [cause, Cause::Any] {
            let spent = ledger.entry(cause).or_default();
            spent.calls += 1;
            spent.time += time;
        }
    }

    /// The totals so far, including unfinished waits.
    pub fn totals(&self) -> BTreeMap<Cause, Spent> {
        let totals = self.0.as_ref().map(|ledger| ledger.lock().clone());
        let mut totals = totals.unwrap_or_default();
        totals.values_mut().for_each(Spent::advance);
        totals
    }
}

/// Starts a timer for the current request.
#[must_use]
pub fn wait_for(cause: Cause) -> Timer {
    let timer = Timings::current().timer(|| cause);
    timer.set_running(true);
    timer
}

/// Times one call. It stops when its last clone is dropped.
#[derive(Clone, Debug, Default)]
pub struct Timer(Option<Arc<Call>>);

impl Timer {
    /// Whether the request's timings are recorded.
    pub fn is_recording(&self) -> bool {
        self.0.is_some()
    }

    /// Resumes or pauses the timer.
    pub fn set_running(&self, is_running: bool) {
        if let Some(call) = &self.0 {
            call.set_running(is_running);
        }
    }

    /// Updates the totals of the timer's cause, if they are recorded.
    pub fn count(&self, add: impl FnOnce(&mut Spent)) {
        if let Some(call) = &self.0 {
            add(call.ledger.lock().entry(call.cause.clone()).or_default());
        }
    }
}

#[derive(Debug)]
struct Call {
    ledger: Ledger,
    cause: Cause,
    is_running: AtomicBool,
}

impl Call {
    fn set_running(&self, is_running: bool) {
        let mut ledger = self.ledger.lock();
        let was_running = self.is_running.swap(is_running, Ordering::Relaxed);
        ledger.entry(Cause::Any).or_default();
        for cause in [&self.cause, &Cause::Any] {
            if let Some(spent) = ledger.get_mut(cause) {
                spent.advance();
                spent.running -= u32::from(was_running);
                spent.running += u32::from(is_running);
            }
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.set_running(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn overlaps_count_once_and_pauses_not_at_all() {
        let second = Duration::from_secs(1);
        assert!(!wait_for(Cause::Raft).is_recording());
        let timings = Timings::recording();
        let [one, other] = timings
            .clone()
            .sync_scope(|| [Cause::Raft, Cause::Raft].map(wait_for));
        tokio::time::advance(second).await;
        drop(one);
        other.set_running(false);
        tokio::time::advance(second).await;
        other.set_running(true);
        tokio::time::advance(second).await;
        let spent = &timings.totals()[&Cause::Raft];
        assert_eq!((spent.time, spent.calls, spent.running), (2 * second, 2, 1));
    }
}
