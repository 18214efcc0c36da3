//! Passes providers' clock samples to the clock comparison, and renews them while this node is outvoted.
//!
//! A sample is extrapolated by the monotonic clock, which stops during a suspend. After a jump of the wall clock,
//! either that clock or all earlier samples are therefore wrong, and only new samples can tell which.

use std::time::{Duration, Instant};

use raft::{ClockVerdict, TOLERANCE};
use raft_time::{Clock as _, ExponentialBackoff, SystemClock};
use raft_types::MillisUtc;

use crate::clocks::clock_jumps::JumpDetector;
use crate::jobs::Shared;
use crate::jobs::scheduling::per_backend::PerBackend;

/// Requests cost money, and a clock can stay wrong for months.
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(Duration::from_secs(1), Duration::from_hours(1));
/// How long samples from before a jump can outvote the node. It covers three attempts to renew them.
const RENEWAL_TIME: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(crate) struct ProviderClocks {
    renewal: Renewal,
    requests: PerBackend,
}

impl ProviderClocks {
    pub(crate) fn step(&mut self, shared: &Shared) {
        let handle = shared.metadata.handle();
        let mut samples = shared.backends.clocks();
        samples.retain(|(_, taken)| self.renewal.keeps(*taken));
        handle.set_backend_clocks(&samples);

        if !self
            .renewal
            .step(handle.clock_verdict(), SystemClock.now(), raft_time::monotonic())
        {
            return;
        }
        for attached in shared.backends.all() {
            if attached.backend.capabilities().clock.is_some() {
                self.requests
                    .start(attached.id, async move { attached.sample_clock().await });
            }
        }
    }
}

/// Decides when to request samples, and which to drop.
#[derive(Default)]
struct Renewal {
    jumps: JumpDetector,
    last_jump: Option<Instant>,
    last_request: Option<Instant>,
    /// Only a jump resets it, because the verdict on a clock near the tolerance changes all the time.
    backoff: Duration,
    dropped_before: Option<Instant>,
}

impl Renewal {
    fn keeps(&self, taken: Instant) -> bool {
        self.dropped_before.is_none_or(|limit| taken >= limit)
    }

    /// Returns whether to request new samples now.
    fn step(&mut self, verdict: ClockVerdict, wall: MillisUtc, now: Instant) -> bool {
        if self.jumps.observe(wall, now) > TOLERANCE {
            self.last_jump = Some(now);
            self.backoff = Duration::ZERO;
        }
        if !matches!(verdict, ClockVerdict::Off | ClockVerdict::NoMajority) {
            return false;
        }
        if self.last_jump.is_some_and(|jump| now >= jump + RENEWAL_TIME) {
            self.dropped_before = self.last_jump;
        }
        if self.last_request.is_some_and(|last| now < last + self.backoff) {
            return false;
        }
        self.last_request = Some(now);
        self.backoff = BACKOFF.after(self.backoff);
        true
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const NIGHT: u64 = 8 * 3600;

    /// All times are seconds after `start`.
    struct Node {
        renewal: Renewal,
        start: Instant,
    }

    impl Node {
        fn new() -> Self {
            Self {
                renewal: Renewal::default(),
                start: raft_time::monotonic(),
            }
        }

        /// Returns the times of the requests.
        fn run(&mut self, seconds: Range<u64>, ahead: u64, verdict: ClockVerdict) -> Vec<u64> {
            let requests = seconds.filter(|&second| {
                let wall = MillisUtc((second + ahead) * 1000);
                self.renewal
                    .step(verdict, wall, self.start + Duration::from_secs(second))
            });
            requests.collect()
        }

        fn keeps(&self, second: u64) -> bool {
            self.renewal.keeps(self.start + Duration::from_secs(second))
        }
    }

    #[test]
    fn requests_back_off_until_the_next_jump() {
        let mut node = Node::new();
        assert_eq!(node.run(0..20, 0, ClockVerdict::Off), [0, 1, 3, 7, 15]);
        assert!(node.run(20..40, 0, ClockVerdict::Agrees).is_empty());
        assert_eq!(node.run(40..50, 0, ClockVerdict::Off), [40]);
        assert_eq!(node.run(50..55, NIGHT, ClockVerdict::NoMajority), [50, 51, 53]);
    }

    #[test]
    fn only_samples_from_before_a_jump_are_dropped() {
        let mut node = Node::new();
        node.run(0..20, 0, ClockVerdict::Off);
        node.run(20..25, NIGHT, ClockVerdict::Off);
        assert!(node.keeps(0));
        node.run(25..100, NIGHT, ClockVerdict::Off);
        assert!(!node.keeps(19));
        assert!(node.keeps(20));
    }
}
