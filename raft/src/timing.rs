//! The timeouts that depend on the distance between nodes.

use std::time::Duration;

/// Set before a node starts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Timing {
    /// The longest round trip or log sync with which the cluster must work.
    pub(crate) max_round_trip: Duration,
    /// How often the leader has all states compared.
    pub(crate) digest_interval: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            max_round_trip: Duration::from_millis(250),
            digest_interval: Duration::from_secs(3600),
        }
    }
}

impl Timing {
    /// openraft also cancels a heartbeat after this time. A response can wait for a running sync and for the next one.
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

    /// Status warns of round trips and syncs that take longer.
    pub(crate) fn warning(self) -> Duration {
        self.max_round_trip.mul_f64(0.8)
    }
}

pub(crate) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
