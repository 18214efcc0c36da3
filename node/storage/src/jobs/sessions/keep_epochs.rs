//! Closes and fences this session's epochs when they are used up.

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared};

pub(crate) struct KeepEpochs;

impl Job for KeepEpochs {
    const SCOPE: Scope = Scope::EveryNode("epochs");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        let _ = tokio::time::timeout(shared.times.tick, shared.epochs.changed()).await;
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        Ok(turn.shared.epochs.advance().await?)
    }
}
