//! Garbage collection: deletes attempts in `garbage`, reclaims contents in `release` and expires old upload results.

use std::time::Duration;

use node_backend::{BackendKey, ProviderVersion, Target, TargetKind};
use node_common::names;
use node_planner::{CollectPlan, Held, Horizon, Sighting, held_releases, plan_garbage, plan_release};
use raft_machine::queries;
use raft_types::commands::{ConfirmDeleted, ExpireCompletions, GarbageRow, Release};
use raft_types::keys::GarbageKey;
use raft_types::records::{
    BackendRecord, BackendState, BlobRecord, DeathCause, GarbageRecord, Replica, ReplicaState,
};
use raft_types::{BackendId, Command, Incarnation, Outcome, PhysicalKey, Rejection};
use tokio::sync::watch;

use super::deletion::delete_attempts;
use super::offsite_hold::HELD_FOR_OFFSITE;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::scheduling::stuck::{Halves, met_broken_row};
use crate::jobs::{AfterRecovery, JobError, JobId, Pass, Shared, millis};
use crate::replicas::AttachedBackend;
use crate::replicas::markers::HELD_AFTER_START;

/// Results of completed uploads that are forgotten in one step.
const EXPIRE_STEP: u32 = 100;
/// The most that `garbage.min_age` counts for on a disk that is short of space.
const AGE_UNDER_PRESSURE: Duration = Duration::from_secs(35);

/// Whether a step had something to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Step {
    /// It had, and there may be more.
    Done,
    /// Nothing is due.
    Idle,
}

/// Reclaims the rows of unreferenced contents, and expires the results of completed uploads.
pub(crate) struct Reclaim;

impl Job for Reclaim {
    const SCOPE: Scope = Scope::Controlled(JobId::Release);
    /// The garbage that it queues dates from the deletion, so `collect` holds it.
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        shared.next_collection().await;
    }

    async fn step(&mut self, JobContext { shared, stopped, .. }: &mut JobContext) -> Result<(), JobError> {
        shared.reclaim_due(stopped).await;
        shared.expire_due(stopped).await;
        shared.relabel_queued(stopped).await;
        Ok(())
    }
}

/// Deletes garbage from the backends.
pub(crate) struct Collect;

impl Job for Collect {
    const SCOPE: Scope = Scope::Controlled(JobId::Collect);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Limited;

    async fn wait(&mut self, shared: &Shared) {
        shared.next_collection().await;
    }

    async fn step(&mut self, turn: &mut JobContext) -> Result<(), JobError> {
        let holds_garbage = |row: &BackendRecord| row.state != BackendState::Removed && !row.is_abandoned();
        for backend in turn.shared.backends_where(JobId::Collect, holds_garbage) {
            turn.on_backend(JobId::Collect, backend, |shared, stopped| async move {
                if let Some(attached) = shared.usable_for(JobId::Collect, backend) {
                    shared.collect_from(&attached, &stopped).await;
                    let stuck = shared.local_status.job_status.stuck(JobId::Collect, backend);
                    let name = attached.backend.name().to_string();
                    metrics::gauge!(names::GARBAGE_STUCK, "backend" => name).set(stuck as f64);
                }
            });
        }
        Ok(())
    }
}

impl Shared {
    fn sightings(&self) -> Vec<Sighting> {
        self.ages.sightings(self.metadata.applied_index())
    }

