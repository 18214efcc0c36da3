//! Exponential backoff after failures, because providers bill per request.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use node_planner::repair::Hold;
use raft_time::ExponentialBackoff;

/// How many are remembered: a few megabytes.
const CAPACITY: usize = 65_536;

/// Blobs or backends that have failed, and when each one's backoff ends.
#[derive(Debug)]
pub(super) struct KeyedBackoff<K> {
    delays: ExponentialBackoff,
    tolerated: u32,
    failing: BTreeMap<K, Failing>,
}

#[derive(Debug)]
struct Failing {
    times: u32,
    until: Instant,
    obstacle: Hold,
}

impl<K: Copy + Ord> KeyedBackoff<K> {
    /// Backs off from `first` up to `longest`, after more than `tolerated` consecutive failures.
    pub(super) fn new(first: Duration, longest: Duration, tolerated: u32) -> Self {
        Self {
            delays: ExponentialBackoff::new(first, longest),
            tolerated,
            failing: BTreeMap::new(),
        }
    }

    pub(super) fn fail(&mut self, key: K, obstacle: impl Into<Hold>, now: Instant) {
        let times = match self.failing.get(&key) {
            // Ignore failures of requests that were in flight when the backoff began.
            Some(failing) if failing.until > now => return,
            Some(failing) => failing.times,
            None if self.is_full() => return,
            None => 0,
        };
        let rest = times
            .checked_sub(self.tolerated)
            .map_or(Duration::ZERO, |doublings| self.delays.delay(doublings));
        let failing = Failing {
            times: times.saturating_add(1),
            until: now + rest,
            obstacle: obstacle.into(),
        };
        self.failing.insert(key, failing);
    }

    pub(super) fn succeed(&mut self, key: K) {
        self.failing.remove(&key);
    }

    /// The reason for the backoff, if one is active.
    pub(super) fn obstacle(&self, key: K, now: Instant) -> Option<Hold> {
        let failing = self.failing.get(&key)?;
        (failing.until > now).then_some(failing.obstacle)
    }

    /// Whether further failures are not remembered.
    pub(super) fn is_full(&self) -> bool {
        self.failing.len() >= CAPACITY
    }

    /// Forgets what has not been tried for long after its rest: it is gone, or needs nothing any more.
    pub(super) fn prune(&mut self, now: Instant) {
        self.failing
            .retain(|_, failing| failing.until + self.delays.longest > now);
    }

    pub(super) fn clear(&mut self) {
        self.failing.clear();
    }
}

#[cfg(test)]
mod tests {
    use node_planner::repair::Obstacle;

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn rests_double_up_to_the_longest_and_end_with_a_success() {
        let mut backoff = KeyedBackoff::new(SECOND, SECOND * 5, 1);
        let mut now = Instant::now();
        for _ in 0..2 {
            for expected in [0, 1, 2, 4, 5, 5] {
                let began = now;
                backoff.fail(7, Obstacle::NoSource, now);
                while backoff.obstacle(7, now).is_some() {
                    backoff.fail(7, Obstacle::NoSource, now);
                    now += SECOND;
                }
                assert_eq!(now - began, SECOND * expected);
            }
            backoff.succeed(7);
        }
    }

    #[test]
    fn what_is_remembered_is_bounded_in_number_and_time() {
        let mut backoff = KeyedBackoff::new(SECOND, SECOND, 0);
        let now = Instant::now();
        (0..=CAPACITY).for_each(|key| backoff.fail(key, Obstacle::NoSource, now));
        assert_eq!(backoff.obstacle(CAPACITY, now), None);
        backoff.prune(now + SECOND);
        assert!(backoff.is_full());
        backoff.prune(now + SECOND * 2);
        assert!(!backoff.is_full());
    }
}
