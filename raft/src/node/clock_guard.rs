//! The task that moves leadership away from a node with a skewed clock.

use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use raft_types::NodeName;
use tokio::sync::watch;

use crate::clock::{ClockVerdict, ComparedClock, PeerClocks};
use crate::handle::{MetadataHandle, Role};
use crate::telemetry::ClockMetrics;

/// Interval between clock checks. Stamping an entry also checks the clock.
const INTERVAL: Duration = Duration::from_millis(500);
/// Timeout for a transfer target to win its election, which it starts immediately.
const ELECTION_LIMIT: Duration = Duration::from_secs(2);
/// Checks between two transfer attempts. If no node can take over, frequent retries would only block writes.
const LOOKS_BETWEEN_TRIES: u32 = 20;

/// Watches the clock of a node.
pub(super) struct ClockGuard {
    pub(super) handle: MetadataHandle,
    pub(super) clock: ComparedClock,
    pub(super) clocks: Arc<PeerClocks>,
}

impl ClockGuard {
    /// Runs until the node stops.
    pub(super) async fn run(self, mut stopping: watch::Receiver<bool>) {
        let metrics = ClockMetrics::register();
        // A node without peers always starts with too few clocks, so do not log that.
        let mut said = if self.handle.shared().reach.is_some() {
            ClockVerdict::NotYet
        } else {
            ClockVerdict::TooFew
        };
        let mut pause = 0;
        loop {
            let verdict = self.clock.verdict();
            let now = self.clock.clock.now();
            let ahead = self.clocks.median_ahead(now, raft_time::monotonic());
            metrics.offset.set(ahead.unwrap_or(0) as f64 / -1000.0);
            metrics.trusted.set(if verdict.is_trusted() { 1.0 } else { 0.0 });
            if verdict != said {
                say(verdict, ahead);
                said = verdict;
            }
            pause = u32::saturating_sub(pause, 1);
            let leads = self.handle.leadership().borrow().role == Role::Leader;
            if verdict == ClockVerdict::Off && leads && pause == 0 {
                let heirs = self.clocks.agreeing(now, raft_time::monotonic());
                if !self.hand_over(&heirs).await {
                    tracing::warn!(
                        "no voter with a synchronized clock can become leader; cluster time is not advancing"
                    );
                }
                pause = LOOKS_BETWEEN_TRIES;
            }
            let stopped = stopping.wait_for(|&stopping| stopping);
            if tokio::time::timeout(INTERVAL, stopped).await.is_ok() {
                return;
            }
        }
    }
}

impl ClockGuard {
    /// Tries to transfer leadership to each voter in `heirs`. Returns whether it succeeded.
    async fn hand_over(&self, heirs: &[NodeName]) -> bool {
        let raft = &self.handle.shared().raft;
        let voters: Vec<u64> = {
            let server = raft.server_metrics();
            let server = server.borrow_watched();
            let members = server.membership_config.nodes();
            let heirs = members.filter(|(_, peer)| heirs.iter().any(|heir| heir.as_str() == peer.name));
            let voters: Vec<u64> = server.membership_config.voter_ids().collect();
            heirs
                .map(|(id, _)| *id)
                .filter(|id| voters.contains(id))
                .collect()
        };
        for heir in voters {
            if raft.trigger().transfer_leader(heir).await.is_err() {
                return false;
            }
            let mut leadership = self.handle.leadership();
            let moved = leadership.wait_for(|now| now.role != Role::Leader && now.leader.is_some());
            if let Ok(Ok(_)) = tokio::time::timeout(ELECTION_LIMIT, moved).await {
                return true;
            }
        }
        false
    }
}

fn say(verdict: ClockVerdict, ahead: Option<i64>) {
    let others_ahead_ms = ahead.unwrap_or(0);
    match verdict {
        ClockVerdict::NotYet => {}
        ClockVerdict::Agrees => tracing::info!("local clock agrees with the other clocks"),
        ClockVerdict::TooFew => {
            tracing::warn!("fewer than three clocks to compare; skew of the local clock cannot be detected");
        }
        ClockVerdict::Off => tracing::error!(
            others_ahead_ms,
            "local clock is skewed; this node will not advance cluster time, and yields leadership if \
             another node can lead"
        ),
        ClockVerdict::NoMajority => tracing::error!(
            others_ahead_ms,
            "no majority of clocks agrees; cluster time is not advancing and age-based deletion is paused"
        ),
    }
}
