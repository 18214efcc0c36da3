//! The leader's task that keeps automatic backups on the backends.
//!
//! It follows the log in memory, and writes it once it holds a change that is worth a request. Its own bookkeeping, and
//! the usage that its requests cause, are no such changes, so an idle cluster sends nothing. The log is written whole,
//! whether or not a snapshot covers it.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use futures_util::future::{BoxFuture, join};
use futures_util::{FutureExt, StreamExt};
use node_common::findings::Code;
use node_common::{chain, names};
use node_config::{BackupConfig, MetadataConfig};
use node_server::lifecycle::AssembleError as Error;
use node_storage::jobs::{BackgroundTask, BackupOutage, Backups, LocalNodeStatus, StatePoll, StepError};
use node_storage::replicas::Backends;
use node_storage::replicas::markers::Conflict;
use prost::Message;
use raft::{ExecuteError, LogSegment, View};
use raft_machine::{Fault, queries};
use raft_time::{Age as _, ExponentialBackoff, spawn_blocking};
use raft_types::records::Identity;
use raft_types::{BackendId, Feature};
use tokio::sync::{Mutex, oneshot};

use super::Backup;
use super::archive::{FILE_BYTES, Kind, Name};
use super::interim::Interim;
use super::ledger::Ledger;
use super::markers::MarkerKeeper;
use super::position::{JOB, Position};
use super::prune::Pruning;
use super::scrub::Scrub;
use super::seal::SealedPieces;
use super::tail::Tail;
use super::targets::NO_TARGET;
use crate::settings::default_protection::backup_in_effect;

const TICK: Duration = Duration::from_millis(250);
const LONGEST_DELAY: Duration = Duration::from_secs(60);
const BACKOFF: ExponentialBackoff = ExponentialBackoff::new(TICK, LONGEST_DELAY);
/// A log that is longer than this and than its snapshot is not worth replaying.
const LONG_LOG: u64 = 64 << 20;
/// How often a flush is repeated after older backups have made room.
const FLUSH_RETRIES: usize = 8;

/// Writes snapshots and log entries to the backends, and prunes old ones.
#[derive(Debug)]
pub struct Shipper {
    /// Takes backups of the metadata.
    pub backup: Backup,
    /// The backends that this node has attached.
    pub backends: Arc<Backends>,
    /// Keeps the backends' markers.
    pub markers: Arc<MarkerKeeper>,
    /// The cluster's id and incarnation.
    pub identity: Identity,
    /// Receives this node's problems.
    pub status: Arc<LocalNodeStatus>,
    /// With the meaning of the newest feature level. See `config_in_effect`.
    pub config: BackupConfig,
    /// The `metadata` section of the configuration.
    pub log: MetadataConfig,
    /// The state between steps.
    pub progress: Mutex<Progress>,
    /// The state that concurrent writes and the collector share.
    pub ledger: Ledger,
}

/// What the shipper remembers between steps while this node leads.
#[derive(Debug, Default)]
pub struct Progress {
    tail: Option<Tail>,
    interim: Interim,
    pub(super) pruning: Pruning,
    /// When a failed survey is repeated.
    survey_after: Option<Instant>,
    /// Whether this leader has listed the files.
    pub(super) has_surveyed: bool,
    /// Whether this leader has begun to read them back.
    pub(super) has_scrubbed: bool,
    /// Whether a drain has met a damaged file since then.
    pub(super) has_met_damage: bool,
    pub(super) scrub: Option<Scrub>,
    /// The backups that an unfinished survey has made independent of draining backends.
    pub(super) rescued: BTreeSet<Name>,
    /// Whether the newest snapshot has no intact copy.
    needs_snapshot: bool,
    /// The generation of the cluster secret at the last step.
    generation: Option<usize>,
    /// Whether this leader has tried to add missing copies.
    has_retried: bool,
    /// The holders of each log file since the latest snapshot began.
    log_holders: BTreeSet<BTreeSet<BackendId>>,
    /// How many providers this leader's last log file has reached.
    log_providers: Option<u32>,
    /// The providers to which this leader has tried to write a snapshot.
    tried_providers: BTreeSet<BackendId>,
}

