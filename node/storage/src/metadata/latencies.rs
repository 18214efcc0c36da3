//! Time-to-first-byte statistics of reads, used to throttle background work.

use std::time::Duration;

/// Classes per doubling: each ends 9 % above the one before.
const PER_DOUBLING: f64 = 8.0;
/// From a microsecond to 16 s; the last takes all beyond.
const CLASSES: usize = 24 * PER_DOUBLING as usize;

/// A histogram of times.
#[derive(Debug, Clone)]
pub(crate) struct Latencies(Vec<u64>);

impl Default for Latencies {
    fn default() -> Self {
        Self(vec![0; CLASSES])
    }
}

impl Latencies {
    pub(crate) fn record(&mut self, time: Duration) {
        self.0[class_of(time)] += 1;
    }

    /// What was recorded after `earlier` was copied from it.
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        Self(
            self.0
                .iter()
                .zip(&earlier.0)
                .map(|(now, then)| now - then)
                .collect(),
        )
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.iter().sum()
    }

    /// How many lie in the classes above that of `time`.
    pub(crate) fn slower_than(&self, time: Duration) -> u64 {
        self.0[class_of(time) + 1..].iter().sum()
    }

    /// Where the class of the 99th percentile begins; `None` of no times.
    pub(crate) fn p99(&self) -> Option<Duration> {
        let (beyond, mut seen) = (self.count() / 100, 0);
        let class = self.0.iter().rposition(|count| {
            seen += count;
            seen > beyond
        })?;
        Some(Duration::from_micros(1).mul_f64((class as f64 / PER_DOUBLING).exp2()))
    }
}

fn class_of(time: Duration) -> usize {
    (((time.as_secs_f64() * 1e6).log2() * PER_DOUBLING) as usize).min(CLASSES - 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_slowest_hundredth_lies_beyond_the_p99() {
        let mut all = Latencies::default();
        assert_eq!(all.p99(), None);
        all.record(Duration::MAX);
        let earlier = all.clone();
        for (millis, count) in [(0, 197), (10, 1), (50, 2)] {
            (0..count).for_each(|_| all.record(Duration::from_millis(millis)));
        }
        let later = all.since(&earlier);
        assert_eq!(later.p99().map(|time| time.as_millis()), Some(9));
        assert_eq!(later.slower_than(Duration::from_millis(10)), 2);
    }
}
