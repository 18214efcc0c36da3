//! Threshold for the repair safety stop: so many suspect replicas that a faulty node or backend is the likelier
//! cause.

use std::collections::BTreeSet;

use raft_types::{BlobId, MillisUtc};

/// The time over which suspicions are counted: an hour.
pub const SUSPICION_WINDOW_MILLIS: u64 = 60 * 60 * 1000;

/// Up to this many suspects never trigger the safety stop: in a small cluster a single one exceeds one per cent.
const ALWAYS_TOLERATED: u64 = 32;

/// More suspects than this always trigger the safety stop, which bounds memory use.
const MOST_TOLERATED: u64 = 100_000;

/// The blobs that were suspected within the window, mended since or not.
#[derive(Debug, Default)]
pub struct Suspicions {
    by_age: BTreeSet<(MillisUtc, BlobId)>,
    blobs: BTreeSet<BlobId>,
}

impl Suspicions {
    /// Adds work rows and drops all that were created at or before `since`. Each blob counts once, so one that is
    /// read repeatedly over a bad link does not trigger the safety stop.
    pub fn observe(&mut self, rows: &[(MillisUtc, BlobId)], since: MillisUtc) {
        for (arose, blob) in rows {
            if self.blobs.insert(*blob) {
                self.by_age.insert((*arose, *blob));
            }
        }
        while let Some((arose, blob)) = self.by_age.first().copied()
            && (arose <= since || self.count() > MOST_TOLERATED + 1)
        {
            self.by_age.pop_first();
            self.blobs.remove(&blob);
        }
    }

    /// How many there are.
    pub fn count(&self) -> u64 {
        self.blobs.len() as u64
    }

    /// Whether they are more than one per cent of so many replicas.
    pub fn are_mass(&self, replicas: u64) -> bool {
        self.count() > (replicas / 100).clamp(ALWAYS_TOLERATED, MOST_TOLERATED)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(times: std::ops::RangeInclusive<u64>) -> Vec<(MillisUtc, BlobId)> {
        times
            .map(|time| (MillisUtc(time), BlobId(u128::from(time).to_be_bytes())))
            .collect()
    }

    #[test]
    fn a_mass_is_more_than_one_per_cent_and_more_than_a_few() {
        for (replicas, tolerated) in [(40, 32), (10_000, 100), (u64::MAX, MOST_TOLERATED)] {
            let mut suspicions = Suspicions::default();
            suspicions.observe(&rows(1..=tolerated), MillisUtc(0));
            suspicions.observe(&[(MillisUtc(9), rows(2..=2)[0].1)], MillisUtc(0));
            assert!(!suspicions.are_mass(replicas), "{replicas}");
            suspicions.observe(&rows(tolerated..=tolerated + 1), MillisUtc(0));
            assert!(suspicions.are_mass(replicas), "{replicas}");
            suspicions.observe(&rows(1..=1), MillisUtc(1));
            assert!(!suspicions.are_mass(replicas), "the oldest has left the window");
        }
    }
}