struct LogState {
    /// Whether the log continues a snapshot without a gap.
    is_continuous: bool,
    is_due: bool,
}

struct ShipBackups {
    shipper: Arc<Shipper>,
    /// The time until the next step: at least [`TICK`].
    delay: Duration,
    poll: StatePoll,
}

impl BackgroundTask for ShipBackups {
    const NAME: &'static str = JOB;

    async fn wait(&mut self) {
        // Even a sleep of zero is rounded up to the next millisecond, which would be a wake-up of its own.
        if self.delay > TICK {
            tokio::time::sleep(self.delay - TICK).await;
        }
        self.poll.next(&self.shipper.backup.metadata, TICK).await;
    }

    async fn step(&mut self) -> Result<(), StepError> {
        let outcome = Box::pin(self.shipper.step()).await;
        self.delay = if outcome.is_ok() {
            TICK
        } else {
            BACKOFF.after(self.delay)
        };
        let progress = self.shipper.progress.lock().await;
        // The step has reported a state that cannot be read.
        let _ = self.shipper.report(&progress);
        // The leader also follows the time and the backends' health.
        if outcome.is_ok() && !self.shipper.backup.metadata.leads() {
            self.poll.set_idle();
        }
        outcome
    }

    fn show_failure(&self, status: &LocalNodeStatus, why: Option<&str>) {
        let problem = why.filter(|_| self.delay >= LONGEST_DELAY / 8).map(|why| {
            format!("metadata backups are failing, and deleted data is kept until they succeed: {why}")
        });
        status.set_problem(Code::BackupFailing, problem);
    }
}

impl Shipper {
    /// The background task that steps the shipper.
    pub fn task(self: Arc<Self>) -> impl BackgroundTask {
        ShipBackups {
            shipper: self,
            delay: TICK,
            poll: StatePoll::default(),
        }
    }

    /// Below feature level 11, an unset `backup.enabled` means off. The shipper then does and holds back nothing, until
    /// the level is raised.
    pub(super) fn config_in_effect(&self) -> BackupConfig {
        backup_in_effect(&self.config, &self.backup.metadata.local())
    }

    fn is_on(&self) -> bool {
        self.config_in_effect().enabled
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.backup.metadata.agreed_now().0
    }

    /// The log index of the latest rewind of cluster time, or 0.
    fn rewind_index(&self) -> Result<u64, Fault> {
        let rewind = queries::clock_rewind(&self.backup.metadata.local())?;
        Ok(rewind.map_or(0, |rewind| rewind.position.index))
    }

    fn report(&self, progress: &Progress) -> Result<(), Fault> {
        if !self.is_on() {
            return Ok(());
        }
        let changed = progress.tail.as_ref().and_then(|tail| tail.changed);
        metrics::gauge!(names::BACKUP_LAG).set(changed.map_or(Duration::ZERO, |changed| changed.age()));
        let position = Position::read(&self.backup.metadata.local())?;
        metrics::gauge!(names::BACKUP_WRITTEN).set(Duration::from_millis(position.newest_ms()));
        let refusal = (!self.ledger.refusing().is_empty()).then(|| {
            format!(
                "every backup target refuses writes, so older backups and up to {} MiB of deleted objects go early; \
                 add space or check the keys' permissions",
                BackupOutage::LIMIT >> 20
            )
        });
        self.status.set_problem(Code::BackupRefused, refusal);
        let unread = (self.backup.metadata.leads() && position.unread_files > 0).then(|| {
            format!(
                "{} files of the newest metadata backup could not be read back; check the backends and \
                 housekeeping.share, then run `holdfast admin jobs run backup`",
                position.unread_files
            )
        });
        self.status.set_problem(Code::BackupUnreadable, unread);
        let wait = Duration::from_millis(position.affordable_ms.saturating_sub(self.now_ms()));
        let is_far_behind = !wait.is_zero()
            && changed.is_some_and(|changed| {
                changed.age() + wait > self.config.log_interval.max(15 * LONGEST_DELAY)
            });
        let problem = if !self.backup.metadata.leads() {
            None
        } else if self.config.backends.is_some() && self.named()?.is_empty() {
            Some(
                "none of backup.backends is active, so the metadata backups go to other backends; update that list".to_owned(),
            )
        } else if let Some(problem) = self.provider_problem(&position)? {
            Some(problem)
        } else if position.is_short && position.retries > 1 {
            Some(
                "the metadata backup has fewer than backup.copies; a backend is down, full or over budget"
                    .to_owned(),
            )
        } else if is_far_behind {
            let delayed = self.delayed_backends()?;
            (!delayed.is_empty()).then(|| {
                format!(
                    "a request budget delays the metadata backup to {} by over 15 minutes; raise that budget or \
                     housekeeping.share, or set backup.backends",
                    delayed.join(" and ")
                )
            })
        } else {
            None
        };
        self.status.set_problem(Code::BackupDegraded, problem);
        Ok(())
    }

