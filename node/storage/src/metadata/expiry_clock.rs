//! The expiry clock, by which data and keys end.
//!
//! It advances by elapsed time, so it does not follow a jump of the wall clocks. It makes up a short lag by itself; a
//! long one needs an admin's confirmation. Every node estimates it from the value that the leader has saved.

use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_machine::{Fault, queries};
use raft_types::rules::JobRow;
use raft_types::{Command, Feature, MillisUtc};

use super::{AgreedTime, ExpiryTime, Metadata};
use crate::clocks::bounded_clock::BoundedClock;
use crate::clocks::clock_jumps::JumpDetector;

/// How many times as fast the clock runs while it makes up a lag.
const CATCH_UP_SPEED: u32 = 10;
/// How long catching up waits after a start or a jump of agreed time. Until then the clock gains only elapsed time, so
/// an error that is corrected meanwhile cannot put it ahead, where it would keep cluster time from returning.
const CATCH_UP_DELAY: Duration = Duration::from_mins(10);

/// The clocks of a node at one moment.
#[derive(Clone, Copy, Debug)]
pub struct ClockReading {
    pub agreed: MillisUtc,
    pub clocks_agree: bool,
    /// The expiry clock, which is ahead of `agreed` if the wall clocks have gone back.
    pub expiry: MillisUtc,
    /// The saved value that `expiry` is based on.
    pub stored: Option<MillisUtc>,
}

impl ClockReading {
    /// The start of 2020. A clock that shows an earlier time has not been set.
    pub const EARLIEST: MillisUtc = MillisUtc(1_577_836_800_000);
    /// The expiry clock makes up only a shorter lag by itself.
    pub const MAX_LAG: Duration = Duration::from_hours(7 * 24);
    /// Cluster time is rewound only from a larger lead. A smaller one soon ends by itself.
    pub const TOLERATED_LEAD: Duration = Duration::from_mins(1);

    /// The time by which data ends.
    pub fn expiry_now(&self) -> MillisUtc {
        self.expiry.min(self.agreed)
    }

    /// The command that sets the expiry clock. It is rejected if the clock was saved since this reading.
    pub fn set_expiry(&self, to: MillisUtc) -> Command {
        let encode = |time: MillisUtc| Bytes::copy_from_slice(&time.0.to_be_bytes());
        JobRow::ExpiryClock.compare_and_set(self.stored.map(encode).unwrap_or_default(), encode(to))
    }
}

/// What an estimate starts from.
#[derive(Clone, Copy)]
enum Base {
    Stored(MillisUtc),
    /// No leader has saved the clock yet.
    ClusterTime(MillisUtc),
}

#[derive(Debug, Default)]
pub(super) struct ExpiryClock {
    estimator: BoundedClock,
    /// Stands in for the stored value until there is one.
    start: Option<MillisUtc>,
    jumps: JumpDetector,
    /// The first estimate, or the latest jump of agreed time.
    steady_since: Option<Instant>,
}

impl ExpiryClock {
    fn estimate(&mut self, base: Base, agreed: MillisUtc, clocks_agree: bool, now: Instant) -> MillisUtc {
        let floor = match base {
            Base::Stored(stored) => {
                // This node may have started from a wrong time, which the cluster's clock has not followed.
                if self.start.take().is_some() {
                    self.estimator = BoundedClock::default();
                }
                stored
            }
            Base::ClusterTime(time) => {
                let start = self.start.unwrap_or(time.min(agreed));
                if start < ClockReading::EARLIEST {
                    return start;
                }
                self.start = Some(start);
                start
            }
        };
        // A node near the skew tolerance makes small jumps all the time, and must still catch up.
        if self.jumps.observe(agreed, now) > ClockReading::TOLERATED_LEAD {
            self.steady_since = None;
        }
        let steady_since = *self.steady_since.get_or_insert(now);
        let since_delay = now.saturating_duration_since(steady_since + CATCH_UP_DELAY);
        self.estimator.estimate(floor, agreed, now, |elapsed, lag| {
            if clocks_agree && lag < ClockReading::MAX_LAG {
                elapsed.min(since_delay) * (CATCH_UP_SPEED - 1)
            } else {
                Duration::ZERO
            }
        })
    }
}

impl Metadata {
    /// The time for new deadlines and for schedules.
    pub fn agreed_now(&self) -> MillisUtc {
        #[cfg(any(test, feature = "testing"))]
        if self.follows_system_clock {
            return raft_time::Clock::now(&raft_time::SystemClock);
        }
        self.handle.agreed_time()
    }

    /// [`agreed_now`](Self::agreed_now), for the decisions that must take no other clock.
    pub fn agreed_time(&self) -> AgreedTime {
        AgreedTime(self.agreed_now())
    }

    /// The time for everything that ends data or keys by age. At most [`agreed_now`](Self::agreed_now).
    pub fn expiry_now(&self) -> ExpiryTime {
        // Nothing is due at time 0. The job that saves the clock reports the fault.
        let reading = self.read_clocks();
        ExpiryTime(reading.map_or(MillisUtc(0), |clocks| clocks.expiry_now()))
    }

    /// Cluster time before this start, whose clocks may be wrong and have stamped entries already.
    fn time_before_start(&self) -> Option<MillisUtc> {
        Some(self.handle.time_at_start()).filter(|time| *time >= ClockReading::EARLIEST)
    }

