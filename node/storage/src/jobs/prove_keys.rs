//! Confirms to the cluster that this node can unwrap bucket keys created by other nodes.

use std::time::Duration;

use super::runner::{Job, Scope, Turn};
use super::{JobError, Shared};
use crate::keys::Proved;

/// How often: the first upload into a bucket waits for it on every node.
const INTERVAL: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(super) struct ProveKeys {
    /// The revision of the keys that was handled last.
    seen: Option<Proved>,
}

impl Job for ProveKeys {
    const SCOPE: Scope = Scope::EveryNode("prove");

    async fn wait(&mut self, _: &Shared) {
        tokio::time::sleep(INTERVAL).await;
    }

    async fn step(&mut self, turn: &mut Turn) -> Result<(), JobError> {
        self.seen = Some(turn.shared.keys.prove_pending(self.seen).await?);
        Ok(())
    }
}
