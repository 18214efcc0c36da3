//! The delays between retries.

use std::time::Duration;

/// Delays that double from `first` up to `longest`. If `first` is the longer one, every delay is `longest`.
#[derive(Clone, Copy, Debug)]
pub struct ExponentialBackoff {
    /// The delay before the first retry.
    pub first: Duration,
    /// The upper bound of every delay.
    pub longest: Duration,
}

impl ExponentialBackoff {
    /// Delays from `first` up to `longest`.
    #[must_use]
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self { first, longest }
    }

    /// The delay that follows `previous`, which is zero before the first failure.
    #[must_use]
    pub fn after(self, previous: Duration) -> Duration {
        previous.saturating_mul(2).max(self.first).min(self.longest)
    }

    /// The delay after a failure that follows `earlier_failures` others.
    #[must_use]
    pub fn delay(self, earlier_failures: u32) -> Duration {
        let factor = 2_u32.saturating_pow(earlier_failures);
        self.first.saturating_mul(factor).min(self.longest)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn delays_double_up_to_the_longest() {
        let backoff = ExponentialBackoff::new(SECOND, 5 * SECOND);
        let mut delay = Duration::ZERO;
        for (failures, seconds) in (0..).zip([1, 2, 4, 5, 5]) {
            delay = backoff.after(delay);
            assert_eq!(delay, Duration::from_secs(seconds));
            assert_eq!(backoff.delay(failures), delay);
        }
        assert_eq!(backoff.after(Duration::MAX), backoff.longest);
        assert_eq!(backoff.delay(u32::MAX), backoff.longest);
    }

    #[test]
    fn longest_also_limits_the_first_delay() {
        let backoff = ExponentialBackoff::new(5 * SECOND, SECOND);
        assert_eq!(backoff.after(Duration::ZERO), SECOND);
        assert_eq!(backoff.delay(0), SECOND);
    }
}
