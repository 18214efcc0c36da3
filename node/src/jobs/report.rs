//! Sends the node report to the leader: read watermark, identified backends and node status.

use std::time::Duration;

use tokio::sync::watch;

use super::{Shared, next_turn};
use crate::node_report::NodeReport;

/// How often. Deletions wait for it, and a backend that is being attached.
const INTERVAL: Duration = Duration::from_millis(500);

pub(super) async fn run(shared: Shared, mut stopped: watch::Receiver<bool>) {
    let interval = INTERVAL.min(shared.times.tick);
    let mut told = None;
    while next_turn(&mut stopped, interval).await {
        if !shared.metadata.leads() {
            shared.itself.board.clear();
        }
        let report = shared.own_report();
        match shared.metadata.report(&report).await {
            Ok(()) => told = None,
            // Log once per cause, because every node fails to report while there is no leader.
            Err(error) if told.as_ref() == Some(&error) => {}
            Err(error) => {
                tracing::info!(%error, "failed to send the node report to the leader");
                told = Some(error);
            }
        }
    }
}

impl Shared {
    pub(super) fn own_report(&self) -> NodeReport {
        let attached = self.backends.all();
        let ours = attached.iter().filter(|attached| attached.takes_writes());
        NodeReport {
            horizon: self.metadata.horizon(),
            identified: ours.map(|attached| attached.id).collect(),
            failing: self.backends.failing(),
            about: self
                .itself
                .describe(self.metadata.applied_index(), self.keys.locked()),
        }
    }
}
