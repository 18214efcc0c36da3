//! Confirms to the cluster that this node can unwrap bucket keys created by other nodes.

use std::time::Duration;
use tokio::time::Instant;

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared};
use crate::keys::Proved;

/// How often, while the state changes: the first upload into a bucket waits for it on every node.
const INTERVAL: Duration = Duration::from_millis(50);
/// Replaces [`INTERVAL`] for [`BURST`] after the keys have changed. A node creates one key at a time, so every interval
/// would delay all the new buckets behind it.
const BURST_INTERVAL: Duration = Duration::from_millis(1);
const BURST: Duration = Duration::from_millis(200);
const IDLE_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(crate) struct ProveKeys {
    /// The revision of the keys that was handled last.
    seen: Option<Proved>,
    /// The index that was applied before the last successful step.
    applied: Option<u64>,
    changed_at: Option<Instant>,
}

impl Job for ProveKeys {
    const SCOPE: Scope = Scope::EveryNode("prove");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        let is_burst = self.changed_at.is_some_and(|at| at.elapsed() < BURST);
        let earliest = Instant::now() + if is_burst { BURST_INTERVAL } else { INTERVAL };
        let mut applied = shared.metadata.applied();
        tokio::select! {
            _ = applied.wait_for(|index| Some(*index) != self.applied) => {}
            // A new session is in use only some time after it was applied.
            () = crate::jobs::next_tick(IDLE_INTERVAL) => {}
        }
        // Last, so that an idle node does not wake up for it.
        tokio::time::sleep_until(earliest).await;
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        let applied = turn.shared.metadata.applied_index();
        let proved = turn.shared.keys.prove_pending(self.seen).await?;
        if self.seen.replace(proved) != Some(proved) {
            self.changed_at = Some(Instant::now());
        }
        self.applied = Some(applied);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Options, World, bytes};

    /// Runs a step, and returns whether the next command would wake the job before [`INTERVAL`].
    async fn wakes_early(job: &mut ProveKeys, turn: &mut JobContext) -> bool {
        job.step(turn).await.unwrap();
        job.applied = None;
        tokio::time::timeout(INTERVAL / 2, job.wait(&turn.shared))
            .await
            .is_ok()
    }

    #[tokio::test]
    async fn a_new_key_shortens_the_interval_for_one_burst() {
        let world = World::empty(Options::default()).await;
        let (_stop, stopped) = tokio::sync::watch::channel(false);
        let mut turn = JobContext::new(world.jobs.shared.clone(), stopped);
        let mut job = ProveKeys {
            seen: Some(world.keys.prove_pending(None).await.unwrap()),
            ..ProveKeys::default()
        };
        world.create_bucket().await;
        world.put("key", &bytes(1, 100)).await.unwrap();

        tokio::time::pause();
        assert!(wakes_early(&mut job, &mut turn).await);
        tokio::time::advance(BURST).await;
        assert!(!wakes_early(&mut job, &mut turn).await);
        tokio::time::resume();
        drop(turn);
        world.finish().await;
    }
}
