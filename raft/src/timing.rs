//! The timeouts that depend on the distance between nodes.

use std::time::Duration;

/// Set before a node starts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timing {
    /// The longest round trip or log sync with which the cluster must work.
    pub(crate) max_round_trip: Duration,
    /// How often the leader has all states compared. `None` adapts to the size of the state.
    pub(crate) digest_interval: Option<Duration>,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            max_round_trip: Duration::from_millis(250),
            digest_interval: None,
        }
    }
}

impl Timing {
    /// Also the timeout of a heartbeat, whose response may queue behind entries that wait for two log syncs.
    pub(crate) fn heartbeat(self) -> Duration {
        self.max_round_trip.mul_f64(2.2)
    }

    pub(crate) fn election_min(self) -> Duration {
        self.max_round_trip * 3
    }

    /// Also the leader's lease, which passes before the election timeout starts.
    pub(crate) fn election_max(self) -> Duration {
        self.max_round_trip * 5
    }

    /// Timeout for a call that makes the leader wait for a running heartbeat and for the next one.
    pub(crate) fn call(self) -> Duration {
        self.max_round_trip * 6
    }

    /// The time between checksums that take `scan` each. By default they run 1 % of the time, but a divergence must
    /// not go unnoticed for over a day.
    pub(crate) fn digest_rest(self, scan: Duration) -> Duration {
        let adapted = (scan * 100).clamp(Duration::from_hours(1), Duration::from_hours(24));
        self.digest_interval.unwrap_or(adapted)
    }

    /// Status warns of round trips and syncs that take longer.
    pub(crate) fn warning(self) -> Duration {
        self.max_round_trip.mul_f64(0.8)
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn digest_rest_follows_the_scan_unless_it_is_set() {
        let fixed = Timing {
            digest_interval: Some(Duration::from_secs(2)),
            ..Timing::default()
        };
        for (scan, rest) in [(1, 3600), (100, 10_000), (1000, 86_400)] {
            let scan = Duration::from_secs(scan);
            assert_eq!(Timing::default().digest_rest(scan).as_secs(), rest);
            assert_eq!(fixed.digest_rest(scan).as_secs(), 2);
        }
    }
}
