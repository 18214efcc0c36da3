//! A controllable clock for the tests of this crate and its users.

use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft_types::MillisUtc;

use super::{Clock, SystemClock};

/// A clock for tests: the system time, or a fixed time, plus an offset.
#[derive(Debug, Default)]
pub struct FakeClock {
    fixed: Mutex<Option<MillisUtc>>,
    offset: AtomicI64,
}

impl FakeClock {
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
        let base = self.fixed.lock().unwrap_or_else(|| SystemClock.now());
        MillisUtc(base.0.saturating_add_signed(self.offset.load(Ordering::SeqCst)))
    }
}
