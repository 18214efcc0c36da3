//! Rate-limits heartbeats to the followers that a read barrier does not need.
//!
//! openraft sends each barrier's heartbeat to every follower, although a majority confirms it. The fastest majority
//! gets every heartbeat. Those to the other followers are held back, and openraft merges the ones that queue up.
//!
//! A heartbeat is only ever sent later, which Raft cannot tell from a slow network. A wrong choice of majority
//! therefore costs latency and not safety.

use std::collections::{BTreeSet, HashMap};
use std::sync::OnceLock;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use openraft::type_config::alias::WatchReceiverOf;
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::consensus::{RaftId, TypeConfig};

/// The minimum time between heartbeats to a follower outside the fastest majority. A barrier waits about this much
/// longer when a follower in that majority stalls.
const SPARE_INTERVAL: Duration = Duration::from_millis(10);

type ServerMetrics = WatchReceiverOf<TypeConfig, RaftServerMetrics<TypeConfig>>;

/// Shared by the heartbeat clients of one node.
#[derive(Default)]
pub(crate) struct Pacer {
    server: OnceLock<ServerMetrics>,
    followers: Mutex<Followers>,
}

impl Pacer {
    /// Sets the source of the membership. No heartbeat is held back before this call.
    pub(crate) fn watch(&self, server: ServerMetrics) {
        self.server.get_or_init(|| server);
    }

    /// Waits until a heartbeat to `target` is due, and records it as sent.
    pub(super) async fn before_send(&self, target: RaftId) {
        if let Some(due) = self.hold(target) {
            tokio::time::sleep_until(due).await;
        }
        self.followers.lock().note_sent(target, Instant::now());
    }

    /// Records that `target` acknowledged its last heartbeat.
    pub(super) fn note_ack(&self, target: RaftId) {
        self.followers.lock().note_ack(target, Instant::now());
    }

    fn hold(&self, target: RaftId) -> Option<Instant> {
        let server = self.server.get()?.borrow_watched();
        let voter_sets = server.membership_config.membership().get_joint_config();
        self.followers
            .lock()
            .hold(target, server.id, voter_sets, Instant::now())
    }
}

#[derive(Default)]
struct Followers(HashMap<RaftId, Follower>);

struct Follower {
    last_sent: Instant,
    /// When the oldest heartbeat since the last acknowledgement was sent.
    unacked_since: Option<Instant>,
    last_round_trip: Duration,
    is_held: bool,
}

impl Follower {
    fn latency(&self, now: Instant) -> Duration {
        let waited = self.unacked_since.map_or(Duration::ZERO, |since| now - since);
        waited.max(self.last_round_trip)
    }
}

impl Followers {
    /// Holds back a heartbeat if every voter set has a faster majority without `target`. Returns when it is due.
    fn hold(
        &mut self,
        target: RaftId,
        leader: RaftId,
        voter_sets: &[BTreeSet<RaftId>],
        now: Instant,
    ) -> Option<Instant> {
        let follower = self.0.get(&target)?;
        let due = follower.last_sent + SPARE_INTERVAL;
        let latency = follower.latency(now);
        // Held followers do not count, so a majority is never held.
        let is_faster = |other: &Follower| !other.is_held && other.latency(now) < latency;
        let confirms = |id: &&RaftId| **id == leader || self.0.get(id).is_some_and(is_faster);
        let is_spare = voter_sets
            .iter()
            .all(|voters| voters.iter().filter(confirms).count() > voters.len() / 2);
        if !is_spare || due <= now {
            return None;
        }
        self.0.get_mut(&target)?.is_held = true;
        Some(due)
    }

    fn note_sent(&mut self, target: RaftId, now: Instant) {
        let follower = self.0.entry(target).or_insert(Follower {
            last_sent: now,
            unacked_since: None,
            last_round_trip: Duration::MAX,
            is_held: false,
        });
        follower.last_sent = now;
        follower.unacked_since.get_or_insert(now);
        follower.is_held = false;
    }

    fn note_ack(&mut self, target: RaftId, now: Instant) {
        if let Some(follower) = self.0.get_mut(&target) {
            follower.unacked_since = None;
            follower.last_round_trip = now - follower.last_sent;
        }
    }
}

#[cfg(test)]
mod tests;
