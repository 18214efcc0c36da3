//! The client writes that recently lacked space on this node, or nearly did. The leader shortens history only for these.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_types::BucketId;
use raft_types::records::StorageClass;

use crate::node_report::SpaceDemand;

const REPORTED_FOR: Duration = Duration::from_secs(30);
const MAX_DEMANDS: usize = 32;
const MAX_HEADROOM: u64 = 4 << 30;

/// The free space below which writes are about to fail. It has to last until the collector has deleted more.
pub(crate) fn headroom(capacity: u64) -> u64 {
    (capacity / 32).min(MAX_HEADROOM)
}

/// The last part is the size's order of magnitude, so that a body that can never fit does not hide one that can.
type WriteKind = (BucketId, StorageClass, u32);

#[derive(Debug, Default)]
pub(crate) struct Demands(Mutex<BTreeMap<WriteKind, (Instant, SpaceDemand)>>);

impl Demands {
    /// Replaces the demand of the last similar write.
    pub(super) fn record(
        &self,
        bucket: BucketId,
        class: StorageClass,
        bytes: u64,
        demand: Option<SpaceDemand>,
    ) {
        let kind = (bucket, class, bytes.leading_zeros());
        let mut demands = self.0.lock();
        demands.remove(&kind);
        let Some(demand) = demand else { return };
        let oldest = demands
            .iter()
            .min_by_key(|(_, (at, _))| *at)
            .map(|(kind, _)| *kind);
        if let Some(oldest) = oldest.filter(|_| demands.len() >= MAX_DEMANDS) {
            demands.remove(&oldest);
        }
        demands.insert(kind, (Instant::now(), demand));
    }

    pub(crate) fn report(&self) -> Vec<SpaceDemand> {
        let mut demands = self.0.lock();
        demands.retain(|_, (at, _)| at.elapsed() < REPORTED_FOR);
        demands.values().map(|(_, demand)| demand.clone()).collect()
    }
}
