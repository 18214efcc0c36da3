//! Tracks how long ago this process saw log entries applied. Uses the monotonic clock, so wall clock jumps cannot
//! distort ages.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Instant;

use node_planner::Sighting;
use parking_lot::Mutex;
use raft_types::{BackendId, EpochId};

use crate::jobs::millis;

/// Maximum number of sightings kept. Beyond it, every other one is dropped. An index between two sightings gets the
/// age of the later one, so dropping can only underestimate ages.
const SIGHTINGS: usize = 1_024;

/// What was seen when.
#[derive(Debug, Default)]
pub(crate) struct EntryAges {
    applied: Mutex<VecDeque<(u64, Instant)>>,
    sweeps: Mutex<BTreeMap<(BackendId, EpochId), Instant>>,
}

impl EntryAges {
    /// Notes that `applied` is applied, and says what was seen before.
    pub(crate) fn sightings(&self, applied: u64) -> Vec<Sighting> {
        let now = raft_time::aging();
        let mut seen = self.applied.lock();
        if seen.back().is_none_or(|(last, _)| *last < applied) {
            seen.push_back((applied, now));
            if seen.len() > SIGHTINGS {
                thin(&mut seen);
            }
        }
        let sighting = |(index, at): &(u64, Instant)| Sighting {
            index: *index,
            ago: millis(now.saturating_duration_since(*at)),
        };
        seen.iter().map(sighting).collect()
    }

    /// Notes which epochs a backend was swept of; how long ago each was noted first. Others are forgotten.
    pub(crate) fn swept(&self, backend: BackendId, epochs: Vec<EpochId>) -> BTreeMap<EpochId, u64> {
        let now = raft_time::aging();
        let mut seen = self.sweeps.lock();
        let present: BTreeSet<_> = epochs.iter().copied().collect();
        seen.retain(|(of, epoch), _| *of != backend || present.contains(epoch));
        let ago = |epoch: EpochId| {
            let at = *seen.entry((backend, epoch)).or_insert(now);
            (epoch, millis(now.saturating_duration_since(at)))
        };
        epochs.into_iter().map(ago).collect()
    }
}

/// Drops every other sighting, but not the last.
fn thin(seen: &mut VecDeque<(u64, Instant)>) {
    let last = seen.len() - 1;
    let mut place = 0;
    seen.retain(|_| {
        let kept = place % 2 == 0 || place == last;
        place += 1;
        kept
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_seen_is_remembered_in_a_bounded_space_and_by_rising_index() {
        let ages = EntryAges::default();
        for index in 1..=10 * SIGHTINGS as u64 {
            ages.sightings(index);
        }
        let again = ages.sightings(10 * SIGHTINGS as u64);
        assert!(again.len() <= SIGHTINGS);
        assert!(again.is_sorted_by(|a, b| a.index < b.index && a.ago >= b.ago));
        assert_eq!(again.first().map(|sighting| sighting.index), Some(1));
        assert_eq!(
            again.last().map(|sighting| sighting.index),
            Some(10 * SIGHTINGS as u64)
        );
    }

    #[test]
    fn an_epoch_is_forgotten_with_its_row_and_for_its_backend_alone() {
        let ages = EntryAges::default();
        let one = BackendId(1);
        let two = BackendId(2);
        ages.swept(one, vec![EpochId(1), EpochId(2)]);
        ages.swept(two, vec![EpochId(1)]);
        assert_eq!(ages.swept(one, vec![EpochId(2)]).len(), 1);
        let left: Vec<_> = ages.sweeps.lock().keys().copied().collect();
        assert_eq!(left, [(one, EpochId(2)), (two, EpochId(1))]);
    }
}
