//! The clock that timestamps log entries.
//!
//! The state machine has no clock. Each entry carries the time at which the leader appended it, and apply uses the
//! maximum seen so far. One skewed leader clock could therefore move cluster time into the future. So entries carry
//! agreed time, which a node derives from its own clock and those of its peers and backends.

mod comparison;

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_time::Clock;
use raft_types::MillisUtc;

pub(crate) use comparison::{Agreement, PeerClocks};
pub(crate) use raft_time::inherited;

/// How far a clock may be off the others before it is not trusted, and how far it may jump against
/// the monotonic clock before that is reported.
pub const TOLERANCE: Duration = Duration::from_secs(2);

/// What a comparison of clocks says about this node's.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockVerdict {
    /// The node has just started and has not asked every peer yet.
    NotYet,
    /// Fewer than three clocks to compare, so none can be outvoted.
    TooFew,
    /// Within [`TOLERANCE`] of the median.
    Agrees,
    /// Off the median: the node uses the majority's time.
    Off,
    /// No majority of clocks agrees.
    NoMajority,
}

impl ClockVerdict {
    /// Whether this node's clock is near the median, or there are too few clocks to tell.
    #[must_use]
    pub(crate) fn is_trusted(self) -> bool {
        matches!(self, Self::TooFew | Self::Agrees)
    }
}

/// A clock and what it is compared with.
#[derive(Clone)]
pub(crate) struct ComparedClock {
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) others: Arc<PeerClocks>,
}

impl ComparedClock {
    /// What is to be said of the clock now.
    pub(crate) fn verdict(&self) -> ClockVerdict {
        self.others.judge(self.clock.now(), raft_time::monotonic())
    }

    pub(crate) fn agreement(&self) -> Agreement {
        self.others.agree(self.clock.now(), raft_time::monotonic())
    }
}

/// Stamps the entries that this node appends.
pub(crate) struct Stamper {
    clock: ComparedClock,
    /// What the clock said at a moment of the monotonic clock.
    seen: Mutex<Option<(MillisUtc, Instant)>>,
}

impl Stamper {
    pub(crate) fn new(clock: ComparedClock) -> Self {
        Self {
            clock,
            seen: Mutex::default(),
        }
    }

    /// The time for an entry. It may be before the last one, or cluster time could not return from the future.
    pub(crate) fn stamp(&self) -> MillisUtc {
        let own = self.clock.clock.now();
        let at = raft_time::monotonic();
        self.watch_for_jumps(own, at);
        self.clock.others.agree(own, at).time
    }

    fn watch_for_jumps(&self, now: MillisUtc, monotonic: Instant) {
        let last = self.seen.lock().replace((now, monotonic));
        if let Some((seen, at)) = last {
            let expected = i128::from(seen.0) + to_millis(monotonic.saturating_duration_since(at));
            let jump = i128::from(now.0) - expected;
            if jump.unsigned_abs() > TOLERANCE.as_millis() {
                tracing::warn!(milliseconds = %jump, "local clock jumped");
            }
        }
    }
}

fn to_millis(duration: Duration) -> i128 {
    i128::try_from(duration.as_millis()).unwrap_or(i128::MAX)
}

#[cfg(test)]
mod tests {
    use raft_time::FakeClock;

    use super::*;

    #[test]
    fn stamps_follow_a_corrected_clock_back() {
        let clock = Arc::new(FakeClock::default());
        let stamper = Stamper::new(ComparedClock {
            clock: clock.clone(),
            others: Arc::new(PeerClocks::without_peers()),
        });
        for now in [1000, 63_000_000_000, 2000].map(MillisUtc) {
            clock.set(now);
            assert_eq!(stamper.stamp(), now);
        }
    }
}
