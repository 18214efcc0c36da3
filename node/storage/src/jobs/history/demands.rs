//! Gathers the demands for space of all running nodes.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use raft_time::Age as _;
use raft_types::BucketId;

use crate::jobs::Shared;
use crate::node_report::{Demand, LIVE_WITHIN, NodeReport, SpaceDemand, SpaceReport};

/// Release 0.4.0 reports a demand for 30 seconds, so one that lasts longer has been raised again.
const UNFENCED_LASTS: Duration = Duration::from_secs(45);

/// A bucket is a heavy writer from one part in this many of the received bytes.
const WRITER_SHARE: u64 = 10;

/// Release 0.4.0 does not report received bytes. Each of its demands counts for at least this many.
const UNREPORTED_BYTES: u64 = 16 << 20;

#[derive(Default)]
pub(super) struct ClusterDemands {
    /// Oldest first.
    pub(super) demands: Vec<Demand>,
    received: BTreeMap<u64, u64>,
    /// The demands of nodes of release 0.4.0, fenced when they were first seen.
    unfenced: Vec<(Instant, Demand)>,
}

impl ClusterDemands {
    pub(super) fn refresh(&mut self, shared: &Shared) {
        let earlier = std::mem::take(self).unfenced;
        self.add(shared.backends.demands.report());
        let own = shared.metadata.session().id();
        for report in shared.metadata.handle().reports() {
            if report.session == own || report.age >= LIVE_WITHIN {
                continue;
            }
            if let Some(space) = SpaceReport::within(report.content.clone()) {
                self.add(space);
                continue;
            }
            for space in NodeReport::decode(report.content).about.space_demands {
                self.add_unfenced(space, &earlier, shared.metadata.applied_index());
            }
        }
        self.demands.sort_by_key(|demand| demand.fence);
    }

    fn add_unfenced(&mut self, space: SpaceDemand, earlier: &[(Instant, Demand)], applied: u64) {
        let known = earlier
            .iter()
            .find(|(at, known)| known.space == space && at.age() < UNFENCED_LASTS);
        if !space.is_unsent {
            *self.received.entry(space.bucket).or_default() += space.bytes.max(UNREPORTED_BYTES);
        }
        let demand = Demand {
            space,
            fence: known.map_or(applied, |(_, known)| known.fence),
            is_waiting: false,
        };
        let first_seen = known.map_or_else(raft_time::monotonic, |(at, _)| *at);
        self.unfenced.push((first_seen, demand.clone()));
        self.demands.push(demand);
    }

    fn add(&mut self, report: SpaceReport) {
        self.demands.extend(report.demands);
        for (bucket, bytes) in report.received_by_bucket {
            *self.received.entry(bucket).or_default() += bytes;
        }
    }

    /// The bytes that clients have sent in the last minute.
    pub(super) fn received(&self) -> u64 {
        self.received.values().sum()
    }

    pub(super) fn heavy_writers(&self) -> BTreeSet<BucketId> {
        let least = self.received().div_ceil(WRITER_SHARE);
        let heavy = self.received.iter().filter(|(_, bytes)| **bytes >= least);
        heavy.map(|(bucket, _)| BucketId(*bucket)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfenced_demand_keeps_its_first_fence_until_it_is_raised_again() {
        let mut earlier: Vec<(Instant, Demand)> = Vec::new();
        for (applied, fence) in [(1, 1), (2, 1), (3, 3)] {
            let mut cluster = ClusterDemands::default();
            cluster.add_unfenced(SpaceDemand::default(), &earlier, applied);
            assert_eq!(cluster.demands[0].fence, fence);
            earlier = cluster.unfenced;
            earlier[0].0 -= UNFENCED_LASTS / 2;
        }
    }

    #[test]
    fn heavy_writers_are_measured_over_all_nodes() {
        let mut cluster = ClusterDemands::default();
        for (bucket, bytes) in [(1, 1), (2, 800), (3, 60), (3, 60)] {
            cluster.add(SpaceReport {
                demands: Vec::new(),
                received_by_bucket: BTreeMap::from([(bucket, bytes)]),
            });
        }
        assert_eq!(
            cluster.heavy_writers(),
            BTreeSet::from([BucketId(2), BucketId(3)])
        );
    }
}
