//! A controllable clock for tests.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft_types::MillisUtc;

use super::{Clock, system_time};

thread_local! {
    static INSTALLED: RefCell<Option<Installed>> = const { RefCell::new(None) };
}

/// A clock for tests: the system time, or a fixed time, plus an offset.
#[derive(Debug, Default)]
pub struct FakeClock {
    fixed: Mutex<Option<MillisUtc>>,
    offset: AtomicI64,
    /// The sum of all advances.
    skipped: Mutex<Duration>,
}

impl FakeClock {
    /// Makes [`SystemClock`](super::SystemClock) show this clock on the calling thread, as the date of a whole cluster.
    /// Signatures, certificates and durations keep the machine's time, which real clients use. Debug builds only.
    pub fn install(self: &Arc<Self>) {
        INSTALLED.set(Some(Installed::Shared(Arc::clone(self))));
    }

    /// Replaces all time on the calling thread, until the next installation: this is the wall clock, and the current
    /// tokio runtime has the monotonic clock. Debug builds only.
    pub fn install_for_node(self: &Arc<Self>) {
        INSTALLED.set(Some(Installed::Node(Arc::clone(self))));
    }

    /// Stops the clock at `time`.
    pub fn set(&self, time: MillisUtc) {
        *self.fixed.lock() = Some(time);
    }

    /// Stops the clock, and lets `time` pass on it and on [`aging`](super::aging). Every other change is a jump.
    pub fn advance(&self, time: Duration) {
        let mut fixed = self.fixed.lock();
        *fixed = Some(
            fixed
                .unwrap_or_else(system_time)
                .plus_millis(time.as_millis() as u64),
        );
        *self.skipped.lock() += time;
    }

    pub(super) fn skipped(&self) -> Duration {
        *self.skipped.lock()
    }

    /// Sets the offset in milliseconds.
    pub fn set_offset(&self, millis: i64) {
        self.offset.store(millis, Ordering::SeqCst);
    }

    /// Sets a positive offset.
    pub fn set_ahead(&self, by: Duration) {
        self.set_offset(by.as_millis() as i64);
    }

    /// Sets a negative offset.
    pub fn set_behind(&self, by: Duration) {
        self.set_offset(-(by.as_millis() as i64));
    }
}

impl Clock for FakeClock {
    fn now(&self) -> MillisUtc {
        let base = self.fixed.lock().unwrap_or_else(system_time);
        MillisUtc(base.0.saturating_add_signed(self.offset.load(Ordering::SeqCst)))
    }
}

/// A thread's replacement for the machine's clocks.
#[derive(Clone)]
pub(super) enum Installed {
    /// The date that every node of a test inherits.
    Shared(Arc<FakeClock>),
    /// The wall clock of one simulated node.
    Node(Arc<FakeClock>),
}

#[inline]
pub(super) fn installed() -> Option<Installed> {
    if !cfg!(debug_assertions) {
        return None;
    }
    INSTALLED.try_with(|clock| clock.borrow().clone()).ok()?
}

impl Clock for Installed {
    fn now(&self) -> MillisUtc {
        let (Self::Shared(clock) | Self::Node(clock)) = self;
        clock.now()
    }

    fn is_shared(&self) -> bool {
        matches!(self, Self::Shared(_))
    }
}
