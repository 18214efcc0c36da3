//! Weighted concurrency limits: several transfers of small replicas between node disks share one slot.
//!
//! Such a transfer mostly waits for disk and log syncs, which concurrent transfers share.

use std::sync::Arc;

use node_common::ReplicationSettings;
use node_planner::repair::Action;
use raft_types::records::BlobRecord;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::replicas::Backends;

/// The permits of one slot.
pub(super) const SLOT: u32 = 8;

/// The largest small replica. Small replicas pass through the leader, so this bounds the load on its link.
const SMALL_BYTES: u64 = 8 << 10;

#[derive(Clone, Debug)]
pub(super) struct Slots(Arc<Semaphore>);

impl Slots {
    pub(super) fn new(slots: usize) -> Self {
        let permits = slots.saturating_mul(SLOT as usize).min(Semaphore::MAX_PERMITS);
        Self(Arc::new(Semaphore::new(permits)))
    }

    /// Always `Some`, because the semaphore is never closed.
    pub(super) async fn acquire(&self, weight: u32) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.0).acquire_many_owned(weight).await.ok()
    }
}

/// Whether `action` copies or verifies a small replica, and only on node disks.
pub(super) fn is_small(backends: &Backends, action: &Action, record: &BlobRecord) -> bool {
    let policy = backends.policy();
    let is_disk = |backend| {
        backends.get(backend).is_some_and(|attached| {
            let mut all = policy.backends.iter();
            all.any(|listed| listed.node.is_some() && listed.name == **attached.backend.name())
        })
    };
    let mut requests = action.reads(record).into_iter().chain(action.writes(record));
    matches!(action, Action::Step(_))
        && requests.all(|(backend, bytes)| bytes <= SMALL_BYTES && is_disk(backend))
}

/// The permits of a small transfer. It takes a whole slot if the operator has lowered the concurrency.
pub(super) fn small_weight(concurrency: usize, share: f64, is_urgent: bool) -> u32 {
    if concurrency < ReplicationSettings::default().concurrency || (share < 1.0 && !is_urgent) {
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
