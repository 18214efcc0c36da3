//! The task that keeps the log bounded.

use std::sync::Arc;
use std::time::Instant;

use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use raft_time::Age as _;
use raft_types::NodeId;

use crate::compaction::{CompactionLimits, Facts, plan};
use crate::consensus::RaftId;
use crate::error::Error;
use crate::log::LogStore;
use crate::snapshot::SnapshotStore;
use crate::state::StateStore;
use crate::state_machine::RaftCore;
use crate::tick::next_tick;

/// Periodically checks the log against its limits, and triggers snapshots and purges.
pub(super) struct Compactor {
    pub(super) raft: RaftCore,
    pub(super) log: LogStore,
    pub(super) state: Arc<StateStore>,
    pub(super) snapshots: Arc<SnapshotStore>,
    pub(super) limits: CompactionLimits,
    pub(super) node: RaftId,
}

impl Compactor {
    /// Runs until the core stops.
    pub(super) async fn run(self) {
        let mut check_at = tokio::time::Instant::now();
        let mut built: Option<(u64, Instant)> = None;
        let mut leads_since = None;
        let mut reported = Vec::new();
        loop {
            tokio::time::sleep_until(check_at).await;
            check_at = next_tick(self.limits.check_interval).deadline();
            let facts = self.facts(&mut built, &mut leads_since);
            let plan = plan(&self.limits, &facts);
            if plan.given_up != reported {
                for node in &plan.given_up {
                    tracing::error!(%node, log_bytes = facts.log_bytes, "a follower is too far behind to retain the log for it; it needs a snapshot");
                }
                reported = plan.given_up;
            }
            if !plan.waiting_for.is_empty() {
                tracing::debug!(nodes = ?plan.waiting_for, "retaining the log for followers that are catching up");
            }
            let mut done = Ok(());
            if plan.build_snapshot {
                done = self.raft.trigger().snapshot().await;
            }
            if let (Ok(()), Some(upto)) = (&done, plan.purge_to) {
                done = self.raft.trigger().purge_log(upto).await;
            }
            if done.is_err() {
                return;
            }
        }
    }

    fn facts(&self, built: &mut Option<(u64, Instant)>, leads_since: &mut Option<Instant>) -> Facts {
        let snapshot = self.snapshots.last().map(|last| last.index());
        if let Some(index) = snapshot
            && built.is_none_or(|(known, _)| known != index)
        {
            *built = Some((index, raft_time::monotonic()));
        }
        let extent = self.log.extent();
        Facts {
            applied: self.state.applied_index(),
            snapshot,
            snapshot_age: built.map(|(_, since)| since.age()),
            purged: extent.purged,
            log_bytes: extent.bytes,
            bytes_since_snapshot: snapshot.map_or(extent.bytes, |index| self.log.bytes_after(index)),
            byte_tail_start: self.log.start_of_tail(self.limits.keep_bytes),
            followers: self.followers(leads_since),
        }
    }

    /// The responsive followers and their matched indexes. For a follower that has never responded, the timeout starts
    /// when this node became the leader.
    fn followers(&self, leads_since: &mut Option<Instant>) -> Vec<(NodeId, Option<u64>)> {
        let metrics = self.raft.metrics();
        let metrics = metrics.borrow_watched();
        let Some(progress) = &metrics.replication else {
            *leads_since = None;
            return Vec::new();
        };
        let leads_for = leads_since.get_or_insert_with(raft_time::monotonic).age();
        let silent_for = |node: &RaftId| {
            let heard = metrics.heartbeat.as_ref()?.get(node)?.as_ref()?;
            Some(heard.elapsed())
        };
        progress
            .iter()
            .filter(|(node, _)| **node != self.node)
            .filter(|(node, _)| silent_for(node).unwrap_or(leads_for) < self.limits.away_after)
            .map(|(node, matched)| (NodeId(*node), matched.as_ref().map(|id| id.index())))
            .collect()
    }
}

/// Builds a snapshot that covers at least `index`, and returns its last index.
pub(super) async fn build_snapshot(raft: &RaftCore, index: u64) -> Result<u64, Error> {
    let stopped = |error: &dyn std::fmt::Display| Error::Core(error.to_string());
    let mut metrics = raft.metrics();
    raft.trigger().snapshot().await.map_err(|error| stopped(&error))?;
    loop {
        let (covered, running) = {
            let metrics = metrics.borrow_watched();
            (
                metrics.snapshot.map(|id| id.index()),
                metrics.running_state.clone(),
            )
        };
        running.map_err(|error| stopped(&error))?;
        if let Some(covered) = covered.filter(|covered| *covered >= index) {
            return Ok(covered);
        }
        metrics.changed().await.map_err(|error| stopped(&error))?;
    }
}
