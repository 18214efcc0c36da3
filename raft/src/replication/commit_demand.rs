//! Tracks which followers are serving requests, and so need each new commit index immediately.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::watch;

use crate::consensus::RaftId;

/// A follower that waits for one index will probably wait for the next few too.
const ENTRIES_AHEAD: u64 = 4;

/// For each follower, the index up to which commits are sent without delay.
#[derive(Default)]
pub(crate) struct CommitDemand(Mutex<HashMap<RaftId, watch::Sender<u64>>>);

impl CommitDemand {
    /// Records that a read or write on `follower` waits until `index` is applied there.
    pub(crate) fn note(&self, follower: RaftId, index: u64) {
        let wanted = index.saturating_add(ENTRIES_AHEAD);
        if let Some(demand) = self.0.lock().get(&follower) {
            demand.send_modify(|demand| *demand = wanted.max(*demand));
        }
    }

    pub(super) fn subscribe(&self, follower: RaftId) -> watch::Receiver<u64> {
        let mut followers = self.0.lock();
        followers
            .entry(follower)
            .or_insert_with(|| watch::Sender::new(0))
            .subscribe()
    }
}
