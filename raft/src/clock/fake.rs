//! A controllable clock for the tests of this crate and its users.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft_types::MillisUtc;

use super::{Clock, system_time};

thread_local! {
    static INSTALLED: RefCell<Option<Arc<FakeClock>>> = const { RefCell::new(None) };
}

/// A clock for tests: the system time, or a fixed time, plus an offset.
#[derive(Debug, Default)]
pub struct FakeClock {
    fixed: Mutex<Option<MillisUtc>>,
    offset: AtomicI64,
}

impl FakeClock {
    /// Makes [`SystemClock`](super::SystemClock) show this clock on the calling thread. Debug builds only.
    #[doc(hidden)]
    pub fn install(self: &Arc<Self>) {
        INSTALLED.set(Some(Arc::clone(self)));
    }

    pub(super) fn installed() -> Option<Arc<Self>> {
        if !cfg!(debug_assertions) {
            return None;
        }
        INSTALLED.try_with(|clock| clock.borrow().clone()).ok()?
    }

    /// Stops the clock at `time`.
    pub fn set(&self, time: MillisUtc) {
        *self.fixed.lock() = Some(time);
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

/// An installed clock, which every node of the test inherits.
pub(super) struct Shared(pub(super) Arc<FakeClock>);

impl Clock for Shared {
    fn now(&self) -> MillisUtc {
        self.0.now()
    }

    fn is_shared(&self) -> bool {
        true
    }
}