    fn deletion_horizon<'a>(&self, sightings: &'a [Sighting]) -> Result<Horizon<'a>, JobError> {
        Ok(Horizon {
            index: self.metadata.cluster_horizon()?,
            now: self.metadata.expiry_now().timestamp(),
            min_age: millis(self.times.min_age),
            max_age: millis(self.times.max_age),
            backup_hold: millis(self.times.backup_hold),
            sightings,
        })
    }

    pub(crate) fn is_short_of_space(&self, backend: BackendId) -> bool {
        self.backends.capacity.load().is_under_pressure(backend) || self.refusing_backups().contains(&backend)
    }

    pub(crate) fn garbage_horizon<'a>(
        &self,
        backend: BackendId,
        sightings: &'a [Sighting],
    ) -> Result<Horizon<'a>, JobError> {
        if self.is_short_of_space(backend) {
            self.horizon_under_pressure(sightings)
        } else {
            self.deletion_horizon(sightings)
        }
    }

    /// The horizon for a disk that is short of space. Neither a manual backup nor a node that is down holds it back.
    fn horizon_under_pressure<'a>(&self, sightings: &'a [Sighting]) -> Result<Horizon<'a>, JobError> {
        let mut horizon = self.deletion_horizon(sightings)?;
        horizon.min_age = horizon.min_age.min(millis(AGE_UNDER_PRESSURE));
        horizon.backup_hold = 0;
        let live = self.metadata.reported_within(AGE_UNDER_PRESSURE);
        let reports = self
            .metadata
            .reports()
            .into_iter()
            .filter(|(session, _)| live.contains(session));
        let of_live_nodes = reports
            .map(|(_, report)| report.horizon)
            .fold(self.metadata.horizon(), u64::min);
        horizon.index = horizon.index.max(of_live_nodes);
        Ok(horizon)
    }

    /// Every release that is due, in steps; ends early when the node stops.
    pub(crate) async fn reclaim_due(&self, stopped: &watch::Receiver<bool>) {
        let pass = self.begin_pass(JobId::Release, None);
        while !*stopped.borrow() && self.may_run(JobId::Release) {
            match self.reclaim_one(&pass).await {
                Ok(Step::Done) => pass.advance(1, 0),
                Ok(Step::Idle) => return,
                Err(error) => return pass.fail(&error),
            }
        }
    }

    /// One step of a release.
    async fn reclaim_one(&self, pass: &Pass) -> Result<Step, JobError> {
        let sightings = self.sightings();
        let rows = queries::backends(&self.metadata.local())?;
        let has_drain = rows.iter().any(|(_, row)| row.state == BackendState::Draining);
        // Reclaiming deletes no bytes: each backend's garbage still waits for its own minimum age.
        let horizon = if self.backends.capacity.load().has_pressure() || !self.refusing_backups().is_empty() {
            Horizon {
                min_age: 0,
                ..self.horizon_under_pressure(&sightings)?
            }
        } else if has_drain || self.has_used_history()? {
            // With history, a young release would hold up the backdated ones behind it.
            Horizon {
                min_age: 0,
                ..self.deletion_horizon(&sightings)?
            }
        } else {
            self.deletion_horizon(&sightings)?
        };
        let stuck = self.stuck.releases();
        let Some(step) = plan_release(&self.metadata.local(), &horizon, &stuck)? else {
            show_held(
                pass,
                held_releases(&self.metadata.local(), &horizon)?,
                stuck.len(),
            );
            return Ok(Step::Idle);
        };
        let release = Release {
            row: step.row,
            after: step.after,
            limit: step.limit,
        };
        match self.metadata.execute(Command::Release(release)).await? {
            Outcome::Released(_) => Ok(Step::Done),
            // Someone else has moved it on: the next look shows how far.
            Outcome::Rejected(Rejection::Changed | Rejection::NoSuchRow) => Ok(Step::Idle),
            outcome => {
                let is_stuck = met_broken_row(&outcome);
                let error = JobError::Unexpected {
                    command: "Release",
                    outcome,
                };
                if !is_stuck {
                    return Err(error);
                }
                error.report("release");
                self.stuck.add_reclaim(step.row);
                Ok(Step::Done)
            }
        }
    }

    /// Everything that is due on a backend, in batches; ends early when the node stops, or when the
    /// backend fails as a whole.
    pub(crate) async fn collect_from(&self, attached: &AttachedBackend, stopped: &watch::Receiver<bool>) {
        let pass = self.begin_pass(JobId::Collect, Some(attached.id));
        match self.hold_all_garbage(attached, &pass, stopped).await {
            Ok(false) => {}
            Ok(true) => return,
            Err(error) => return pass.fail(&error),
        }
        let mut after = match self.end_of_held_garbage(attached.id) {
            Ok(end) => end,
            Err(fault) => return pass.fail(&fault.into()),
        };
        let is_full_scan = match self.begin_full_scan(attached.id) {
            Ok(is_due) => is_due,
            Err(fault) => return pass.fail(&fault.into()),
        };
        if after.is_some() {
            pass.hold(crate::jobs::HELD_AFTER_RECOVERY, 0);
        }
        let mut may_flush = true;
        while !*stopped.borrow() && self.may_run(JobId::Collect) {
            let mut next = self
                .collect_batch(attached, after.clone(), &mut may_flush, &pass)
                .await;
            if is_full_scan && matches!(next, Ok(None)) {
                tokio::task::yield_now().await;
                next = self
                    .skip_page(attached.id, after.as_ref())
                    .map_err(JobError::from);
            }
            match next {
                Ok(Some(last)) => after = Some(last),
                Ok(None) => return,
                Err(error) => return pass.fail(&error),
            }
        }
    }

    /// Returns whether all of the backend's garbage must stay for now, and shows why.
    async fn hold_all_garbage(
        &self,
        attached: &AttachedBackend,
        pass: &Pass,
        stopped: &watch::Receiver<bool>,
    ) -> Result<bool, JobError> {
        let reason = if self.delays_deletions(attached) {
            HELD_AFTER_START
        } else if self.is_offsite_blocked(attached, stopped).await? {
            HELD_FOR_OFFSITE
        } else {
            return Ok(false);
        };
        let garbage = queries::backend_counters(&self.metadata.local(), attached.id)?.garbage;
        pass.set_remaining(garbage);
        if garbage > 0 {
            pass.hold(reason, garbage);
        }
        Ok(true)
    }

    /// Whether deletions from the backend wait after a cold start. Costs no lookup for a disk.
    pub(crate) fn delays_deletions(&self, attached: &AttachedBackend) -> bool {
        self.backends.policy().outlives_machines(attached.backend.name()) && attached.delays_deletions()
    }

    /// One batch of deletions on a backend: of what died after the row `after`. Says where the next one
    /// begins, if there is any.
    async fn collect_batch(
        &self,
        attached: &AttachedBackend,
        after: Option<GarbageKey>,
        may_flush: &mut bool,
        pass: &Pass,
    ) -> Result<Option<GarbageKey>, JobError> {
        let sightings = self.sightings();
        let horizon = self.garbage_horizon(attached.id, &sightings)?;
        let view = self.metadata.local();
        let CollectPlan {
            mut batch,
            next,
            held,
        } = plan_garbage(&view, attached.id, &horizon, after.as_ref())?;
        let due = batch.len();
        batch.retain(|(key, _)| !self.stuck.has_garbage(attached.id, row(key)));
        show_held(pass, held, due - batch.len());
        let waiting = queries::backend_counters(&view, attached.id)?.garbage;
        pass.set_remaining(waiting);
        self.spare_for_salvage(&mut batch, pass)?;
        if batch.is_empty() {
            return Ok(next);
        }
        self.spare_for_backups(attached.id, &mut batch, may_flush, pass)
            .await?;
        if batch.is_empty() {
            // Later rows are younger. A full scan finds those that may go nevertheless.
            return Ok(None);
        }
        let next = if self.refusing_backups().contains(&attached.id) {
            // Only a part of the page goes before the backup is retried.
            batch.last().map(|(key, _)| key.clone())
        } else {
            next
        };
        // Waiting for a backup can take minutes.
        self.spare_for_salvage(&mut batch, pass)?;
        if batch.is_empty() {
            return Ok(next);
        }
        let mut targets = Vec::with_capacity(batch.len());
        for (key, record) in &batch {
            let tag = queries::incarnation(&view, record.incarnation)?;
            let tag = tag.ok_or(JobError::UnknownIncarnation(record.incarnation))?.tag;
            let incarnation = Incarnation {
                counter: record.incarnation,
                tag,
            };
            targets.push(self.target(attached, key, record, incarnation)?);
        }
        drop(view);
        raft::failpoint::reach(&["cp_p8", "cp_d3", "cp_b2", "cp_g2"]).await;
        let gone = delete_attempts(attached, targets, pass).await?;
        *may_flush = true;
        let mut rows = Vec::with_capacity(batch.len());
        for ((key, record), _) in batch.iter().zip(gone).filter(|(_, is_gone)| *is_gone) {
            rows.push(row(key));
            pass.advance(1, record.stored);
        }
        pass.set_remaining(waiting.saturating_sub(rows.len() as u64));
        processed("success", rows.len());
        processed("retry", batch.len() - rows.len());
        if !rows.is_empty() {
            self.confirm(attached.id, rows).await?;
        }
        Ok(next)
    }

    /// Keeps the removed files of live blobs that cannot be recovered from present files on reachable backends. Other
    /// garbage costs no lookup.
    fn spare_for_salvage(
        &self,
        batch: &mut Vec<(GarbageKey, GarbageRecord)>,
        pass: &Pass,
    ) -> Result<(), JobError> {
        let view = self.metadata.local();
        // A backend that is down may never return, however short its outage has been so far.
        let is_readable =
            |file: &Replica| file.state == ReplicaState::Present && self.backends.is_usable(file.backend);
        let needs_salvage = |blob: BlobRecord| blob.is_live() && !blob.is_recoverable(is_readable);
        let due = batch.len();
        for (key, record) in std::mem::take(batch) {
            let is_needed = record.cause == DeathCause::Removed
                && queries::blob(&view, key.blob)?.is_some_and(needs_salvage);
            if !is_needed {
                batch.push((key, record));
            }
        }
        if batch.len() < due {
            let reason = "may be the last copy of a damaged object; kept until its backends return, or it is repaired or deleted";
            pass.hold(reason, (due - batch.len()) as u64);
        }
        Ok(())
    }

    /// Confirms all of a batch but what cannot be.
    async fn confirm(&self, backend: BackendId, rows: Vec<GarbageRow>) -> Result<(), JobError> {
        let mut halves = Halves::of(rows);
        while let Some(rows) = halves.next_part() {
            let confirm = ConfirmDeleted {
                backend,
                rows: rows.clone(),
            };
            let outcome = self.metadata.execute(Command::ConfirmDeleted(confirm)).await?;
            if outcome == Outcome::Done {
                continue;
            }
            let is_stuck = met_broken_row(&outcome);
            let error = JobError::Unexpected {
                command: "ConfirmDeleted",
                outcome,
            };
            if !is_stuck {
                return Err(error);
            }
            error.report("collect");
            halves.failed(rows);
        }
        for row in halves.into_failed() {
            self.stuck.add_garbage(backend, row);
        }
        Ok(())
    }

    fn target(
        &self,
        attached: &AttachedBackend,
        key: &GarbageKey,
        record: &GarbageRecord,
        incarnation: Incarnation,
    ) -> Result<Target, JobError> {
        let physical = PhysicalKey {
            cluster: self.cluster,
            incarnation,
            epoch: key.epoch,
            blob: key.blob,
            attempt: key.attempt,
        };
        let key: BackendKey = attached.key(&physical)?;
        let kind = match &record.provider_version {
            Some(version) => TargetKind::Version(ProviderVersion::new(version.as_str())),
            None => TargetKind::Current,
        };
        Ok(Target { key, kind })
    }

    /// Forgets results of uploads that were kept long enough; ends early when the node stops.
    pub(crate) async fn expire_due(&self, stopped: &watch::Receiver<bool>) {
        while !*stopped.borrow() {
            match self.expire_completions().await {
                Ok(Step::Done) => {}
                Ok(Step::Idle) => return,
                Err(error) => return error.report("expire"),
            }
        }
    }

    async fn expire_completions(&self) -> Result<Step, JobError> {
        if !queries::has_due_completion(&self.metadata.local(), self.metadata.expiry_now().timestamp())? {
            return Ok(Step::Idle);
        }
        let expire = ExpireCompletions { limit: EXPIRE_STEP };
        match self.metadata.execute(Command::ExpireCompletions(expire)).await? {
            // By the replicated time, which may be behind this node's, nothing more is due.
            Outcome::Released(released) if released.finished => Ok(Step::Idle),
            Outcome::Released(_) => Ok(Step::Done),
            outcome => Err(JobError::Unexpected {
                command: "ExpireCompletions",
                outcome,
            }),
        }
    }
}

fn show_held(pass: &Pass, held: Held, stuck: usize) {
    let reasons = [
        (held.by_age, "younger than garbage.min_age"),
        (
            held.by_reads,
            "a running read may need them, or a node with an open session is not reporting",
        ),
        (
            held.by_backup,
            "needed by the newest backup, until the next backup or until garbage.backup_hold expires",
        ),
        (
            stuck,
            "their rows violate an invariant: see `admin cluster incidents`",
        ),
    ];
    for (count, reason) in reasons.into_iter().filter(|(count, _)| *count > 0) {
        pass.hold(reason, count as u64);
    }
}

fn processed(status: &'static str, count: usize) {
    if count > 0 {
        metrics::counter!(names::CLEANUP_QUEUE_PROCESSED, "status" => status).increment(count as u64);
    }
}

pub(crate) fn row(key: &GarbageKey) -> GarbageRow {
    GarbageRow {
        died: key.died,
        blob: key.blob,
        epoch: key.epoch,
        attempt: key.attempt,
    }
}
