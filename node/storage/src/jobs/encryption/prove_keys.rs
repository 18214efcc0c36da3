//! Confirms to the cluster that this node can unwrap bucket keys created by other nodes.
//!
//! The first upload into a bucket waits for this job on every node, so each change of the keys wakes it.

use std::time::Duration;

use raft_machine::Effect;
use raft_types::keys::Table;
use tokio::sync::watch;

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, next_tick};
use crate::keys::Proved;

/// Finds a new session or an installed snapshot, neither of which signals a change of the keys.
const INTERVAL: Duration = Duration::from_secs(1);
const RETRY_DELAY: Duration = Duration::from_millis(50);

#[derive(Default)]
pub(crate) struct ProveKeys {
    /// The revision of the keys that was handled last.
    seen: Option<Proved>,
    key_changes: Option<watch::Receiver<()>>,
    has_failed: bool,
}

impl Job for ProveKeys {
    const SCOPE: Scope = Scope::EveryNode("prove");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        if self.has_failed {
            tokio::time::sleep(RETRY_DELAY).await;
        } else if let Some(key_changes) = &mut self.key_changes {
            tokio::select! {
                biased;
                Ok(()) = key_changes.changed() => {}
                () = next_tick(INTERVAL) => {}
            }
        } else {
            // The first step follows at once, and finds the keys from before the subscription.
            let handle = shared.metadata.handle();
            self.key_changes = Some(handle.watch_effect(Effect::Changed(Table::Keys)));
        }
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        let proved = turn.shared.keys.prove_pending(self.seen).await;
        self.has_failed = proved.is_err();
        self.seen = Some(proved?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::testing::{Options, World, bytes};

    #[tokio::test]
    async fn only_a_change_of_the_keys_wakes_the_job_at_once() {
        let world = World::empty(Options::default()).await;
        let mut job = ProveKeys::default();
        let mut is_due = || job.wait(&world.jobs.shared).now_or_never().is_some();
        assert!(is_due(), "the first step");

        world.create_bucket().await;
        assert!(!is_due());
        world.put("first", &bytes(1, 100)).await.unwrap();
        assert!(is_due());
        world.put("second", &bytes(2, 100)).await.unwrap();
        assert!(!is_due());
        world.finish().await;
    }
}
