//! Measures time for the Object Lock clock on every node. The leader stores it.

use std::time::Duration;

use raft_machine::queries;

use crate::jobs::AfterRecovery;
use crate::jobs::JobError;
use crate::jobs::next_tick;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};

/// The most time that the clock loses, besides the downtime, when all nodes stop.
const SAVE_EVERY: Duration = Duration::from_secs(60);

pub(crate) struct KeepLockClock;

impl Job for KeepLockClock {
    const SCOPE: Scope = Scope::EveryNode("keep_lock_clock");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &crate::jobs::Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        let advance = shared
            .gateway
            .observe_lock_clock(queries::lock_clock(&shared.metadata.local())?, SAVE_EVERY);
        if let Some(command) = advance.filter(|_| shared.metadata.leads()) {
            shared.compare_and_set(command).await?;
        }
        Ok(())
    }
}
