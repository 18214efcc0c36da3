//! Confirms to the cluster that this node can unwrap bucket keys created by other nodes.

use std::time::Duration;

use super::runner::{Job, Scope, Turn};
use super::{AfterRecovery, JobError, Shared};
use crate::keys::Proved;

/// How often, while the state changes: the first upload into a bucket waits for it on every node.
const INTERVAL: Duration = Duration::from_millis(50);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct ProveKeys {
    /// The revision of the keys that was handled last.
    seen: Option<Proved>,
    /// The index that was applied before the last successful step.
    applied: Option<u64>,
}

impl Job for ProveKeys {
    const SCOPE: Scope = Scope::EveryNode("prove");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        tokio::time::sleep(INTERVAL).await;
        let mut applied = shared.metadata.applied();
        tokio::select! {
            _ = applied.wait_for(|index| Some(*index) != self.applied) => {}
            // A new session is in use only some time after it was applied.
            () = super::next_tick(IDLE_INTERVAL) => {}
        }
    }

    async fn step(&mut self, turn: &mut Turn) -> Result<(), JobError> {
        let applied = turn.shared.metadata.applied_index();
        self.seen = Some(turn.shared.keys.prove_pending(self.seen).await?);
        self.applied = Some(applied);
        Ok(())
    }
}
