//! Estimates whether the replicas and shards of draining backends fit on the backends of their storage classes.

use std::collections::{BTreeMap, BTreeSet};

use node_planner::Candidate;
use node_storage::jobs::goals;
use node_storage::replicas::Backends;
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::BackendId;
use raft_types::records::{BackendState, BlobRecord, Coding, Replica, ReplicaState};

const PAGE: usize = 1000;
/// Blob ids are random, so the first pages are a fair sample.
const PAGES: usize = 100;
/// Sets of targets that are checked on their own, smallest first. Each check reads all sets.
const MAX_SETS: usize = 256;

type BackendSet = BTreeSet<BackendId>;

/// Bytes that must move to some set of backends, and the bytes that these can take.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Shortfall {
    pub(crate) needed: u64,
    pub(crate) free: u64,
}

/// `None` if `backend` can be drained together with the backends that are already draining.
pub(crate) fn shortfall(
    view: &View,
    backends: &Backends,
    backend: BackendId,
) -> Result<Option<Shortfall>, Fault> {
    let goals = goals(backends, view, &backends.policy())?;
    let candidates = &goals.policies.default.backends;
    let mut demand = Demand::default();
    let mut stored = 0;
    for candidate in candidates {
        if candidate.backend == backend || candidate.state == BackendState::Draining {
            demand.leaving.insert(candidate.backend);
            stored += queries::backend_counters(view, candidate.backend)?.stored_bytes;
        }
    }
    let mut after = None;
    for _ in 0..PAGES {
        let page = queries::blobs_after(&view.for_scan(), after, PAGE)?;
        if page.is_empty() {
            return Ok(demand.shortfall(candidates, 1.0));
        }
        for (blob, record) in page {
            demand.add_blob(backends, &goals.of(&record).policy.backends, &record);
            after = Some(blob);
        }
    }
    Ok(demand.shortfall(candidates, stored as f64 / demand.examined.max(1) as f64))
}

#[derive(Default)]
struct Demand {
    leaving: BackendSet,
    /// Bytes of the examined blobs on the leaving backends.
    examined: u64,
    /// Bytes to move, by the backends that may take them.
    by_targets: BTreeMap<BackendSet, u64>,
    /// The most that each backend could take, at one replica or shard of each blob.
    ceilings: BTreeMap<BackendId, u64>,
}

impl Demand {
    fn add_blob(&mut self, backends: &Backends, candidates: &[Candidate], record: &BlobRecord) {
        let Some(content) = record.content.as_ref().filter(|_| record.is_live()) else {
            return;
        };
        let mut forms = BTreeMap::<Option<Coding>, Vec<&Replica>>::new();
        for replica in &record.replicas {
            if replica.state != ReplicaState::Removing {
                forms
                    .entry(replica.shard.map(|shard| shard.coding))
                    .or_default()
                    .push(replica);
            }
        }
        for (coding, replicas) in forms {
            let holders: BackendSet = replicas.iter().map(|replica| replica.backend).collect();
            let length = replicas[0].stored(content);
            let accepts_size = |target| backends.accepts_size(target, length);
            self.add(candidates, &holders, coding, length, accepts_size);
        }
    }

    /// Adds a blob's whole replicas, or its shards of one coding. Each has `length` bytes.
    fn add(
        &mut self,
        candidates: &[Candidate],
        holders: &BackendSet,
        coding: Option<Coding>,
        length: u64,
        accepts_size: impl Fn(BackendId) -> bool,
    ) {
        let moving = holders.intersection(&self.leaving).count();
        if moving == 0 {
            return;
        }
        self.examined += length * moving as u64;
        let (holding, vacant): (Vec<&Candidate>, Vec<&Candidate>) = candidates
            .iter()
            .filter(|other| other.state == BackendState::Active && !self.leaving.contains(&other.backend))
            .partition(|other| holders.contains(&other.backend));
        let mut targets = BackendSet::new();
        for target in vacant {
            let in_domain = holding
                .iter()
                .filter(|other| other.domain.zone == target.domain.zone)
                .count();
            if coding.is_none_or(|coding| in_domain < usize::from(coding.parity)) {
                targets.insert(target.backend);
            }
        }
        // A replica without any target is surplus: the caller has checked the number of backends.
        let bytes = length * moving.min(targets.len()) as u64;
        targets.retain(|target| accepts_size(*target));
        for target in &targets {
            *self.ceilings.entry(*target).or_default() += length;
        }
        *self.by_targets.entry(targets).or_default() += bytes;
    }

    /// Finds a set of backends that cannot take all the bytes that have no target outside it.
    fn shortfall(&self, candidates: &[Candidate], scale: f64) -> Option<Shortfall> {
        let scaled = |bytes: u64| (bytes as f64 * scale).round() as u64;
        let all: BackendSet = self.ceilings.keys().copied().collect();
        let mut sets: Vec<_> = self.by_targets.keys().collect();
        sets.sort_by_key(|set| set.len());
        sets.truncate(MAX_SETS);
        sets.push(&all);
        for set in sets {
            let confined = self
                .by_targets
                .iter()
                .filter(|(targets, _)| targets.is_subset(set));
            let needed: u64 = confined.map(|(_, bytes)| *bytes).sum();
            let mut free = 0_u64;
            for target in candidates.iter().filter(|target| set.contains(&target.backend)) {
                let unused = target
                    .quota
                    .map_or(u64::MAX, |quota| quota.saturating_sub(target.used));
                // Compare at the scale of the sample, where the ceilings are exact.
                free += self.ceilings[&target.backend].min((unused as f64 / scale) as u64);
            }
            if free < needed {
                return Some(Shortfall {
                    needed: scaled(needed),
                    free: scaled(free),
                });
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn shard_needs_space_in_a_vacant_domain() {
        let mut candidates = [0, 1, 2, 3, 4].map(|id| Candidate::new(BackendId(id)));
        candidates[3].domain = candidates[2].domain;
        candidates[4].quota = Some(100);
        let mut demand = Demand::default();
        demand.leaving.insert(BackendId(0));
        let holders = BackendSet::from([0, 1, 2].map(BackendId));
        demand.add(
            &candidates,
            &holders,
            Some(Coding { data: 2, parity: 1 }),
            100,
            |_| true,
        );
        assert_eq!(demand.shortfall(&candidates, 1.0), None);
        assert_eq!(
            demand.shortfall(&candidates, 2.0),
            Some(Shortfall {
                needed: 200,
                free: 100
            })
        );
    }
}
