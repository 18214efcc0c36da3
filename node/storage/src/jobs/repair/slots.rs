//! Weighted concurrency limits: several transfers of small replicas between node disks share one slot.
//!
//! Such a transfer mostly waits for disk and log syncs, which concurrent transfers share. Their calls to other
//! nodes travel in batches.

use std::collections::BTreeMap;
use std::sync::Arc;

use node_common::ReplicationSettings;
use node_planner::repair::Action;
use parking_lot::Mutex;
use raft_types::BackendId;
use raft_types::records::BlobRecord;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::replicas::Backends;

/// The permits of one slot.
pub(super) const SLOT: u32 = 8;

/// The largest small replica. Small replicas pass through the leader, so this bounds the load on its link.
pub(super) const SMALL_BYTES: u64 = node_backend::disk::MAX_BATCHED_BYTES;

#[derive(Clone, Debug)]
pub(super) struct WeightedSlots(Arc<Semaphore>);

impl WeightedSlots {
    pub(super) fn new(slots: usize) -> Self {
        let permits = slots.saturating_mul(SLOT as usize).min(Semaphore::MAX_PERMITS);
        Self(Arc::new(Semaphore::new(permits)))
    }

    /// Always `Some`, because the semaphore is never closed.
    pub(super) async fn acquire(&self, weight: u32) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).acquire_many_owned(weight).await.ok()
    }
}

/// The transfer slots of each node disk, and under `None` those that the whole cluster shares.
#[derive(Clone, Debug, Default)]
pub(super) struct TransferSlots {
    concurrency: usize,
    by_disk: Arc<Mutex<BTreeMap<Option<BackendId>, WeightedSlots>>>,
}

impl TransferSlots {
    pub(super) fn new(concurrency: usize) -> Self {
        Self {
            concurrency,
            ..Self::default()
        }
    }

    pub(super) fn of(&self, disk: Option<BackendId>) -> WeightedSlots {
        let mut by_disk = self.by_disk.lock();
        by_disk
            .entry(disk)
            .or_insert_with(|| WeightedSlots::new(self.concurrency))
            .clone()
    }
}

/// The disk that `action` copies to or verifies, and the bytes. `None` unless it involves only node disks.
pub(super) fn disk_request(
    backends: &Backends,
    action: &Action,
    record: &BlobRecord,
) -> Option<(BackendId, u64)> {
    let policy = backends.policy();
    let is_disk = |backend| {
        backends.get(backend).is_some_and(|attached| {
            let mut all = policy.backends.iter();
            all.any(|listed| listed.node.is_some() && listed.name == **attached.backend.name())
        })
    };
    let mut requests = action.reads(record);
    requests.extend(action.writes(record));
    let is_on_disks =
        matches!(action, Action::Step(_)) && requests.iter().all(|(backend, _)| is_disk(*backend));
    requests.pop().filter(|_| is_on_disks)
}

/// Whether `concurrency` is an exact limit for the whole cluster: the operator has lowered it, or clients come first.
pub(super) fn is_exact(concurrency: usize, share: f64, is_urgent: bool) -> bool {
    concurrency < ReplicationSettings::default().concurrency || (share < 1.0 && !is_urgent)
}

/// The permits of a small transfer.
pub(super) fn small_weight(concurrency: usize, share: f64, is_urgent: bool) -> u32 {
    if is_exact(concurrency, share, is_urgent) {
        return SLOT;
    }
    // Urgent work never pauses, so the share limits its concurrency instead.
    (1..SLOT)
        .find(|weight| f64::from(*weight) * share >= 1.0)
        .unwrap_or(SLOT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_transfers_leave_clients_their_share() {
        let default = ReplicationSettings::default().concurrency;
        assert_eq!(small_weight(default, 1.0, false), 1);
        assert_eq!(small_weight(default, 0.25, false), SLOT);
        assert_eq!(small_weight(default, 0.25, true), 4);
        assert_eq!(small_weight(default, 0.01, true), SLOT);
    }
}
