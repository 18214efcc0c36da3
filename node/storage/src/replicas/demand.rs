//! The client writes that recently lacked space on this node, or nearly did. The leader shortens history only for these.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_time::Age as _;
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

/// A client's write.
#[derive(Clone, Copy)]
pub(crate) struct ClientWrite {
    pub(crate) bucket: BucketId,
    /// Whether its whole body has arrived.
    pub(crate) is_received: bool,
}

/// Ends with the size's order of magnitude and `is_unsent`, so that a body that can never fit, or was not sent, does not
/// hide another.
type WriteKind = (BucketId, StorageClass, u32, bool);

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
        let is_unsent = demand.as_ref().is_some_and(|demand| demand.is_unsent);
        let kind = (bucket, class, bytes.leading_zeros(), is_unsent);
        let mut demands = self.0.lock();
        demands.remove(&(bucket, class, bytes.leading_zeros(), true));
        demands.remove(&kind);
        let Some(demand) = demand else { return };
        let oldest = demands
            .iter()
            .min_by_key(|(_, (at, _))| *at)
            .map(|(kind, _)| *kind);
        if let Some(oldest) = oldest.filter(|_| demands.len() >= MAX_DEMANDS) {
            demands.remove(&oldest);
        }
        demands.insert(kind, (raft_time::monotonic(), demand));
    }

    /// The demand of a write that was just refused before its body, if it lacked space.
    pub(crate) fn unsent(&self, bucket: BucketId, class: StorageClass, bytes: u64) -> Option<SpaceDemand> {
        let kind = (bucket, class, bytes.leading_zeros(), true);
        self.0.lock().get(&kind).map(|(_, demand)| demand.clone())
    }

    pub(crate) fn report(&self) -> Vec<SpaceDemand> {
        let mut demands = self.0.lock();
        demands.retain(|_, (at, _)| at.age() < REPORTED_FOR);
        demands.values().map(|(_, demand)| demand.clone()).collect()
    }
}
