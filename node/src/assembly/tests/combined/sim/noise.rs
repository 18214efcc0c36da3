//! Seeded delays and errors of single messages and requests.
//!
//! A limit or rate of zero draws no number, so it leaves the schedule unchanged.

use std::cell::Cell;
use std::time::Duration;

use super::active;

/// The longest delays of healthy hardware, in milliseconds.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Latency {
    pub(crate) link: u64,
    pub(crate) disk: u64,
}

thread_local! {
    static LATENCY: Cell<Latency> = const { Cell::new(Latency { link: 0, disk: 0 }) };
}

pub(crate) fn set_latency(latency: Latency) {
    LATENCY.set(latency);
}

pub(crate) fn link_delay() -> Duration {
    jitter(LATENCY.get().link)
}

pub(super) fn disk_delay() -> Duration {
    jitter(LATENCY.get().disk)
}

pub(crate) fn jitter(max_millis: u64) -> Duration {
    if max_millis == 0 {
        return Duration::ZERO;
    }
    Duration::from_millis(active().rng.borrow_mut().u64(..=max_millis))
}

pub(crate) fn chance(percent: u8) -> bool {
    percent > 0 && active().rng.borrow_mut().u8(..100) < percent
}
