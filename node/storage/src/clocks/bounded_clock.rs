//! The estimator of the lock clock and the expiry clock: it follows agreed time, but only as time elapses.

use std::time::{Duration, Instant};

use raft_types::MillisUtc;

/// The last estimate, as the time since 1970, and when it was made.
#[derive(Debug, Default)]
pub(crate) struct BoundedClock(Option<(Duration, Instant)>);

impl BoundedClock {
    /// Starts at `stored`, and stands there while `agreed` is earlier. `gain` takes the elapsed time and the lag that
    /// remains after it, and returns how much of the lag may be made up.
    pub(crate) fn estimate(
        &mut self,
        stored: MillisUtc,
        agreed: MillisUtc,
        now: Instant,
        gain: impl FnOnce(Duration, Duration) -> Duration,
    ) -> MillisUtc {
        let stored = Duration::from_millis(stored.0);
        let agreed = Duration::from_millis(agreed.0);
        let (last, at) = self.0.unwrap_or((stored, now));
        let elapsed = now.saturating_duration_since(at);
        let measured = last + elapsed;
        let gained = gain(elapsed, agreed.saturating_sub(measured));
        let estimate = (measured + gained).min(agreed).max(stored);
        self.0 = Some((estimate, at.max(now)));
        MillisUtc(estimate.as_millis() as u64)
    }
}
