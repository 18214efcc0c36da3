//! Detects jumps of a wall clock. A suspend looks like one, because it stops the monotonic clock.

use std::time::{Duration, Instant};

use raft_types::MillisUtc;

/// The last time that the clock showed, and when.
#[derive(Debug, Default)]
pub(crate) struct JumpDetector(Option<(MillisUtc, Instant)>);

impl JumpDetector {
    /// Returns how far the clock has jumped, in either direction, since the last call.
    pub(crate) fn observe(&mut self, shown: MillisUtc, now: Instant) -> Duration {
        let Some((last, at)) = self.0.replace((shown, now)) else {
            return Duration::ZERO;
        };
        let expected = Duration::from_millis(last.0) + now.saturating_duration_since(at);
        expected.abs_diff(Duration::from_millis(shown.0))
    }
}
