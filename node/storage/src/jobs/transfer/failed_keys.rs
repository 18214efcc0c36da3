//! The objects that a transfer has failed for. Scheduled runs retry one at growing intervals, and all after a success.

use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};

use crate::jobs::scheduling::retry_limits::{LONGEST_DELAY, next_delay};

/// Bounds the memory. Further objects are tried in every run.
const CAPACITY: usize = 16_384;
const FIRST_DELAY: Duration = Duration::from_secs(1);

/// Each phase does other work for a key, so it fails separately.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct PhaseKey {
    pub(super) is_listing: bool,
    pub(super) key: String,
}

#[derive(Clone)]
pub(super) struct Failure {
    pub(super) reason: String,
    pub(super) may_retry: bool,
}

#[derive(Default)]
pub(super) struct FailedKeys {
    failures: HashMap<PhaseKey, Failure>,
    /// In the order of their retries.
    waiting: VecDeque<PhaseKey>,
    due: Option<Instant>,
    delay: Duration,
}

impl FailedKeys {
    /// Lets the run retry the next object, if that is due.
    pub(super) fn begin_run(&mut self, now: Instant) {
        if self.due.is_none_or(|due| due <= now) && self.release_next() {
            self.delay = next_delay(self.delay, FIRST_DELAY, LONGEST_DELAY);
            self.due = Some(now + self.delay);
        }
    }

    pub(super) fn get(&self, key: &PhaseKey) -> Option<Failure> {
        self.failures.get(key).cloned()
    }

    /// Returns whether the failure is remembered.
    pub(super) fn fail(&mut self, key: PhaseKey, reason: String) -> bool {
        if self.failures.contains_key(&key) {
            self.waiting.push_back(key.clone());
        } else if self.failures.len() < CAPACITY {
            // Older failures are more likely to last.
            self.waiting.push_front(key.clone());
        } else {
            return false;
        }
        self.failures.insert(
            key,
            Failure {
                reason,
                may_retry: false,
            },
        );
        true
    }

    pub(super) fn succeed(&mut self, key: &PhaseKey) {
        if self.failures.remove(key).is_some() {
            while self.release_next() {}
            self.due = None;
            self.delay = Duration::ZERO;
        }
    }

    fn release_next(&mut self) -> bool {
        let Some(key) = self.waiting.pop_front() else {
            return false;
        };
        if let Some(failure) = self.failures.get_mut(&key) {
            failure.may_retry = true;
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_take_turns_until_one_succeeds() {
        let keys = ["a", "b", "c"].map(|key| PhaseKey {
            is_listing: false,
            key: key.to_owned(),
        });
        let released = |failed: &FailedKeys| -> Vec<usize> {
            (0..3)
                .filter(|index| failed.get(&keys[*index]).is_some_and(|failure| failure.may_retry))
                .collect()
        };
        let mut failed = FailedKeys::default();
        for key in &keys {
            failed.fail(key.clone(), String::new());
        }
        let mut now = Instant::now();
        for index in [2, 1, 0, 2] {
            failed.begin_run(now);
            failed.begin_run(now);
            assert_eq!(released(&failed), [index]);
            failed.fail(keys[index].clone(), String::new());
            now += LONGEST_DELAY;
        }
        failed.succeed(&keys[1]);
        assert_eq!(released(&failed), [0, 2]);
    }
}
