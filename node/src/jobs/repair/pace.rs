//! Work that can wait makes way for clients.
//!
//! By a rate, not by a share of time: between distant providers a transfer mostly waits, costs the node little and
//! stays under the rate by itself. Between near ones it would take all processors and the log.

use std::time::{Duration, Instant};

/// Requests per second from which a node counts as busy: above what operators and monitors ask.
const BUSY_REQUESTS: f64 = 20.0;

/// Over how long requests are counted at least.
const SAMPLE: Duration = Duration::from_millis(250);

/// What one of the concurrent transfers is given on a busy node: ten blobs or 8 MiB a second.
const PER_BLOB: Duration = Duration::from_millis(100);
const BYTES_PER_SECOND: f64 = 8.0 * 1024.0 * 1024.0;

/// How far the pace may fall behind and catch up. Timers are coarser than the cost of a small piece.
const SLACK: Duration = Duration::from_millis(5);

/// What is about to be done.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cost {
    /// The requests and commands for one blob.
    Blob,
    /// So many bytes are moved.
    Bytes(usize),
}

/// Spaces out the work of all transfers of a job.
#[derive(Debug)]
pub(super) struct Pace {
    sampled: Instant,
    requests: u64,
    is_busy: bool,
    free: Instant,
}

impl Pace {
    /// `requests` is how many the node has begun so far.
    pub(super) fn new(requests: u64, now: Instant) -> Self {
        Self {
            sampled: now,
            requests,
            is_busy: false,
            free: now,
        }
    }

    /// Notes how many requests the node has begun so far.
    pub(super) fn observe(&mut self, requests: u64, now: Instant) {
        let elapsed = now.saturating_duration_since(self.sampled);
        if elapsed >= SAMPLE {
            self.is_busy =
                requests.saturating_sub(self.requests) as f64 >= BUSY_REQUESTS * elapsed.as_secs_f64();
            (self.sampled, self.requests) = (now, requests);
        }
    }

    /// How long to wait before it is done.
    pub(super) fn charge(&mut self, cost: Cost, concurrency: usize, now: Instant) -> Duration {
        if !self.is_busy {
            return Duration::ZERO;
        }
        let cost = match cost {
            Cost::Blob => PER_BLOB,
            Cost::Bytes(bytes) => Duration::from_secs_f64(bytes as f64 / BYTES_PER_SECOND),
        };
        let begins = if self.free + SLACK < now { now } else { self.free };
        self.free = begins + cost / u32::try_from(concurrency.max(1)).unwrap_or(u32::MAX);
        begins.saturating_duration_since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_is_spaced_out_only_while_clients_are_busy() {
        let mut now = Instant::now();
        let mut pace = Pace::new(0, now);
        for (requests, expected) in [(10, [0, 0, 0]), (500, [0, 20, 220]), (510, [0, 0, 0])] {
            now += Duration::from_secs(1);
            pace.observe(requests, now);
            let costs = [Cost::Blob, Cost::Bytes(8 << 20), Cost::Blob];
            assert_eq!(costs.map(|cost| pace.charge(cost, 5, now).as_millis()), expected);
        }
    }
}