    /// Does what is due, and makes room on the targets that turn out to be full.
    pub async fn step(&self) -> Result<(), Error> {
        let metadata = &self.backup.metadata;
        let mut progress = self.progress.lock().await;
        if !metadata.leads()
            || !self.is_on()
            || queries::rebuild_pending(&metadata.local())?
            || Conflict::read(&metadata.local())?.is_some()
        {
            *progress = Progress::default();
            self.ledger.clear();
            self.status.set_problem(Code::BackupUpkeepFailing, None);
            return Ok(());
        }
        let shipped = Box::pin(self.ship(&mut progress)).await;
        let tidied = Box::pin(self.tidy(&mut progress)).await;
        shipped.and(tidied.map(drop))
    }

    /// Follows every attempt to write, also a failed one. Returns whether older backups have made room.
    async fn tidy(&self, progress: &mut Progress) -> Result<bool, Error> {
        self.delete_interim(&mut progress.interim).await?;
        let has_pruned = self.make_room(progress).await?;
        self.save_sizes().await?;
        Ok(has_pruned)
    }

    /// The log goes first, so that a slow or failing snapshot does not hold it up.
    async fn ship(&self, progress: &mut Progress) -> Result<(), Error> {
        let metadata = &self.backup.metadata;
        let generation = self.backup.secret.generation();
        progress.needs_snapshot |= progress
            .generation
            .replace(generation)
            .is_some_and(|last| last != generation);
        if let Some(mut scrub) = progress.scrub.take() {
            let losses = self.scrub_some(&mut scrub).await?;
            progress.has_surveyed &= !losses.any_file;
            progress.needs_snapshot |= losses.newest_snapshot;
            progress.scrub = Some(scrub).filter(|scrub| !scrub.is_finished());
        }
        let mut position = Position::read(&metadata.local())?;
        let LogState {
            is_continuous,
            is_due,
        } = self.write_log_if_due(progress, &mut position).await?;

        // A date in the future comes from a wrong clock, and must not postpone the next snapshot.
        let age = Duration::from_millis(self.now_ms().abs_diff(position.snapshot_ms));
        let is_outgrown =
            age >= self.config.interval || position.log_bytes > position.snapshot_bytes.max(LONG_LOG);
        if !progress.has_retried {
            // An earlier leader's attempts may have failed because of its own links or disks.
            position.retries = 0;
        }
        let can_improve = self.can_add_copies(&position, age)?;
        progress.has_retried |= can_improve;
        let has_new_provider = self.has_new_provider(&position, &progress.tried_providers)?;
        let runs = queries::job(&metadata.local(), JOB)?.runs_requested;
        let is_requested = std::mem::replace(&mut position.runs, runs) < runs;
        if is_requested {
            position.scrubbed_ms = 0;
        } else if position.next == 0 {
            position.scrubbed_ms = self.now_ms();
        }
        if !is_continuous
            || position.rewind_index != self.rewind_index()?
            || can_improve
            || has_new_provider
            || progress.needs_snapshot
            || is_requested
            || (is_due && is_outgrown)
            || self.has_lost_files(&position)?
        {
            position.retries = if can_improve { position.retries + 1 } else { 0 };
            let renewed = self.renew(progress, &mut position).await;
            if is_continuous {
                // Deletions wait only for the log, which may still fit.
                self.ledger.set_refusing(Vec::new());
            }
            renewed?;
        }

        if progress
            .survey_after
            .is_none_or(|time| time <= raft_time::monotonic())
        {
            let failure = self.survey_if_due(progress, position).await.err();
            // A failed survey stays due. Otherwise the retry could skip it, and clear the problem.
            progress.has_surveyed &= failure.is_none();
            progress.survey_after = failure
                .as_ref()
                .map(|_| raft_time::monotonic() + 5 * LONGEST_DELAY);
            self.report_survey(failure);
        }
        Ok(())
    }

