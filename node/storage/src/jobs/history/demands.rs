//! Gathers the demands for space of all running nodes.

use std::collections::{BTreeMap, BTreeSet};

use raft_types::BucketId;

use crate::jobs::Shared;
use crate::node_report::{Demand, LIVE_WITHIN, SpaceReport};

/// A bucket is a heavy writer from one part in this many of the received bytes.
const WRITER_SHARE: u64 = 10;

#[derive(Default)]
pub(super) struct ClusterDemands {
    /// Oldest first.
    pub(super) demands: Vec<Demand>,
    received: BTreeMap<u64, u64>,
}

impl ClusterDemands {
    pub(super) fn refresh(&mut self, shared: &Shared) {
        *self = Self::default();
        self.add(shared.backends.demands.report());
        let own = shared.metadata.session().id();
        for report in shared.metadata.handle().reports() {
            if report.session == own || report.age >= LIVE_WITHIN {
                continue;
            }
            self.add(SpaceReport::within(report.content).unwrap_or_default());
        }
        self.demands.sort_by_key(|demand| demand.fence);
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
