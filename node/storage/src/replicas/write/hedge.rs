//! Decides when a small put to a provider is late, and limits its hedges.

use std::time::Duration;

use crate::replicas::health::provider_health::LARGEST_TIMED_WRITE;
use crate::replicas::read::hedge::{HedgeBudget, ResponseTimes};

/// The time of a longer put depends on this node's bandwidth, for which a hedge would compete.
pub(super) const LARGEST_HEDGED: u64 = LARGEST_TIMED_WRITE;
/// Fewer response times say too little about a provider.
const FEWEST_SAMPLES: usize = 10;
/// Hedges that need not be earned first, so that a node with few writes has some.
const INITIAL_HEDGES: u32 = 3;
/// A hedge costs a put and a delete, which a shorter delay is not worth.
const MIN_DELAY: Duration = Duration::from_millis(40);

/// This node's recent small puts to one backend.
#[derive(Debug)]
pub(crate) struct PutHedging {
    times: ResponseTimes,
    budget: HedgeBudget,
}

impl Default for PutHedging {
    fn default() -> Self {
        Self {
            times: ResponseTimes::default(),
            budget: HedgeBudget::with_hedges(INITIAL_HEDGES),
        }
    }
}

impl PutHedging {
    /// Records a verified put. Each earns a twentieth of a hedge.
    pub(crate) fn record(&self, time: Duration) {
        self.times.record(time);
        self.budget.deposit();
    }

    /// The time after which a put is late: the 95th percentile, but at least one and a half medians. Otherwise a
    /// steady provider would get hedges for puts that are about to finish.
    pub(super) fn delay(&self) -> Option<Duration> {
        if self.times.count() < FEWEST_SAMPLES {
            return None;
        }
        let median = self.times.percentile(50)?;
        Some(self.times.percentile(95)?.max(median * 3 / 2).max(MIN_DELAY))
    }

    /// Pays for one hedge, if it can.
    pub(crate) fn withdraw(&self) -> bool {
        self.budget.withdraw(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(millis: impl IntoIterator<Item = u64>) -> PutHedging {
        let hedging = PutHedging::default();
        for time in millis {
            hedging.record(Duration::from_millis(time));
        }
        hedging
    }

    #[test]
    fn the_delay_follows_the_provider() {
        let delay = |hedging: PutHedging| hedging.delay().map(|delay| delay.as_millis());
        assert_eq!(delay(after([200; 9])), None);
        assert_eq!(delay(after([2; 10])), Some(40));
        assert_eq!(delay(after([200; 49].into_iter().chain([2000]))), Some(300));
        assert_eq!(delay(after((1..=100).map(|rank| rank * 10))), Some(950));
    }

    #[test]
    fn one_put_in_twenty_earns_a_hedge() {
        let hedging = after([30; 119]);
        assert_eq!((0..100).filter(|_| hedging.withdraw()).count(), 3 + 5);
    }
}
