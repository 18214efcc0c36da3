//! Records the injected faults and the recovery times.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

/// Counts of faults that have happened, by their names, and the times until writes were served again.
#[derive(Debug, Clone, Default)]
pub struct Faults {
    fired: BTreeMap<&'static str, u64>,
    recoveries: BTreeMap<&'static str, Vec<Duration>>,
}

impl Faults {
    /// One more has happened.
    pub fn fired(&mut self, fault: &'static str) {
        *self.fired.entry(fault).or_default() += 1;
    }

    /// So long after a fault every node that was left served writes again.
    pub fn recovered(&mut self, fault: &'static str, after: Duration) {
        self.recoveries.entry(fault).or_default().push(after);
    }

    /// How often a fault has happened.
    pub fn count(&self, fault: &str) -> u64 {
        self.fired.get(fault).copied().unwrap_or(0)
    }

    /// All counts.
    pub fn counts(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.fired.iter().map(|(fault, count)| (*fault, *count))
    }

    /// The median and the longest time until writes were served again after a fault.
    pub fn recovery(&self, fault: &str) -> Option<(Duration, Duration)> {
        let mut all = self.recoveries.get(fault)?.clone();
        all.sort_unstable();
        Some((*all.get(all.len() / 2)?, *all.last()?))
    }

    /// Takes over what another run has counted.
    pub fn add(&mut self, other: Self) {
        for (fault, count) in other.fired {
            *self.fired.entry(fault).or_default() += count;
        }
        for (fault, times) in other.recoveries {
            self.recoveries.entry(fault).or_default().extend(times);
        }
    }
}

impl fmt::Display for Faults {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut separator = "";
        for (fault, count) in self.counts() {
            write!(f, "{separator}{count} × {fault}")?;
            if let Some((median, longest)) = self.recovery(fault) {
                write!(
                    f,
                    " (writes again after {} ms, at most {} ms)",
                    median.as_millis(),
                    longest.as_millis()
                )?;
            }
            separator = ", ";
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn faults_are_counted_and_the_slowest_recovery_is_shown() {
        let mut faults = Faults::default();
        faults.fired("a cut");
        let mut others = Faults::default();
        for millis in [300, 100, 200] {
            others.fired("a kill");
            others.recovered("a kill", Duration::from_millis(millis));
        }
        faults.add(others);
        assert_eq!((faults.count("a kill"), faults.count("nothing")), (3, 0));
        assert_eq!(
            faults.to_string(),
            "1 × a cut, 3 × a kill (writes again after 200 ms, at most 300 ms)"
        );
    }
}
