//! The range of backend keys that a sweep covers.

use node_backend::capabilities::ListOrder;
use node_backend::{KeyError, KeyPrefix, Position};
use node_planner::{SweepReach, SweepTask};
use raft_types::{ClusterId, EpochId, Incarnation, IncarnationCounter, PhysicalKey};

/// The keys of one epoch, or of whole incarnations.
#[derive(Debug)]
pub(crate) struct SweepRange {
    cluster: ClusterId,
    /// The prefix of the backend.
    prefix: KeyPrefix,
    /// Only a listing by key may begin late and end early.
    order: ListOrder,
    within: Within,
}

#[derive(Debug)]
enum Within {
    Epoch(Incarnation, EpochId),
    Incarnation(Incarnation),
    Incarnations {
        /// The life of which the state knows, and those whose keys were met.
        met: Vec<Incarnation>,
        from: IncarnationCounter,
        until: IncarnationCounter,
    },
}

impl SweepRange {
    pub(crate) fn new(
        cluster: ClusterId,
        incarnation: Incarnation,
        task: &SweepTask,
        prefix: &KeyPrefix,
        order: ListOrder,
    ) -> Self {
        let within = match task.reach {
            SweepReach::Epoch => Within::Epoch(incarnation, task.epoch),
            SweepReach::EndedEpochs => Within::Incarnation(incarnation),
            SweepReach::Lives { until } => Within::Incarnations {
                met: vec![incarnation],
                from: incarnation.counter,
                until,
            },
        };
        Self {
            cluster,
            prefix: prefix.clone(),
            order,
            within,
        }
    }

    /// The folder that is listed.
    pub(crate) fn prefix(&self) -> Result<KeyPrefix, KeyError> {
        match &self.within {
            Within::Epoch(incarnation, epoch) => {
                let below = PhysicalKey::epoch_prefix(self.cluster, *incarnation, *epoch);
                KeyPrefix::parse(&format!("{}{below}", self.prefix))
            }
            Within::Incarnation(incarnation) => {
                let below = PhysicalKey::life_prefix(self.cluster, *incarnation);
                KeyPrefix::parse(&format!("{}{below}", self.prefix))
            }
            // The tags of lives of which the state has never heard are not known.
            Within::Incarnations { .. } => Ok(self.prefix.home()),
        }
    }

    /// Where in it the listing begins.
    pub(crate) fn begin(&self) -> Option<Position> {
        match &self.within {
            Within::Epoch(..) | Within::Incarnation(_) => None,
            Within::Incarnations { from, .. } => (self.order == ListOrder::ByKey).then(|| Position {
                key: self.bound(*from),
                id: None,
            }),
        }
    }

    /// Whether nothing of the range comes after a position.
    pub(crate) fn is_past(&self, position: &Position) -> bool {
        match &self.within {
            Within::Epoch(..) | Within::Incarnation(_) => false,
            Within::Incarnations { until, .. } => {
                self.order == ListOrder::ByKey && position.key >= self.bound(*until)
            }
        }
    }

    fn bound(&self, incarnation: IncarnationCounter) -> String {
        format!(
            "{}{}",
            self.prefix,
            PhysicalKey::lives_from(self.cluster, incarnation)
        )
    }

    /// The attempt that lies under a key, where that is strictly one of the range.
    pub(crate) fn attempt(&mut self, key: &str) -> Option<PhysicalKey> {
        let physical: PhysicalKey = key.strip_prefix(self.prefix.as_str())?.parse().ok()?;
        if physical.cluster != self.cluster {
            return None;
        }
        let actual = physical.incarnation;
        match &mut self.within {
            Within::Epoch(incarnation, epoch) => {
                (actual == *incarnation && physical.epoch == *epoch).then_some(physical)
            }
            Within::Incarnation(incarnation) => (actual == *incarnation).then_some(physical),
            Within::Incarnations { met, from, until } => {
                if actual.counter < *from || actual.counter >= *until {
                    return None;
                }
                if !met.contains(&actual) {
                    met.push(actual);
                }
                Some(physical)
            }
        }
    }

    /// The folders that may be empty after the sweep.
    pub(crate) fn folders(&self) -> Vec<String> {
        let below = match &self.within {
            Within::Epoch(incarnation, epoch) => {
                vec![PhysicalKey::epoch_prefix(self.cluster, *incarnation, *epoch)]
            }
            Within::Incarnation(incarnation) => vec![PhysicalKey::life_prefix(self.cluster, *incarnation)],
            Within::Incarnations { met, .. } => {
                let folder = |incarnation: &Incarnation| PhysicalKey::life_prefix(self.cluster, *incarnation);
                met.iter().map(folder).collect()
            }
        };
        below
            .into_iter()
            .map(|below| format!("{}{below}", self.prefix))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_listing_by_key_is_cut_to_the_lives_that_are_swept() {
        let counter = IncarnationCounter(1);
        let until = IncarnationCounter(2);
        let task = SweepTask {
            reach: SweepReach::Lives { until },
            ..SweepTask::ended_epochs(counter)
        };
        let incarnation = Incarnation { counter, tag: 7 };
        for (order, is_cut) in [(ListOrder::ByKey, true), (ListOrder::Unordered, false)] {
            let range = SweepRange::new(ClusterId([1; 16]), incarnation, &task, &KeyPrefix::root(), order);
            assert_eq!(range.begin().is_some(), is_cut);
            assert_eq!(range.is_past(&Position::after_key(range.bound(until))), is_cut);
        }
    }
}
