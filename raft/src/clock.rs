//! The clock that timestamps log entries.
//!
//! The state machine has no clock. Each entry carries the time at which the leader appended it, and apply uses the
//! maximum seen so far. One skewed leader clock could therefore move cluster time into the future permanently. So
//! before a node timestamps an entry, its clock is compared with those of its peers and backends; see
//! [`ClockVerdict`].

mod comparison;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_types::MillisUtc;

pub(crate) use comparison::PeerClocks;
pub(crate) use raft_time::inherited;
pub use raft_time::{Clock, FakeClock, SystemClock};

/// How far a clock may be off the others before it is not trusted, and how far it may jump against
/// the monotonic clock before that is reported.
pub const TOLERANCE: Duration = Duration::from_secs(2);

/// What a comparison of clocks says about this node's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockVerdict {
    /// The node has just started and has not asked every peer yet: it does not stamp.
    NotYet,
    /// Fewer than three clocks to compare: it stamps, and only warns.
    TooFew,
    /// Within [`TOLERANCE`] of the median: it stamps.
    Agrees,
    /// Off the median: it does not stamp. The node should hand leadership over.
    Off,
    /// No majority of clocks agrees: it does not stamp.
    NoMajority,
}

impl ClockVerdict {
    /// Whether time may be told by this node's clock: entries stamped, deletions found due.
    #[must_use]
    pub fn is_trusted(self) -> bool {
        matches!(self, Self::TooFew | Self::Agrees)
    }
}

/// Compares this node's clock with others.
pub(crate) trait ClockComparison: Send + Sync + 'static {
    /// What is to be said of this node's clock, which shows `own`. Called for every entry, so it must not
    /// wait.
    fn verdict(&self, own: MillisUtc) -> ClockVerdict;
}

/// A clock and what it is compared with.
#[derive(Clone)]
pub(crate) struct ComparedClock {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) others: Arc<dyn ClockComparison>,
}

impl ComparedClock {
    /// What is to be said of the clock now.
    pub(crate) fn verdict(&self) -> ClockVerdict {
        self.others.verdict(self.clock.now())
    }
}

/// Stamps the entries that this node appends.
pub(crate) struct Stamper {
    clock: ComparedClock,
    last: Mutex<Last>,
}

struct Last {
    stamped: MillisUtc,
    /// What the clock said at a moment of the monotonic clock.
    seen: Option<(MillisUtc, Instant)>,
}

impl Stamper {
    pub(crate) fn new(clock: ComparedClock) -> Self {
        let last = Mutex::new(Last {
            stamped: MillisUtc(0),
            seen: None,
        });
        Self { clock, last }
    }

    /// The time for an entry: never before an earlier one of this process, and the same as before
    /// while the clock is not trusted.
    pub(crate) fn stamp(&self) -> MillisUtc {
        let mut last = self.last.lock();
        let now = self.clock.clock.now();
        last.watch_for_jumps(now, raft_time::monotonic());
        if self.clock.others.verdict(now).is_trusted() {
            last.stamped = last.stamped.max(now);
        }
        last.stamped
    }
}

impl Last {
    fn watch_for_jumps(&mut self, now: MillisUtc, monotonic: Instant) {
        if let Some((seen, at)) = self.seen {
            let expected = i128::from(seen.0) + to_millis(monotonic.saturating_duration_since(at));
            let jump = i128::from(now.0) - expected;
            if jump.unsigned_abs() > TOLERANCE.as_millis() {
                tracing::warn!(milliseconds = %jump, "local clock jumped");
            }
        }
        self.seen = Some((now, monotonic));
    }
}

fn to_millis(duration: Duration) -> i128 {
    i128::try_from(duration.as_millis()).unwrap_or(i128::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    impl ClockComparison for Mutex<ClockVerdict> {
        fn verdict(&self, _: MillisUtc) -> ClockVerdict {
            *self.lock()
        }
    }

    /// A function that returns the stamp of one stamper for a given time and verdict.
    fn stamper() -> impl Fn(u64, ClockVerdict) -> u64 {
        let clock = Arc::new(FakeClock::default());
        let others = Arc::new(Mutex::new(ClockVerdict::NotYet));
        let stamper = Stamper::new(ComparedClock {
            clock: clock.clone(),
            others: others.clone(),
        });
        move |now, verdict| {
            clock.set(MillisUtc(now));
            *others.lock() = verdict;
            stamper.stamp().0
        }
    }

    #[test]
    fn stamps_never_go_backwards() {
        let stamp = stamper();
        let stamps = [1000, 1500, 200, 1500, 1501].map(|now| stamp(now, ClockVerdict::TooFew));
        assert_eq!(stamps, [1000, 1500, 1500, 1500, 1501]);
    }

    #[test]
    fn a_clock_that_is_not_trusted_repeats_the_last_stamp() {
        let stamp = stamper();
        assert_eq!(stamp(1000, ClockVerdict::Agrees), 1000);
        for verdict in [ClockVerdict::NotYet, ClockVerdict::Off, ClockVerdict::NoMajority] {
            assert_eq!(stamp(63_000_000_000, verdict), 1000);
        }
        assert_eq!(stamp(2000, ClockVerdict::Agrees), 2000);
    }

    #[test]
    fn with_too_few_clocks_to_compare_the_own_one_counts() {
        assert_eq!(stamper()(5000, ClockVerdict::TooFew), 5000);
    }
}
