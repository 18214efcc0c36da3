//! A node's only source of time.
//!
//! `clippy.toml` forbids other reads of the machine's clocks, so that a test can replace them with a [`FakeClock`].
//! tokio's clock stays allowed, because the node's runtime can pause it.

#![allow(clippy::disallowed_methods, reason = "this crate wraps those methods")]

mod backoff;
mod fake;
pub mod host;

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use raft_types::MillisUtc;

pub use backoff::ExponentialBackoff;
pub use fake::FakeClock;
use fake::{Installed, installed};
pub use host::spawn_blocking;

/// Tells the time.
pub trait Clock: Send + Sync + 'static {
    /// Milliseconds since 1970, as far as this node knows. May jump either way.
    fn now(&self) -> MillisUtc;

    /// Whether all nodes read this same clock, as in a test. Comparing it with theirs would take its jumps for skew.
    fn is_shared(&self) -> bool {
        false
    }
}

/// The machine's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct SystemClock;

impl Clock for SystemClock {
    fn now(&self) -> MillisUtc {
        installed().map_or_else(system_time, |fake| fake.now())
    }
}

/// A reading of this node's [`SystemClock`], by which credentials end.
///
/// No other clock converts to it. The expiry clock and cluster time can stand still, which would keep access open.
#[derive(Clone, Copy, Debug)]
pub struct WallTime(MillisUtc);

impl WallTime {
    /// Reads the clock.
    #[must_use]
    pub fn now() -> Self {
        Self(SystemClock.now())
    }

    /// Whether a credential with this deadline has expired.
    #[must_use]
    pub fn has_reached(self, deadline: MillisUtc) -> bool {
        deadline <= self.0
    }
}

fn system_time() -> MillisUtc {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    MillisUtc(u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}

/// The calling thread's [`SystemClock`], for use on other threads.
#[must_use]
pub fn inherited() -> Arc<dyn Clock> {
    match installed() {
        Some(fake) => Arc::new(fake),
        None => Arc::new(SystemClock),
    }
}

/// The node's monotonic clock.
#[inline]
#[must_use]
pub fn monotonic() -> Instant {
    match installed() {
        Some(Installed::Node(_)) => tokio::time::Instant::now().into_std(),
        Some(Installed::Shared(_)) | None => Instant::now(),
    }
}

/// The monotonic clock for the age of data. [`FakeClock::advance`] moves it too, so days can pass in a test without
/// any timeout. Compare its instants only with each other.
#[must_use]
pub fn aging() -> Instant {
    match installed() {
        Some(Installed::Shared(clock) | Installed::Node(clock)) => monotonic() + clock.skipped(),
        None => Instant::now(),
    }
}

/// The node's wall clock. It may jump either way.
#[inline]
#[must_use]
pub fn wall() -> SystemTime {
    match installed() {
        Some(Installed::Node(clock)) => UNIX_EPOCH + Duration::from_millis(clock.now().0),
        Some(Installed::Shared(_)) | None => SystemTime::now(),
    }
}

/// [`wall`] as the time since 1970, or zero if it is earlier.
#[must_use]
pub fn since_epoch() -> Duration {
    wall().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// [`wall`] as a timestamp, which saturates in the year 9999.
#[must_use]
pub fn timestamp() -> jiff::Timestamp {
    jiff::Timestamp::try_from(wall()).unwrap_or(jiff::Timestamp::MAX)
}

/// Replaces [`Instant::elapsed`], which reads the machine's clock.
pub trait Age {
    /// The time since this instant on the [`monotonic`] clock, or zero if it is in the future.
    fn age(&self) -> Duration;
}

impl Age for Instant {
    #[inline]
    fn age(&self) -> Duration {
        monotonic().saturating_duration_since(*self)
    }
}

#[cfg(all(test, debug_assertions))]
mod tests {
    use super::*;

    const DAY: Duration = Duration::from_secs(86_400);

    fn stopped_at(millis: u64) -> Arc<FakeClock> {
        let clock = Arc::new(FakeClock::default());
        clock.set(MillisUtc(millis));
        clock
    }

    #[test]
    fn nodes_on_one_thread_have_their_own_wall_clocks() {
        for millis in [5000, 1000] {
            stopped_at(millis).install_for_node();
            assert_eq!(SystemClock.now(), MillisUtc(millis));
            assert_eq!(since_epoch(), Duration::from_millis(millis));
            assert_eq!(timestamp().as_millisecond().unsigned_abs(), millis);
            assert!(!inherited().is_shared());
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_simulated_node_follows_its_runtime() {
        stopped_at(1000).install_for_node();
        let began = monotonic();
        tokio::time::advance(DAY).await;
        assert_eq!(began.age(), DAY);
    }

    #[tokio::test(start_paused = true)]
    async fn a_shared_clock_replaces_only_the_system_clock() {
        stopped_at(1000).install();
        let began = monotonic();
        tokio::time::advance(DAY).await;
        assert!(began.age() < DAY);
        assert!(since_epoch() > DAY);
        assert_eq!(SystemClock.now(), MillisUtc(1000));
        assert!(inherited().is_shared());
    }
}