    /// A failed commit says nothing about the backup files, and its report would outlast the lost quorum by minutes.
    pub(super) fn report_survey(&self, failure: Option<Error>) {
        let problem = match failure {
            Some(error) if error.is::<ExecuteError>() => {
                tracing::warn!(%error, "cannot record the survey of the metadata backups");
                return;
            }
            Some(error) => Some(format!(
                "cannot finish checking and pruning the metadata backups: {}",
                chain(&*error)
            )),
            None => None,
        };
        self.status.set_problem(Code::BackupUpkeepFailing, problem);
    }

    async fn write_log_if_due(
        &self,
        progress: &mut Progress,
        position: &mut Position,
    ) -> Result<LogState, Error> {
        if self.shorten_wait(position)? {
            position.save(&self.backup.metadata).await?;
        }
        let tail = self.follow(progress, position).await?;
        let is_continuous = position.next > 0 && !tail.has_gap;
        let has_waited = tail
            .changed
            .is_some_and(|changed| changed.age() >= self.config.log_interval);
        let is_due = (has_waited && position.is_affordable(self.now_ms()))
            || tail.is_full()
            || tail.is_long(&self.log);
        if !is_continuous {
            tail.changed.get_or_insert_with(raft_time::monotonic);
        } else if is_due {
            self.write_log(progress, position).await?;
            if !position.is_short && !self.awaits_provider(position)? {
                // The outage is over, and the next one starts with a short backoff.
                position.retries = 0;
            }
            position.save(&self.backup.metadata).await?;
        } else if !position.is_affordable(self.now_ms()) {
            self.write_interim_if_due(&mut progress.interim, position).await?;
        }
        Ok(LogState {
            is_continuous,
            is_due,
        })
    }

    /// Extends the previous backup until the new snapshot has `ended`. Never abandons a write.
    async fn write_log_until(
        &self,
        mut ended: oneshot::Receiver<()>,
        progress: &mut Progress,
        position: &mut Position,
    ) -> Result<(), Fault> {
        let metadata = &self.backup.metadata;
        let mut delay = TICK;
        while tokio::time::timeout(delay, &mut ended).await.is_err() && metadata.leads() {
            *position = Position::read(&metadata.local())?;
            delay = match self.write_log_if_due(progress, position).await {
                Ok(_) => TICK,
                Err(error) => {
                    tracing::warn!(error = chain(&*error), "cannot back up the log; will retry");
                    BACKOFF.after(delay)
                }
            };
            self.report(progress)?;
        }
        Ok(())
    }

    /// Writes the last changes. A follower does so too, because all nodes may be stopping, and needs no quorum for it.
    pub async fn finish(&self) -> Result<(), Error> {
        if !self.is_on() {
            return Ok(());
        }
        let mut position = Position::read(&self.backup.metadata.local())?;
        let mut progress = self.progress.lock().await;
        let tail = self.follow(&mut progress, &position).await?;
        if position.next == 0 || tail.has_gap {
            drop(progress);
            self.step().await?;
        } else if tail.changed.is_some() || tail.is_full() {
            self.write_log(&mut progress, &mut position).await?;
            self.write_head(&position, true).await;
        } else if position.written_ms > position.surveyed_ms {
            self.write_head(&position, true).await;
        }
        Ok(())
    }