    /// The command by which a starting leader saves the clock in a state that has none. It cannot wait for the jobs: if
    /// this start fails, the next one finds cluster time already moved.
    pub fn first_expiry_save(&self) -> Result<Option<Command>, Fault> {
        let clocks = self.read_clocks()?;
        let is_due = clocks.stored.is_none()
            && self.time_before_start().is_some()
            && clocks.expiry_now() >= ClockReading::EARLIEST
            && self.leads()
            && queries::has_feature(&self.local(), Feature::JobControl)?;
        Ok(is_due.then(|| clocks.set_expiry(clocks.expiry_now())))
    }

    /// Reads agreed time, and advances this node's estimate of the expiry clock.
    pub fn read_clocks(&self) -> Result<ClockReading, Fault> {
        let view = self.local();
        let stored = queries::expiry_clock(&view)?;
        let base = match stored {
            Some(stored) => Base::Stored(stored),
            None => Base::ClusterTime(
                self.time_before_start()
                    .map_or_else(|| queries::clock(&view), Ok)?,
            ),
        };
        // Under the lock and in this order, or an outdated agreed time would discard elapsed time.
        let mut clock = self.expiry_clock.lock();
        let now = raft_time::aging();
        let agreed = self.agreed_now();
        let clocks_agree = self.handle.clocks_agree();
        #[cfg(any(test, feature = "testing"))]
        if self.follows_system_clock {
            return Ok(ClockReading {
                agreed,
                clocks_agree,
                expiry: agreed,
                stored: Some(agreed),
            });
        }
        Ok(ClockReading {
            agreed,
            clocks_agree,
            expiry: clock.estimate(base, agreed, clocks_agree, now),
            stored,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All times count from `EARLIEST`.
    struct Node {
        clock: ExpiryClock,
        now: Instant,
        base: Base,
        clocks_agree: bool,
    }

    fn time(hours: u64) -> MillisUtc {
        minute(hours * 60)
    }

    fn minute(minutes: u64) -> MillisUtc {
        ClockReading::EARLIEST.plus_millis(minutes * 60_000)
    }

    impl Node {
        fn new(base: Base) -> Self {
            Self {
                clock: ExpiryClock::default(),
                now: Instant::now(),
                base,
                clocks_agree: true,
            }
        }

        fn after(&mut self, elapsed: u64, agreed: u64) -> MillisUtc {
            self.after_minutes(elapsed * 60, agreed * 60)
        }

        fn after_minutes(&mut self, elapsed: u64, agreed: u64) -> MillisUtc {
            self.now += Duration::from_mins(elapsed);
            self.clock
                .estimate(self.base, minute(agreed), self.clocks_agree, self.now)
        }
    }

    #[test]
    fn a_brief_error_at_boot_does_not_put_the_clock_ahead() {
        let mut node = Node::new(Base::Stored(minute(0)));
        assert_eq!(node.after_minutes(0, 120), minute(0));
        assert_eq!(node.after_minutes(9, 129), minute(9));
        assert_eq!(node.after_minutes(1, 10), minute(10));
    }

    #[test]
    fn a_clock_six_days_ahead_is_followed_late_and_gradually() {
        let error = 6 * 24 * 60;
        let mut node = Node::new(Base::Stored(minute(0)));
        assert_eq!(node.after_minutes(0, 0), minute(0));
        assert_eq!(node.after_minutes(60, 60), minute(60));
        assert_eq!(node.after_minutes(1, error + 61), minute(61));
        assert_eq!(node.after_minutes(9, error + 70), minute(70));
        // Only the second of these minutes counts tenfold.
        assert_eq!(node.after_minutes(2, error + 72), minute(81));
        assert_eq!(node.after_minutes(60, error + 132), minute(681));
    }

    #[test]
    fn a_weekend_is_made_up_only_while_clocks_agree() {
        let mut node = Node::new(Base::Stored(time(0)));
        assert_eq!(node.after(0, 60), time(0));
        node.clocks_agree = false;
        assert_eq!(node.after(1, 61), time(1));
        node.clocks_agree = true;
        assert_eq!(node.after(1, 62), time(11));
        assert_eq!(node.after(6, 68), time(68));
    }

    #[test]
    fn a_long_lag_stays_until_it_is_confirmed() {
        let mut node = Node::new(Base::Stored(time(0)));
        assert_eq!(node.after(0, 168), time(0));
        assert_eq!(node.after(1000, 1168), time(1000));
        node.base = Base::Stored(time(1168));
        assert_eq!(node.after(0, 1168), time(1168));
    }

    #[test]
    fn a_clock_that_is_ahead_stands_still_until_it_is_lowered() {
        let mut node = Node::new(Base::Stored(time(100)));
        assert_eq!(node.after(0, 10), time(100));
        assert_eq!(node.after(5, 15), time(100));
        node.base = Base::Stored(time(15));
        assert_eq!(node.after(1, 16), time(16));
    }

    #[test]
    fn an_unsaved_clock_is_bounded_and_yields_to_the_first_saved_one() {
        let mut node = Node::new(Base::ClusterTime(MillisUtc(0)));
        assert_eq!(node.after(0, 500), MillisUtc(0));
        node.base = Base::ClusterTime(time(9000));
        assert_eq!(node.after(0, 500), time(500));
        assert_eq!(node.after(1, 9000), time(501));
        node.base = Base::Stored(time(7));
        assert_eq!(node.after(0, 9000), time(7));
    }
}
