//! The `transfer` job: runs each import, migration and export in a task of its own, and starts scheduled runs.

mod absence;
mod copying;
mod failed_keys;
mod history;
mod listing;
mod original_check;
mod originals;
mod retry;
mod run;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use node_backend::meter::housekeeping;
use raft_machine::{Effect, Fault, queries};
use raft_types::keys::{Table, TransferKey};
use raft_types::records::{BackendState, Tally, TransferPhase, TransferRecord};
use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio::task::JoinSet;

use super::scheduling::progress::waited_since;
use super::scheduling::runner::{Job, JobContext, Scope};
use super::{AfterRecovery, JobError, JobId, Shared, millis};
use crate::jobs::next_tick;
pub use original_check::{LOST_ORIGINAL, is_lost_original};
use retry::Retries;
use run::Run;

/// The least delay before a run is repeated for objects that it has skipped.
const AFTER_SKIPS: Duration = Duration::from_secs(6 * 3600);

#[derive(Default)]
pub(super) struct Transfers {
    /// Dropping a set ends its task.
    running: BTreeMap<TransferKey, JoinSet<Option<Counts>>>,
    /// The counts at the start of a transfer's last run, if that left nothing to retry.
    settled: BTreeMap<TransferKey, Counts>,
    retries: BTreeMap<TransferKey, Arc<Retries>>,
    effects: Option<broadcast::Receiver<Effect>>,
}

/// While these are unchanged, no further original of an import becomes unneeded.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Counts {
    originals: Tally,
    external: Tally,
    /// The external versions of all transfers, whose duplicates are kept.
    all_external: u64,
}

impl Job for Transfers {
    const SCOPE: Scope = Scope::Controlled(JobId::Transfer);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Limited;
    const TRACES_STEPS: bool = false;

    async fn wait(&mut self, shared: &Shared) {
        let Some(effects) = &mut self.effects else {
            // The first step finds the runs that were started before this.
            self.effects = Some(shared.metadata.handle().effects());
            return;
        };
        tokio::select! {
            () = next_tick(shared.times.repair_tick) => {}
            () = run_started(effects) => {}
        }
    }

    async fn step(
        &mut self,
        JobContext {
            shared, requested, ..
        }: &mut JobContext,
    ) -> Result<(), JobError> {
        self.running.retain(|key, task| {
            if let Some(Ok(Some(counts))) = task.try_join_next() {
                self.settled.insert(key.clone(), counts);
            }
            !task.is_empty()
        });
        let transfers = queries::transfers(&shared.metadata.local())?;
        let all_external: u64 = transfers.iter().map(|(_, row)| row.external.objects).sum();
        let hold = shared.recovery_hold(JobId::Transfer.name())?;
        self.retries
            .retain(|known, _| transfers.iter().any(|(key, _)| key == known));
        for (key, row) in transfers {
            shared.imports.unchanged_since(&shared.metadata.local(), &key)?;
            if hold
                .as_ref()
                .is_some_and(|hold| super::holds_transfer(hold, &row))
            {
                continue;
            }
            let counts = Counts {
                originals: row.originals,
                external: row.external,
                all_external,
            };
            let is_settled = self.settled.get(&key) == Some(&counts);
            let retries = self.retries.entry(key.clone()).or_default();
            if *requested {
                retries.request();
            }
            if !self.running.contains_key(&key)
                && let Some(phase) = due(shared, &key, &row, *requested, is_settled)?
            {
                self.settled.remove(&key);
                let run = Run::new(shared, &key, row, phase, Arc::clone(retries))?;
                let run = housekeeping(Box::pin(run.finish()));
                let task = self.running.entry(key).or_default();
                task.spawn(async move { matches!(run.await, Ok(true)).then_some(counts) });
            }
        }
        Ok(())
    }

