//! The type that keeps other clocks out of decisions to delete.

use raft_types::MillisUtc;

/// A reading of the expiry clock. Code that ends data or keys by age takes this type, because the wall clock, agreed
/// time and cluster time can all jump ahead.
#[derive(Clone, Copy, Debug)]
pub struct ExpiryTime(pub(super) MillisUtc);

impl ExpiryTime {
    /// A time that the clock need not have reached, in milliseconds since 1970. Only for previews and tests.
    pub fn assumed(millis: u64) -> Self {
        Self(MillisUtc(millis))
    }

    pub fn has_reached(self, deadline: MillisUtc) -> bool {
        deadline <= self.0
    }

    /// The age of a stored time, or 0 if this clock has not reached it.
    pub(crate) fn millis_since(self, time: MillisUtc) -> u64 {
        self.0.0.saturating_sub(time.0)
    }

    /// The stored time that has this age.
    pub fn cutoff(self, age_millis: u64) -> MillisUtc {
        MillisUtc(self.0.0.saturating_sub(age_millis))
    }

    /// The plain time, for display and for the planner and the state machine, which know no clocks.
    pub fn timestamp(self) -> MillisUtc {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_ahead_of_the_clock_is_not_due_and_has_no_age() {
        let now = ExpiryTime::assumed(10);
        let times = [9, 10, 11].map(MillisUtc);
        assert_eq!(times.map(|time| now.has_reached(time)), [true, true, false]);
        assert_eq!(times.map(|time| now.millis_since(time)), [1, 0, 0]);
        assert_eq!([3, 11].map(|age| now.cutoff(age).0), [7, 0]);
    }
}