    /// Backs up all that is applied, regardless of the budgets' pace.
    async fn catch_up(&self, progress: &mut Progress) -> Result<(), Error> {
        let mut position = Position::read(&self.backup.metadata.local())?;
        let has_gap = self.follow(progress, &position).await?.has_gap;
        if (position.next == 0 || has_gap) && !self.ledger.refusing().is_empty() {
            // Only a snapshot can show whether there is room now.
            self.renew(progress, &mut position).await?;
        } else if position.next > 0 {
            self.write_log(progress, &mut position).await?;
            position.save(&self.backup.metadata).await?;
        }
        Ok(())
    }

    async fn follow<'a>(
        &self,
        progress: &'a mut Progress,
        position: &Position,
    ) -> Result<&'a mut Tail, Error> {
        let known = progress
            .tail
            .take()
            .filter(|tail| tail.segment.first == position.next);
        let mut tail = known.unwrap_or_else(|| Tail::new(&self.identity, position.next));
        if position.next > 0 {
            tail = tail.follow(&self.backup.metadata).await?;
        }
        Ok(progress.tail.insert(tail))
    }

    /// Writes the entries that are applied now, as far as the log still has them.
    async fn write_log(&self, progress: &mut Progress, position: &mut Position) -> Result<(), Error> {
        let applied = self.backup.metadata.applied_index();
        while position.next <= applied {
            let Tail { segment, .. } = self.follow(progress, position).await?;
            if segment.end() == segment.first {
                break;
            }
            let (name, sealed) = self
                .seal_segment(segment, position.incarnation, Kind::Log)
                .await?;
            position.log_bytes += sealed.len() as u64;
            let holders = self.put(name, sealed, position).await?;
            position.next = segment.end();
            let providers = self.count_providers(&holders);
            let before = progress.log_providers.replace(providers);
            if before.is_some_and(|before| before < providers) && self.awaits_provider(position)? {
                // A provider accepts files again, so its snapshot need not wait for the backoff.
                position.retries = 0;
            }
            progress.log_holders.insert(holders);
            position.charge(self.spacing()?, self.now_ms());
            self.write_head(position, false).await;
            progress.tail = None;
        }
        Ok(())
    }

    pub(super) async fn seal_segment(
        &self,
        segment: &LogSegment,
        incarnation: u32,
        kind: Kind,
    ) -> Result<(Name, Bytes), Error> {
        let name = Name {
            incarnation,
            index: segment.first,
            end: segment.end() - 1,
            number: 0,
            kind,
        };
        let plain = segment.encode_to_vec();
        let secret = Arc::clone(&self.backup.secret);
        let mut id = [0; 16];
        getrandom::fill(&mut id).map_err(|error| error.to_string())?;
        let seal = move || SealedPieces::new(&plain[..], secret, id).collect::<Result<Vec<_>, _>>();
        let sealed = spawn_blocking(seal).await??.concat();
        Ok((name, sealed.into()))
    }

    /// Writes a snapshot, and the log up to it.
    async fn renew(&self, progress: &mut Progress, position: &mut Position) -> Result<(), Error> {
        if !queries::has_feature(&self.backup.metadata.local(), Feature::JobControl)? {
            return Err(format!(
                "they need feature level {}; see `holdfast admin cluster upgrade`",
                Feature::JobControl.since()
            )
            .into());
        }
        progress.pruning.expect_snapshot();
        progress.log_holders.clear();
        progress.tried_providers.extend(self.target_providers()?);
        // `position` already counts this snapshot as served, so it must not be saved before that is complete.
        let mut previous = position.clone();
        let (running, ended) = oneshot::channel();
        let snapshot = async move {
            let _running = running;
            self.write_snapshot().await
        };
        let log = self.write_log_until(ended, progress, &mut previous);
        let (snapshot, log) = join(Box::pin(snapshot), Box::pin(log)).await;
        log?;
        let mut snapshot = snapshot?;
        for holders in &progress.log_holders {
            self.record_holders(Kind::Log, holders, &mut snapshot)?;
            self.record_providers(snapshot.next, holders, &mut snapshot)?;
        }
        if let (Some(index), Some(earlier)) = (
            &mut snapshot.providers_behind_from,
            previous.providers_behind_from,
        ) {
            *index = earlier.min(*index);
        }
        let after_snapshot = snapshot.next;
        *position = Position {
            next: previous.next,
            log_bytes: previous.log_bytes.saturating_sub(position.log_bytes),
            retries: position.retries,
            runs: position.runs,
            affordable_ms: previous.affordable_ms,
            since_ms: position.since_ms,
            pruned_until_ms: position.pruned_until_ms,
            scrubbed_ms: position.scrubbed_ms,
            unread_files: position.unread_files,
            log_lost_until: position.log_lost_until,
            lost_snapshots: std::mem::take(&mut position.lost_snapshots),
            ..snapshot
        };
        progress.needs_snapshot = false;
        self.write_log(progress, position).await?;
        if position.next < after_snapshot {
            position.next = after_snapshot;
            position.since_ms = 0;
            progress.tail = None;
        }
        position.save(&self.backup.metadata).await?;
        tracing::info!(
            index = after_snapshot - 1,
            bytes = position.snapshot_bytes,
            "wrote a metadata snapshot to the backends"
        );
        Ok(())
    }

    async fn write_snapshot(&self) -> Result<Position, Error> {
        if self.targets()?.is_empty() {
            return Err(NO_TARGET.into());
        }
        let rewind_index = self.rewind_index()?;
        let mut stream = self.backup.unregistered().await?;
        // Read after the copy, so that nothing in the snapshot is later than its name says.
        let about = stream.about().clone();
        let time = queries::clock(&self.backup.metadata.local())?;
        let mut name = Name {
            incarnation: about.incarnation.counter.0,
            index: about.index,
            end: time.0,
            number: 0,
            kind: Kind::Part,
        };
        let mut position = Position {
            incarnation: name.incarnation,
            next: about.index + 1,
            snapshot_ms: self.now_ms(),
            snapshot_bytes: about.bytes,
            rewind_index,
            provider_copies: Some(u32::MAX),
            ..Default::default()
        };
        let mut file = BytesMut::new();
        while let Some(piece) = stream.next().await {
            if file.len() >= FILE_BYTES {
                self.put(name, file.split().freeze(), &mut position).await?;
                name.number += 1;
            }
            file.extend_from_slice(&piece?);
        }
        self.put(
            Name {
                kind: Kind::Last,
                ..name
            },
            file.freeze(),
            &mut position,
        )
        .await?;
        Ok(position)
    }
}

