//! When a bucket's failed versions are retried: one at growing intervals, and all after a success or a new loss.

use std::time::{Duration, Instant};

use raft_types::VersionId;

use crate::jobs::scheduling::retry_limits::{LONGEST_DELAY, next_delay};

const FIRST_DELAY: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum RetryScope {
    One,
    /// A new worker does not know how long the versions have waited.
    #[default]
    All,
    /// All, on an operator's request.
    Requested,
}

#[derive(Default)]
pub(super) struct RetrySchedule {
    pub(super) breadth: RetryScope,
    pub(super) cursor: Option<VersionId>,
    /// The latest new failure. It goes first, because older ones are more likely to last.
    pub(super) latest: Option<VersionId>,
    /// `None` if a retry is due now.
    due: Option<Instant>,
    delay: Duration,
    /// Whether the next pass over the rows follows this one without a wait.
    wraps: bool,
}

impl RetrySchedule {
    /// The state while no version has failed.
    pub(super) fn idle(now: Instant) -> Self {
        let mut retries = Self::default();
        retries.wait(now);
        retries
    }

    pub(super) fn requested() -> Self {
        Self {
            breadth: RetryScope::Requested,
            ..Self::default()
        }
    }

    pub(super) fn is_due(&self, now: Instant) -> bool {
        self.due.is_none_or(|due| due <= now)
    }

    pub(super) fn end_wait(&mut self) {
        self.due = None;
    }

    pub(super) fn succeed(&mut self) {
        if self.breadth == RetryScope::One {
            *self = Self::default();
        } else {
            self.wraps = true;
        }
    }

    /// Turns the retry of one version into one pass over all. The backoff keeps growing, because nothing has succeeded.
    pub(super) fn widen(&mut self) {
        if self.breadth == RetryScope::One {
            *self = Self {
                delay: self.delay,
                ..Self::default()
            };
        }
    }

    pub(super) fn fail(&mut self, now: Instant) {
        if self.breadth == RetryScope::One {
            self.wait(now);
            self.wraps = true;
        }
    }

    pub(super) fn end_pass(&mut self, now: Instant) {
        if !std::mem::take(&mut self.wraps) {
            self.wait(now);
        }
    }

    fn wait(&mut self, now: Instant) {
        self.breadth = RetryScope::One;
        self.delay = next_delay(self.delay, FIRST_DELAY, LONGEST_DELAY);
        self.due = Some(now + self.delay);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_version_is_retried_until_a_success() {
        let mut now = Instant::now();
        let mut retries = RetrySchedule::idle(now);
        for minutes in [1, 2, 4, 8, 16, 32, 60, 60] {
            assert!(!retries.is_due(now + FIRST_DELAY * (minutes - 1)));
            now += FIRST_DELAY * minutes;
            assert!(retries.is_due(now));
            assert_eq!(retries.breadth, RetryScope::One);
            retries.fail(now);
            retries.end_pass(now);
        }
        retries.succeed();
        retries.fail(now);
        assert!(retries.is_due(now));
        assert_eq!(retries.breadth, RetryScope::All);
    }
}