    /// Waits until each run has finished or has saved a reason to wait.
    async fn settle(&mut self, shared: &Shared) {
        for (key, task) in &mut self.running {
            let row = || {
                queries::transfer(&shared.metadata.local(), key.bucket, key.transfer)
                    .ok()
                    .flatten()
            };
            let before = row().map(|row| row.revision);
            let is_waiting =
                || row().is_none_or(|row| Some(row.revision) > before && !row.progress.waits_for.is_empty());
            let mut applied = shared.metadata.applied();
            while !is_waiting() {
                tokio::select! {
                    _ = task.join_next() => break,
                    Ok(()) = applied.changed() => {}
                }
            }
        }
    }

    async fn stand_by(&mut self, _: &mut JobContext) -> Result<(), JobError> {
        self.running.clear();
        self.settled.clear();
        self.retries.clear();
        Ok(())
    }
}

/// Completes when an operator starts, commits or cancels a transfer. The next tick covers a missed effect.
async fn run_started(effects: &mut broadcast::Receiver<Effect>) {
    loop {
        match effects.recv().await {
            Ok(Effect::Changed(Table::Transfers)) => return,
            Ok(_) | Err(RecvError::Lagged(_)) => {}
            Err(RecvError::Closed) => return std::future::pending().await,
        }
    }
}

/// The phase that is in progress, or that a transfer should begin again. `is_requested` overrides the schedule.
fn due(
    shared: &Shared,
    key: &TransferKey,
    row: &TransferRecord,
    is_requested: bool,
    is_settled: bool,
) -> Result<Option<TransferPhase>, Fault> {
    let progress = &row.progress;
    if progress.phase != TransferPhase::Done {
        return Ok(Some(progress.phase));
    }
    let now = shared.metadata.agreed_now();
    let since = |time| waited_since(time, now);
    if row.spec.follow_ms > 0 && !row.is_cancelled {
        let first = if row.spec.is_export {
            TransferPhase::Copying
        } else {
            TransferPhase::Listing
        };
        return Ok((is_requested || since(progress.saved) >= row.spec.follow_ms).then_some(first));
    }
    if row.is_cancelled || backend_state(shared, row)?.is_none_or(|state| state == BackendState::Removed) {
        return Ok(None);
    }
    if is_requested
        || shared
            .times
            .reconcile_every
            .is_some_and(|interval| since(progress.last_listed) >= millis(interval))
    {
        return Ok(Some(TransferPhase::Listing));
    }
    let has_work = (row.is_committed && !is_settled && row.originals.objects > row.external.objects)
        || (row.external.objects > 0 && wants_copies(shared, key, row)?);
    let delay = millis(if progress.skipped > 0 {
        AFTER_SKIPS
    } else {
        shared.times.min_age.max(shared.times.repair_tick)
    });
    // The walk reads every row of the import, so it gets a twentieth of the time at most.
    let delay = delay.max(
        20 * progress
            .saved
            .0
            .saturating_sub(progress.began.0)
            .min(millis(AFTER_SKIPS)),
    );
    Ok((has_work && since(progress.saved) >= delay).then_some(TransferPhase::Copying))
}

fn backend_state(shared: &Shared, row: &TransferRecord) -> Result<Option<BackendState>, Fault> {
    let backend = row
        .spec
        .backend
        .map(|backend| queries::backend(&shared.metadata.local(), backend))
        .transpose()?;
    Ok(backend.flatten().map(|backend| backend.state))
}

/// Whether external content must become blobs.
fn wants_copies(shared: &Shared, key: &TransferKey, row: &TransferRecord) -> Result<bool, Fault> {
    let policy = shared.backends.policy();
    let bucket = queries::bucket(&shared.metadata.local(), key.bucket)?;
    let own = bucket.map(|bucket| policy.default_factor(&bucket.name));
    Ok(row.spec.copies_all
        || own.unwrap_or(policy.replication.factor) > 1
        || backend_state(shared, row)? == Some(BackendState::Draining))
}
