//! Measures time for the expiry clock on every node. The leader saves it.

use std::time::Duration;

use raft_machine::queries;
use raft_types::Feature;

use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, Shared, millis, next_tick};
use crate::metadata::ClockReading;

const SAVE_EVERY: Duration = Duration::from_mins(1);
/// Each save causes a backup file, which an idle cluster should rarely pay for.
const SAVE_IDLE_EVERY: Duration = Duration::from_hours(1);
/// Up to this many entries after a save may be its own consequences: the backup's position and its usage.
const IDLE_ENTRIES: u64 = 16;

#[derive(Default)]
pub(crate) struct KeepExpiryClock {
    /// The applied index after this node's last save.
    saved_at: Option<u64>,
}

impl Job for KeepExpiryClock {
    const SCOPE: Scope = Scope::EveryNode("keep_expiry_clock");
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn step(&mut self, JobContext { shared, .. }: &mut JobContext) -> Result<(), JobError> {
        let metadata = &shared.metadata;
        let clocks = metadata.read_clocks()?;
        if !metadata.leads() || !queries::has_feature(&metadata.local(), Feature::JobControl)? {
            return Ok(());
        }
        let is_idle = self
            .saved_at
            .is_some_and(|index| metadata.applied_index() <= index + IDLE_ENTRIES);
        let interval = if is_idle { SAVE_IDLE_EVERY } else { SAVE_EVERY };
        let due = clocks.stored.map_or(ClockReading::EARLIEST, |stored| {
            stored.plus_millis(millis(interval))
        });
        let now = clocks.expiry_now();
        if now >= due && shared.compare_and_set(clocks.set_expiry(now)).await? {
            self.saved_at = Some(metadata.applied_index());
        }
        Ok(())
    }
}
