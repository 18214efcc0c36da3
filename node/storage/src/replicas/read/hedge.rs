//! Decides when a slow read is also sent to a second replica.

use std::collections::VecDeque;
use std::time::Duration;

use node_backend::request_clock::RequestClock;
use parking_lot::Mutex;

/// Requests that pay for one hedge.
const REQUESTS_PER_HEDGE: u32 = 20;
/// Hedges that can be saved up.
const BURST: u32 = 20;
/// A parallel range or a read-ahead block shares the link with its neighbours, so it is hedged this many times later.
const STALL_FACTOR: u32 = 4;
/// Response times that are kept of each backend.
const WINDOW: usize = 256;
/// A shorter wait would hedge against this node's own scheduling delays.
const MIN_DELAY: Duration = Duration::from_millis(10);

/// Limits hedges to 5 % of the requests so far.
#[derive(Debug, Default)]
pub(crate) struct HedgeBudget(Mutex<u32>);

impl HedgeBudget {
    pub(crate) fn with_hedges(hedges: u32) -> Self {
        Self(Mutex::new(hedges * REQUESTS_PER_HEDGE))
    }

    pub(crate) fn deposit(&self) {
        let mut requests = self.0.lock();
        *requests = (*requests + 1).min(BURST * REQUESTS_PER_HEDGE);
    }

    /// Pays for so many extra requests, if it can.
    pub(crate) fn withdraw(&self, hedges: u32) -> bool {
        let mut requests = self.0.lock();
        requests
            .checked_sub(hedges * REQUESTS_PER_HEDGE)
            .inspect(|left| *requests = *left)
            .is_some()
    }
}

/// A backend's recent times from a request to its response, without waits for a connection.
#[derive(Debug, Default)]
pub(crate) struct ResponseTimes(Mutex<VecDeque<Duration>>);

impl ResponseTimes {
    pub(crate) fn record(&self, time: Duration) {
        let mut times = self.0.lock();
        times.truncate(WINDOW - 1);
        times.push_front(time);
    }

    /// Completes when the get that `clock` times is late, and `pay` has succeeded.
    pub(super) async fn until_hedge(&self, clock: &RequestClock, pay: impl Fn() -> bool) {
        // Fast backends answer before the percentile has to be computed.
        tokio::time::sleep(MIN_DELAY).await;
        let Some(delay) = self.read_delay() else {
            return std::future::pending().await;
        };
        clock.until_late(delay).await;
        // Reads that are only slightly late use up the budget, so one that has stalled keeps asking.
        while !pay() {
            tokio::time::sleep(delay).await;
        }
    }

    /// Completes when the get that `clock` times is several times as late as a hedge requires.
    pub(super) async fn until_stalled(&self, clock: &RequestClock) {
        if let Some(delay) = self.read_delay() {
            clock.until_late(delay * STALL_FACTOR).await;
        }
    }

    /// The 95th percentile, but at least a quarter above the median. Otherwise the jitter of a steady backend would use
    /// up the budget on gets that are about to finish.
    fn read_delay(&self) -> Option<Duration> {
        let median = self.percentile(50)?;
        Some(self.percentile(95)?.max(median * 5 / 4).max(MIN_DELAY))
    }

    pub(crate) fn count(&self) -> usize {
        self.0.lock().len()
    }

    pub(crate) fn percentile(&self, percent: usize) -> Option<Duration> {
        let mut times = Vec::from(self.0.lock().clone());
        let rank = times.len().checked_sub(1 + times.len() * (100 - percent) / 100)?;
        Some(*times.select_nth_unstable(rank).1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_read_in_twenty_may_be_hedged() {
        let budget = HedgeBudget::default();
        let hedges_after = |reads| {
            (0..reads).for_each(|_| budget.deposit());
            std::iter::from_fn(|| budget.withdraw(1).then_some(())).count()
        };
        assert_eq!([0, 19, 41, 10_000].map(hedges_after), [0, 0, 3, BURST as usize]);
    }

    #[test]
    fn jitter_is_not_hedged() {
        let times = ResponseTimes::default();
        (38..=42).for_each(|millis| times.record(Duration::from_millis(millis)));
        assert_eq!(times.read_delay(), Some(Duration::from_millis(50)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_stall_is_four_times_as_late() {
        let times = ResponseTimes::default();
        times.record(Duration::from_millis(40));
        let began = tokio::time::Instant::now();
        times.until_stalled(&RequestClock::start()).await;
        assert_eq!(began.elapsed(), Duration::from_millis(200));
    }

    #[test]
    fn the_percentile_forgets_old_times() {
        let times = ResponseTimes::default();
        assert_eq!(times.percentile(95), None);
        (1..=100).for_each(|millis| times.record(Duration::from_millis(millis)));
        assert_eq!(times.percentile(95), Some(Duration::from_millis(95)));
        (0..WINDOW).for_each(|_| times.record(MIN_DELAY));
        assert_eq!(times.percentile(95), Some(MIN_DELAY));
    }
}