impl Backups for Shipper {
    fn next_index(&self, view: &View) -> Result<u64, Fault> {
        if !self.is_on() || !queries::has_feature(view, Feature::JobControl)? {
            // There can be no backup to keep data for.
            return Ok(u64::MAX);
        }
        Ok(Position::read(view)?.next)
    }

    fn awaited_index(&self, view: &View, backend: Option<BackendId>) -> Result<u64, Fault> {
        if !self.is_on() {
            return Ok(u64::MAX);
        }
        // Only deletions can make room for the backup there.
        if backend.is_some_and(|backend| self.ledger.is_full(backend)) {
            return Ok(u64::MAX);
        }
        self.awaited_from(&Position::read(view)?)
    }

    fn restore_window(&self) -> Duration {
        let config = self.config_in_effect();
        if config.enabled {
            config.restore_window
        } else {
            Duration::ZERO
        }
    }

    fn needs(&self, view: &View, backend: BackendId) -> Result<bool, Fault> {
        Ok(self.is_on() && Position::read(view)?.needs(backend))
    }

    fn flush(&self) -> BoxFuture<'_, ()> {
        let flush = async {
            if !self.is_on() {
                return;
            }
            let mut progress = self.progress.lock().await;
            for _ in 0..=FLUSH_RETRIES {
                // The next step meets the same failures, and reports them.
                let is_done = Box::pin(self.catch_up(&mut progress)).await.is_ok();
                let has_pruned = Box::pin(self.tidy(&mut progress)).await.unwrap_or(false);
                if is_done || !has_pruned {
                    break;
                }
            }
        };
        flush.boxed()
    }

    fn refusing_targets(&self) -> Vec<BackendId> {
        self.ledger.refusing()
    }
}
