//! Turns demands for space into backends to collect early and history to evict.

use std::collections::{BTreeMap, BTreeSet};

use node_common::human;
use raft_machine::{Fault, history};
use raft_types::BackendId;

use crate::jobs::garbage::shortage::{SAMPLE, Unplaced};
use crate::node_report::Demand;
use crate::replicas::markers::DeletionWait;
use crate::replicas::{
    BackendView, EvictionPlanner, EvictionTarget, HistoryCuts, Space, extend_cut, max_headroom,
};

pub(super) struct Planner {
    pub(super) eviction: EvictionPlanner,
    pub(super) survey: Vec<BackendView>,
    /// The reachable backends, those with the most space first. Each has the highest capacity that recent reports allow.
    pub(super) spaces: Vec<Space>,
    /// The same backends by their last measurement alone.
    pub(super) measured: BTreeMap<BackendId, Space>,
    /// The disks on which writes cost no history until they have been measured again.
    pub(super) unconfirmed: BTreeSet<BackendId>,
    /// The backends on which evicted history would free nothing yet.
    pub(super) waiting: DeletionWait,
    /// The bytes that clients have sent in the last minute.
    pub(super) received: u64,
    pub(super) metadata_shortfall: u64,
}

/// The sizes of the replicas that these writes may put on a backend.
fn sizes_on(backend: BackendId, demands: &[Demand]) -> impl Iterator<Item = u64> {
    let demands = demands.iter().map(|demand| &demand.space);
    demands
        .filter(move |demand| demand.backends.contains(&backend.0))
        .map(|demand| demand.bytes)
}

fn bytes_on(space: &Space, demands: &[Demand]) -> u64 {
    sizes_on(space.backend, demands).sum()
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
    pub(super) fn for_writes(&self, demands: &[Demand]) -> Result<Option<(usize, HistoryCuts)>, Fault> {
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

    fn for_write(&self, demand: &Demand, served: &[Demand]) -> Result<HistoryCuts, Fault> {
        let mut cuts = HistoryCuts::new();
        let mut missing = demand.space.missing;
        for space in self.among(&demand.space.backends) {
            if missing == 0 || demand.space.bytes > space.capacity {
                continue;
            }
            // An unconfirmed disk keeps its turn, because it may turn out to have the space.
            if !self.unconfirmed.contains(&space.backend) {
                let sizes: Vec<_> = sizes_on(space.backend, served).collect();
                let Some(more) = self.for_write_on(space, demand, &sizes)? else {
                    continue;
                };
                for (bucket, cut) in more {
                    extend_cut(&mut cuts, bucket, cut);
                }
            }
            missing -= 1;
        }
        Ok(cuts)
    }

    /// As [`Self::make_space`], within the fence of a demand.
    ///
    /// The fence may hide a heavy writer's history, so that other buckets seem to be next. They pay for that only if this
    /// write itself lacks space. The headroom and the later writes are left to later demands, which reach that history.
    fn for_write_on(
        &self,
        space: &Space,
        demand: &Demand,
        sizes: &[u64],
    ) -> Result<Option<HistoryCuts>, Fault> {
        let headroom = self.headroom(space);
        let Some(mut cuts) = self.make_space(space, sizes, headroom, demand.fence)? else {
            return Ok(None);
        };
        let is_for_replica = demand.is_waiting || demand.space.bytes > 0;
        let lacks_space = is_for_replica && space.shortfall(demand.space.bytes) > 0;
        let writers = &self.eviction.writers;
        if lacks_space || cuts.keys().all(|bucket| writers.contains(bucket)) {
            return Ok(Some(cuts));
        }
        let applied = self.eviction.view.applied_index();
        if let Some(unfenced) = self.make_space(space, sizes, headroom, applied)? {
            cuts.retain(|bucket, _| unfenced.contains_key(bucket));
        }
        Ok(Some(cuts))
    }

    /// The cuts for those of the files that history can make space for, and for the headroom. `None` if it cannot help
    /// the first file.
    ///
    /// The last measurement decides which files can fit, and the higher capacity of `space` how much goes. So a report
    /// that lags can only make the cuts too small, which another round corrects.
    fn make_space(
        &self,
        space: &Space,
        sizes: &[u64],
        headroom: u64,
        fence: u64,
    ) -> Result<Option<HistoryCuts>, Fault> {
        let measured = self.measured.get(&space.backend).unwrap_or(space);
        // Each round costs a backup request, so the headroom is refilled only once half of it is used.
        let is_short = |bytes: u64| space.shortfall(bytes + headroom / 2) > 0;
        let total: u64 = sizes.iter().sum();
        if !is_short(total) {
            return Ok(Some(HistoryCuts::new()));
        }
        if self.waiting.contains(space.backend) {
            let fits = sizes.first().is_none_or(|size| *size <= space.free());
            return Ok(fits.then(HistoryCuts::new));
        }
        let available = self
            .eviction
            .plan(&EvictionTarget::on(measured, total, 0, fence))?
            .bytes;
        // A capacity of zero hides how much is missing from the reserve.
        let can_fit = |bytes: u64| measured.capacity > 0 && measured.shortfall(bytes) <= available;
        let mut bytes = 0;
        for (place, size) in sizes.iter().copied().enumerate() {
            if can_fit(bytes + size) {
                bytes += size;
            } else if place == 0 {
                return Ok(None);
            }
        }
        if !is_short(bytes) {
            return Ok(Some(HistoryCuts::new()));
        }
        let evicted = self
            .eviction
            .plan(&EvictionTarget::on(space, bytes, headroom, fence))?;
        Ok((evicted.bytes > 0).then_some(evicted.cuts))
    }

    /// The store returns space only when it compacts, so one write evicts no more than was received.
    fn for_metadata(&self, demand: &Demand) -> Result<HistoryCuts, Fault> {
        let mut need = EvictionTarget::for_metadata(&self.survey, self.metadata_shortfall, demand.fence);
        need.required = need.required.min(demand.space.bytes);
        need.wanted = need.wanted.min(demand.space.bytes + self.received);
        Ok(self.eviction.plan(&need)?.cuts)
    }

    /// The cuts on the first backend that garbage alone does not give space for these files.
    pub(super) fn for_repair(&self, unplaced: &[Unplaced], fence: u64) -> Result<HistoryCuts, Fault> {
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
            let mut sizes: Vec<_> = files.map(|file| file.bytes).collect();
            sizes.sort_unstable();
            let Some(smallest) = sizes.first_mut() else {
                continue;
            };
            // Repair leaves the headroom to clients, so no file fits without it.
            *smallest += self.headroom(space);
            let unsampled = if unplaced.len() < SAMPLE {
                0
            } else {
                max_headroom(space.capacity) / 4
            };
            if let Some(cuts) = self.make_space(space, &sizes, unsampled, fence)? {
                return Ok(cuts);
            }
        }
        Ok(HistoryCuts::new())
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
