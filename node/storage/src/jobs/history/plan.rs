//! Turns demands for space into backends to collect early and history to evict.

use std::collections::{BTreeMap, BTreeSet};

use node_common::human;
use raft_machine::{Fault, history};
use raft_types::BackendId;

use crate::jobs::shortage::{SAMPLE, Unplaced};
use crate::node_report::Demand;
use crate::replicas::{BackendView, Cuts, Eviction, Need, Space, extend_cut, max_headroom};

pub(super) struct Planner {
    pub(super) eviction: Eviction,
    pub(super) survey: Vec<BackendView>,
    /// The reachable backends, those with the most space first.
    pub(super) spaces: Vec<Space>,
    /// The bytes that clients have sent in the last minute.
    pub(super) received: u64,
    pub(super) metadata_shortfall: u64,
}

/// The bytes of the replicas that these writes may put on a backend.
fn bytes_on(space: &Space, demands: &[Demand]) -> u64 {
    let demands = demands.iter().map(|demand| &demand.space);
    demands
        .filter(|demand| demand.backends.contains(&space.backend.0))
        .map(|demand| demand.bytes)
        .sum()
}

impl Planner {
    fn among(&self, backends: &[u32]) -> Vec<&Space> {
        let spaces = self.spaces.iter();
        spaces
            .filter(|space| backends.contains(&space.backend.0))
            .collect()
    }

    fn headroom(&self, space: &Space) -> u64 {
        self.received.min(max_headroom(space.capacity))
    }

    /// The space that jobs must leave to these writes.
    pub(super) fn kept_free(&self, demands: &[Demand]) -> BTreeMap<BackendId, u64> {
        let spaces = demands
            .iter()
            .flat_map(|demand| self.among(&demand.space.backends));
        spaces
            .map(|space| (space.backend, bytes_on(space, demands) + self.headroom(space)))
            .collect()
    }

    /// The backends whose garbage these writes need.
    pub(super) fn short_backends(&self, demands: &[Demand]) -> BTreeSet<BackendId> {
        let mut short = BTreeSet::new();
        for demand in demands {
            let spaces = self.among(&demand.space.backends);
            let roomy = spaces
                .iter()
                .filter(|space| space.free() >= bytes_on(space, demands) + self.headroom(space));
            if demand.is_waiting || roomy.count() < demand.space.missing as usize {
                short.extend(spaces.iter().map(|space| space.backend));
            }
            if demand.space.is_for_metadata() {
                short.extend(
                    self.survey
                        .iter()
                        .filter(|one| one.disk_lacks(0))
                        .map(|one| one.id),
                );
            }
        }
        short
    }

    /// The cuts for the oldest demand that costs history, and its place in `demands`. They include the bytes of the later
    /// demands, whose fences allow the same history.
    pub(super) fn for_writes(&self, demands: &[Demand]) -> Result<Option<(usize, Cuts)>, Fault> {
        for (place, demand) in demands.iter().enumerate() {
            let cuts = if demand.space.is_for_metadata() {
                self.for_metadata(demand)?
            } else {
                self.for_write(demand, &demands[place..])?
            };
            if !cuts.is_empty() {
                return Ok(Some((place, cuts)));
            }
        }
        Ok(None)
    }

    fn for_write(&self, demand: &Demand, served: &[Demand]) -> Result<Cuts, Fault> {
        let mut cuts = Cuts::new();
        let mut missing = demand.space.missing;
        for space in self.among(&demand.space.backends) {
            if missing == 0 || demand.space.bytes > space.capacity {
                continue;
            }
            let bytes = bytes_on(space, served);
            let headroom = self.headroom(space);
            // Each round costs a backup request, so the headroom is refilled only once half of it is used.
            if space.shortfall(bytes + headroom / 2) > 0 {
                let evicted = self
                    .eviction
                    .plan(&Need::on(space, bytes, headroom, demand.fence))?;
                if evicted.bytes < space.shortfall(demand.space.bytes).max(1) {
                    continue;
                }
                for (bucket, cut) in evicted.cuts {
                    extend_cut(&mut cuts, bucket, cut);
                }
            }
            missing -= 1;
        }
        Ok(cuts)
    }

    /// The store returns space only when it compacts, so one write evicts no more than was received.
    fn for_metadata(&self, demand: &Demand) -> Result<Cuts, Fault> {
        let mut need = Need::for_metadata(&self.survey, self.metadata_shortfall, demand.fence);
        need.required = need.required.min(demand.space.bytes);
        need.wanted = need.wanted.min(demand.space.bytes + self.received);
        Ok(self.eviction.plan(&need)?.cuts)
    }

    /// The cuts on the first backend that garbage alone does not give space for these files.
    pub(super) fn for_repair(&self, unplaced: &[Unplaced], fence: u64) -> Result<Cuts, Fault> {
        let fits = |file: &Unplaced, space: &Space| space.shortfall(file.bytes + self.headroom(space)) == 0;
        let mut blocked: Vec<_> = unplaced.iter().collect();
        blocked.retain(|file| {
            !self
                .among(&file.backends)
                .into_iter()
                .any(|space| fits(file, space))
        });
        for space in &self.spaces {
            let files = blocked
                .iter()
                .filter(|file| file.backends.contains(&space.backend.0));
            let sizes: Vec<_> = files.map(|file| file.bytes).collect();
            let Some(smallest) = sizes.iter().copied().min() else {
                continue;
            };
            let unsampled = if unplaced.len() < SAMPLE {
                0
            } else {
                max_headroom(space.capacity) / 4
            };
            let headroom = self.headroom(space);
            let bytes = sizes.iter().sum::<u64>() + headroom;
            let evicted = self.eviction.plan(&Need::on(space, bytes, unsampled, fence))?;
            if evicted.bytes >= space.shortfall(smallest + headroom) {
                return Ok(evicted.cuts);
            }
        }
        Ok(Cuts::new())
    }

    /// Names the largest history that is never shortened, if there is any.
    pub(super) fn refusal(&self) -> Result<Option<String>, Fault> {
        let Some((bucket, bytes)) = self.eviction.largest_protected() else {
            return Ok(None);
        };
        Ok(history::live_or_deleted_bucket(&self.eviction.view, bucket)?.map(|bucket| {
            format!(
                "writes are refused for lack of space, and protected history and snapshots are never shortened: bucket {} \
                 keeps {}; add space, or use `holdfast admin buckets history set` or `snapshots delete`",
                bucket.name,
                human::bytes(bytes)
            )
        }))
    }
}
