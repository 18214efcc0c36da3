//! Weighted random placement on disks, for `spread`. If the emptiest disk always came first, a new disk would receive
//! every write and limit the cluster to its speed.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::sync::atomic::{AtomicU64, Ordering};

use node_planner::Candidate;
use raft_types::BackendId;

use super::view::BackendView;

/// Until a disk has this many replicas, chance would fill the disks too unevenly.
const FEW_REPLICAS: u64 = 64;
/// How far a local disk's utilization may differ from the mean, relative to it, for the disk to come first.
const LOCAL_TOLERANCE: f64 = 1.0 / 32.0;
/// Below this fraction of the mean utilization, a disk counts as new.
const NEW_BELOW: f64 = 0.75;
/// About the size from which a replica gets its own file.
const PACKED_BELOW: u64 = 64 << 10;

/// The seed of the draw for a body of `bytes`. Small bodies at one log index go to the same disks, where they share a
/// sync of the pack. All others are spread, including multipart uploads, which are placed with a length of 0.
pub(super) fn seed_for(bytes: u64, applied: u64, draws: &AtomicU64) -> u64 {
    let shared = applied << 32;
    if (1..PACKED_BELOW).contains(&bytes) {
        return shared;
    }
    shared ^ draws.fetch_add(1, Ordering::Relaxed)
}

#[derive(Clone, Copy, Debug)]
struct Space {
    used: f64,
    free: f64,
}

impl Space {
    fn size(self) -> f64 {
        self.used + self.free
    }

    fn utilization(self) -> f64 {
        self.used / self.size()
    }
}

/// The space of the backends that are disks.
#[derive(Debug, Default)]
pub(crate) struct DiskWeights(BTreeMap<BackendId, Space>);

impl DiskWeights {
    pub(crate) fn new(survey: &[BackendView]) -> Self {
        if survey.iter().all(|view| view.counters.replicas < FEW_REPLICAS) {
            return Self::default();
        }
        let disks = survey.iter().filter_map(|view| {
            let quota_left = view.quota_left().unwrap_or(u64::MAX);
            let free = view.disk?.usable.min(quota_left).max(1) as f64;
            let used = view.used() as f64;
            Some((view.id, Space { used, free }))
        });
        Self(disks.collect())
    }

    /// Orders the writable candidates by priority sampling, weighted by free space. `None` unless all are disks.
    ///
    /// `local` disks of average utilization come first, which saves sending a replica over the network.
    pub(crate) fn draw(&self, candidates: &[Candidate], local: &[BackendId], seed: u64) -> Option<DiskOrder> {
        let mut disks = Vec::new();
        for candidate in candidates.iter().filter(|candidate| candidate.takes(0)) {
            disks.push((candidate.backend, *self.0.get(&candidate.backend)?));
        }
        let total: f64 = disks.iter().map(|(_, space)| space.utilization()).sum();
        let mean = total / disks.len() as f64;
        // A large disk among few may need a replica of every blob. Each draw that it misses then strands space on it.
        let capacity: f64 = disks.iter().map(|(_, space)| space.size()).sum();
        let large = 1.1 * capacity / disks.len().min(4) as f64;
        disks.sort_by_cached_key(|(id, space)| {
            let lags = space.size() > large && (NEW_BELOW * mean..mean).contains(&space.utilization());
            let is_favoured =
                local.contains(id) && (space.utilization() - mean).abs() <= mean * LOCAL_TOLERANCE;
            let random = BuildHasherDefault::<DefaultHasher>::default().hash_one((seed, id.0));
            // The bits of positive floats sort like their values.
            (!lags, !is_favoured, (random as f64 / space.free).to_bits())
        });
        Some(DiskOrder(disks.into_iter().map(|(id, _)| id).collect()))
    }
}

/// The outcome of one draw.
#[derive(Clone, Debug)]
pub(crate) struct DiskOrder(Vec<BackendId>);

impl DiskOrder {
    /// The candidates with ranks that make `pack` follow this order. Failure domains and health still come first.
    pub(crate) fn rank(&self, candidates: &[Candidate]) -> Vec<Candidate> {
        let mut ranked = candidates.to_vec();
        for candidate in &mut ranked {
            let place = self.0.iter().position(|id| *id == candidate.backend);
            candidate.rank = place.map_or(u32::MAX, |place| place as u32);
        }
        ranked
    }
}

#[cfg(test)]
mod tests {
    use node_planner::{FailureDomain, Placement};

    use super::*;

    /// How many of 1,000 writes of two replicas reach each disk of size 100. The last disk is local.
    fn writes(used: [f64; 4], domains: [u32; 4]) -> [u32; 4] {
        let ids = [0, 1, 2, 3].map(BackendId);
        let spaces = used.map(|used| Space {
            used,
            free: 100.0 - used,
        });
        let weights = DiskWeights(ids.into_iter().zip(spaces).collect());
        let candidates = ids.map(|id| Candidate {
            domain: FailureDomain::single_machine(domains[id.0 as usize]),
            ..Candidate::new(id)
        });
        let placement = Placement {
            copies: 2,
            ..Placement::default()
        };
        let mut counts = [0; 4];
        for seed in 0..1_000 {
            let order = weights.draw(&candidates, &ids[3..], seed).unwrap();
            for id in node_planner::place(&order.rank(&candidates), &placement) {
                counts[id.0 as usize] += 1;
            }
        }
        counts
    }

    #[test]
    fn a_new_disk_gets_more_writes_but_all_only_for_its_domain() {
        let with_new = [50.0, 50.0, 50.0, 0.0];
        let counts = writes(with_new, [0, 1, 2, 3]);
        assert!((700..900).contains(&counts[3]), "{counts:?}");
        assert_eq!(writes(with_new, [0, 0, 0, 3])[3], 1_000);
    }

    #[test]
    fn a_disk_as_large_as_the_others_together_fills_with_them() {
        let ids = [0, 1, 2].map(BackendId);
        let spaces = [1.0, 1.0, 2.0].map(|size| Space {
            used: 32.0 * size,
            free: 1_000.0 * size,
        });
        let mut weights = DiskWeights(ids.into_iter().zip(spaces).collect());
        let candidates = ids.map(Candidate::new);
        for seed in 0..1_900 {
            let order = weights.draw(&candidates, &[], seed).unwrap();
            for id in &order.0[..2] {
                let space = weights.0.get_mut(id).unwrap();
                space.used += 1.0;
                space.free -= 1.0;
            }
        }
        assert!(weights.0[&ids[2]].free < 110.0, "{weights:?}");
    }

    #[test]
    fn a_local_disk_of_average_utilization_comes_first() {
        assert_eq!(writes([50.0; 4], [0, 1, 2, 3])[3], 1_000);
    }

    #[test]
    fn only_small_bodies_at_one_index_share_their_disks() {
        let draws = AtomicU64::new(0);
        let seed = |bytes, applied| seed_for(bytes, applied, &draws);
        assert_eq!(seed(100, 7), seed(4096, 7));
        assert_ne!(seed(100, 7), seed(100, 8));
        for bytes in [0, PACKED_BELOW] {
            let first = seed(bytes, 7);
            assert_ne!(seed(bytes, 7), first);
        }
    }
}
