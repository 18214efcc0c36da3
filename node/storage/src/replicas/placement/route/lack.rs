//! The space that a client's write lacks on its route.

use node_planner::{Availability, Candidate};
use raft_types::{BackendId, BucketId};

use super::WriteRoute;
use crate::node_report::SpaceDemand;
use crate::replicas::placement::demand::max_headroom;

/// An allowance for a replica's footer and its last block.
const OVERHEAD: u64 = 4096;

/// An estimate of the size of one replica of a body of `bytes` bytes.
pub(super) fn stored_estimate(bytes: u64) -> u64 {
    bytes.saturating_add(bytes / 256 + OVERHEAD)
}

impl WriteRoute {
    /// An estimate of the size of one replica.
    pub(crate) fn stored_bytes(&self) -> u64 {
        stored_estimate(self.bytes)
    }

    /// The replication factor, as far as the backends that are up allow it.
    pub(crate) fn possible_replicas(&self) -> usize {
        self.factor().min(self.writable().count())
    }

    /// Whether the backends that are up have space for as few replicas as the policy accepts.
    pub(crate) fn has_space(&self) -> bool {
        !self.is_metadata_full
            && self.suffice(self.fewest_with_space(), &|one| {
                self.fits(one, self.stored_bytes())
            })
    }

    /// Whether the backends that are up would do, but for their space.
    pub(crate) fn lacks_only_space(&self) -> bool {
        !self.has_space() && self.suffice(self.fewest_with_space(), &|_| true)
    }

    /// The demand for the replicas that have no place.
    pub(crate) fn lack(&self, bucket: BucketId) -> Option<SpaceDemand> {
        let bytes = self.stored_bytes();
        if self.is_metadata_full {
            return Some(SpaceDemand::for_metadata(bucket, bytes));
        }
        self.demand(bucket, bytes, &|one| self.fits(one, bytes))
    }

    /// The demand for the replicas, if the write would fail for them even with space for its metadata.
    pub(crate) fn lack_beyond_metadata(&self, bucket: BucketId) -> Option<SpaceDemand> {
        let bytes = self.stored_bytes();
        let fits = |one: &Candidate| self.fits(one, bytes);
        self.demand(bucket, bytes, &fits)
            .filter(|_| !self.suffice(self.fewest_with_space(), &fits))
    }

    /// The demand for headroom, if so many writes like this one would leave less than its maximum.
    pub(crate) fn lack_of_headroom(&self, bucket: BucketId, writes: u64) -> Option<SpaceDemand> {
        let bytes = self.stored_bytes().saturating_mul(writes);
        self.demand(bucket, 0, &|one| {
            self.fits(one, bytes.saturating_add(one.quota.map_or(0, max_headroom)))
        })
    }

    /// The demand for headroom, if only these backends have space.
    pub(crate) fn lack_beside(&self, bucket: BucketId, holders: &[BackendId]) -> Option<SpaceDemand> {
        self.demand(bucket, 0, &|one| holders.contains(&one.backend))
    }

    /// The demand for the disks among `refused` whose usage may not show yet that they are full. One that keeps
    /// refusing has had time to report, so it has a limit that freeing space is not known to lift.
    pub(crate) fn unreported_lack(&self, bucket: BucketId, refused: &[BackendId]) -> Option<SpaceDemand> {
        let is_unreported = |id: BackendId| {
            refused.contains(&id)
                && self.backends.are_disks([id].into_iter())
                && !self.backends.condition(id).is_full
        };
        self.demand(bucket, self.stored_bytes(), &|one| !is_unreported(one.backend))
    }

    /// Whether space on these backends would let the write succeed, or bring it closer to `write_copies`.
    pub(crate) fn gains_from(&self, freed: &[BackendId]) -> bool {
        let fits_now = |one: &Candidate| self.fits(one, self.stored_bytes());
        let fits_then = |one: &Candidate| fits_now(one) || freed.contains(&one.backend);
        let possible = self.writable().filter(|one| fits_then(one)).count();
        let replicas = possible.min(self.write_copies()).max(self.fewest_with_space());
        self.suffice(replicas, &fits_then) && !self.suffice(replicas, &fits_now)
    }

    fn demand(&self, bucket: BucketId, bytes: u64, fits: &dyn Fn(&Candidate) -> bool) -> Option<SpaceDemand> {
        let replicas = self.possible_replicas().max(self.fewest_with_space());
        if self.suffice(replicas, fits) || !self.suffice(replicas, &|_| true) {
            return None;
        }
        let (roomy, mut full): (Vec<&Candidate>, Vec<_>) = self.writable().partition(|one| fits(one));
        let completes =
            |added: &&Candidate| self.suffice(replicas, &|one| fits(one) || one.backend == added.backend);
        if full.iter().any(completes) {
            full.retain(completes);
        }
        Some(SpaceDemand {
            bucket: bucket.0,
            backends: full.iter().map(|one| one.backend.0).collect(),
            missing: replicas.saturating_sub(roomy.len()).max(1) as u32,
            bytes,
            is_unsent: false,
        })
    }

    fn suffice(&self, replicas: usize, fits: &dyn Fn(&Candidate) -> bool) -> bool {
        self.writable().filter(|one| fits(one)).count() >= replicas
            && self.is_spread(|id| self.writable().any(|one| one.backend == id && fits(one)))
    }

    fn fits(&self, candidate: &Candidate, bytes: u64) -> bool {
        let stranded = self.stranded.iter().find(|(id, _)| *id == candidate.backend);
        candidate.has_room(bytes.saturating_add(stranded.map_or(0, |(_, reserved)| *reserved)))
    }

    fn writable(&self) -> impl Iterator<Item = &Candidate> {
        self.active().filter(|one| one.availability != Availability::Down)
    }
}
