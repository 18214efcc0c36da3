//! One run of a transfer: its phases and its saved progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::future::try_join;
use node_common::chain;
use parking_lot::Mutex;
use raft_machine::Fault;
use raft_machine::queries::{self, KeyWriter};
use raft_time::Age as _;
use raft_types::commands::{SaveTransfer, TransferChange};
use raft_types::keys::TransferKey;
use raft_types::limits::TRANSFER_KEYS;
use raft_types::records::{
    Content, ObjectRecord, Original, SkippedRecord, Tally, TransferPhase, TransferProgress, TransferRecord,
};
use raft_types::{MillisUtc, ObjectKey};
use tokio::sync::Notify;
use tokio::time::timeout;

use super::absence::ListedKeys;
use super::original_check::OriginalCheck;
use super::retry::Retries;
use crate::jobs::scheduling::retry_limits::next_delay;
use crate::jobs::{JobId, Pass, Shared};
use crate::objects::{RewriteError, Source, superseded};

const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a run checks whether an operator has changed its transfer.
pub(super) const POLL: Duration = Duration::from_millis(250);
/// The backoff after a failed page.
const FIRST_DELAY: Duration = Duration::from_secs(1);
const DOUBLES_TO: Duration = Duration::from_secs(120);

pub(super) const CHANGED: RewriteError = RewriteError::Wait("the transfer has been changed");

pub(super) struct Run {
    pub(super) shared: Shared,
    pub(super) source: Source,
    pub(super) key: TransferKey,
    /// As it was when the task began, with the progress up to the last finished page.
    pub(super) row: TransferRecord,
    pub(super) pass: Pass,
    pub(super) listed: Mutex<ListedKeys>,
    /// Whether an operator's command has started the run, which is neither scheduled nor resumed.
    pub(super) is_attended: bool,
    pub(super) original_check: OriginalCheck,
    /// Whether an original was kept for a reason that passes.
    pub(super) has_postponed: AtomicBool,
    pub(super) retries: Arc<Retries>,
    /// The consecutive failures of this page, since the last request of an operator.
    pub(super) page_failures: AtomicUsize,
    revision: AtomicU64,
    /// Counted per object, because a page that is repeated does not copy them again.
    copied: Mutex<Tally>,
    /// This node's name.
    node: String,
}

/// The result of one page.
pub(super) struct Step {
    pub(super) progress: TransferProgress,
    pub(super) skipped: Vec<SkippedRecord>,
    /// Where the next page starts; `None` at the end of the phase.
    pub(super) next: Option<String>,
}

/// The transfer has changed, or its progress could not be saved. The next task resumes from what is stored.
pub(super) struct Interrupted;

pub(super) fn object_key(key: &str) -> Result<ObjectKey, RewriteError> {
    key.parse()
        .map_err(|_| RewriteError::Impossible("it is not a valid S3 key; rename it at the source"))
}

pub(super) fn source_of(shared: &Shared, key: &TransferKey, row: &TransferRecord) -> Source {
    Source {
        gateway: shared.gateway.clone(),
        bucket: key.bucket,
        transfer: key.transfer,
        spec: row.spec.clone(),
    }
}

/// The progress of a run that starts from the first key.
fn restarted(earlier: &TransferProgress, phase: TransferPhase, now: MillisUtc) -> TransferProgress {
    TransferProgress {
        phase,
        began: now,
        run_began: now,
        reads_through: earlier.reads_through,
        last_listed: earlier.last_listed,
        // A time from a wrong clock would hide all lag until that date.
        current_as_of: if earlier.current_as_of > now.plus_millis(60_000) {
            MillisUtc(0)
        } else {
            earlier.current_as_of
        },
        ..Default::default()
    }
}

impl Run {
    /// Resumes the run in progress, or begins a scheduled one in `phase`.
    pub(super) fn new(
        shared: &Shared,
        key: &TransferKey,
        mut row: TransferRecord,
        phase: TransferPhase,
        retries: Arc<Retries>,
    ) -> Result<Self, Fault> {
        let original_check = OriginalCheck::of(&shared.metadata.local(), key, &row, phase)?;
        let progress = &mut row.progress;
        let is_scheduled = progress.phase == TransferPhase::Done;
        let is_attended = !is_scheduled && progress.node.is_empty();
        retries.begin_run(is_attended || (is_scheduled && progress.skipped == 0));
        // Below feature level 6 the cursor is not saved, so an interrupted listing starts again.
        let starts_listing = phase == TransferPhase::Listing && progress.cursor.is_empty();
        if starts_listing || (row.spec.is_export && progress.after.is_empty()) {
            *progress = restarted(progress, phase, shared.metadata.agreed_now());
        } else if is_scheduled {
            // The figures and the skipped objects of the listing still hold.
            progress.phase = phase;
            progress.began = shared.metadata.agreed_now();
            progress.skipped = progress.skipped_in_listing;
        }
        progress.waits_for.clear();
        let node = queries::node(&shared.metadata.local(), shared.metadata.handle().identity().node)?;
        Ok(Self {
            shared: shared.clone(),
            source: source_of(shared, key, &row),
            key: key.clone(),
            pass: shared.begin_pass(JobId::Transfer, None),
            listed: Mutex::default(),
            is_attended,
            original_check,
            // An earlier task may have postponed something.
            has_postponed: AtomicBool::new(!is_scheduled && !is_attended),
            retries,
            page_failures: AtomicUsize::new(0),
            revision: AtomicU64::new(row.revision),
            copied: Mutex::new(row.progress.copied),
            node: node.map(|node| node.name.to_string()).unwrap_or_default(),
            row,
        })
    }

    /// Runs to the end. Returns whether the copying phase has left nothing that a repetition could do.
    pub(super) async fn finish(mut self) -> Result<bool, Interrupted> {
        let mut delay = Duration::ZERO;
        let mut backoff = Duration::ZERO;
        let mut saved = raft_time::monotonic();
        while self.row.progress.phase != TransferPhase::Done {
            let copied = self.copied();
            let page = self.watched_page(delay).await?;
            if self.copied() != copied {
                backoff = backoff.min(DOUBLES_TO);
            }
            let before = self.row.progress.clone();
            let mut skipped = Vec::new();
            delay = match page {
                Ok(mut step) => {
                    skipped = self.report_skipped(&mut step).await?;
                    self.advance(step);
                    self.page_failures.store(0, Ordering::Relaxed);
                    if !self.retries.is_refusing() {
                        backoff = Duration::ZERO;
                    }
                    Duration::ZERO
                }
                Err(error) => {
                    let reason = chain(&error);
                    if reason != before.waits_for {
                        tracing::warn!(store = %self.row.spec.store, reason, "a transfer is waiting");
                    }
                    self.row.progress.waits_for = reason;
                    self.page_failures.fetch_add(1, Ordering::Relaxed);
                    backoff = next_delay(backoff, FIRST_DELAY, DOUBLES_TO);
                    backoff
                }
            };
            let progress = &self.row.progress;
            let is_news = (progress.phase, &progress.waits_for) != (before.phase, &before.waits_for)
                || !skipped.is_empty();
            if is_news || (delay.is_zero() && saved.age() >= SAVE_INTERVAL) {
                self.save(progress.clone(), skipped).await?;
                saved = raft_time::monotonic();
            }
        }
        let TransferProgress {
            listed,
            skipped,
            skipped_in_listing,
            ..
        } = self.row.progress;
        let copied = self.copied();
        tracing::info!(store = %self.row.spec.store, listed = listed.objects, copied = copied.objects, skipped, "transfer finished");
        Ok(skipped == skipped_in_listing && !self.has_postponed.load(Ordering::Relaxed))
    }

    async fn watched_page(&self, delay: Duration) -> Result<Result<Step, RewriteError>, Interrupted> {
        let finished = Notify::new();
        let page = async {
            self.back_off(delay).await;
            let step = Box::pin(self.page()).await;
            finished.notify_one();
            Ok::<_, Interrupted>(step)
        };
        let (step, ()) = try_join(page, self.watch(&finished)).await?;
        Ok(step)
    }

    /// Until the page has finished, checks for changes of the transfer and saves the count of copies.
    async fn watch(&self, finished: &Notify) -> Result<(), Interrupted> {
        let mut saved = raft_time::monotonic();
        while timeout(POLL, finished.notified()).await.is_err() {
            let row = queries::transfer(&self.shared.metadata.local(), self.key.bucket, self.key.transfer);
            let row = row.ok().flatten().filter(|row| row.revision <= self.revision());
            let has_copied = row.ok_or(Interrupted)?.progress.copied != self.copied();
            // The commands of the copying phase name the revision, which a save would raise under them.
            if has_copied && self.row.progress.phase == TransferPhase::Listing && saved.age() >= SAVE_INTERVAL
            {
                let mut progress = self.row.progress.clone();
                progress.node.clone_from(&self.node);
                self.save(progress, Vec::new()).await?;
                saved = raft_time::monotonic();
            }
        }
        Ok(())
    }

    async fn page(&self) -> Result<Step, RewriteError> {
        self.check_listing_budget()?;
        let mut step = Step {
            progress: self.row.progress.clone(),
            skipped: Vec::new(),
            next: None,
        };
        match step.progress.phase {
            TransferPhase::Listing => self.list(&mut step).await?,
            _ if !self.row.spec.is_export => self.settle(&mut step).await?,
            phase => {
                // This node's directory may lack what another node has exported to its own.
                let has_moved = !step.progress.after.is_empty() && step.progress.node != self.node;
                if has_moved && self.source.store().await?.is_local() {
                    step.progress = restarted(&step.progress, phase, self.shared.metadata.agreed_now());
                    *self.copied.lock() = Tally::default();
                }
                self.export(&mut step).await?;
            }
        }
        step.progress.node.clone_from(&self.node);
        Ok(step)
    }

    /// Logs and counts the skipped objects of a page. Returns those that fit into the command that ends the page, and
    /// saves the others ahead of it.
    async fn report_skipped(&self, step: &mut Step) -> Result<Vec<SkippedRecord>, Interrupted> {
        let mut skipped = std::mem::take(&mut step.skipped);
        skipped.sort_by(|one, other| one.key.cmp(&other.key));
        for SkippedRecord { key, reason } in &skipped {
            let key = self.shared.times.logs_object_keys.then_some(key.as_str());
            tracing::warn!(store = %self.row.spec.store, key, reason = reason.as_str(), "a transfer has skipped an object");
        }
        while skipped.len() > TRANSFER_KEYS {
            let rest = skipped.split_off(TRANSFER_KEYS);
            step.progress.skipped += skipped.len() as u64;
            let mut progress = self.row.progress.clone();
            progress.skipped = step.progress.skipped;
            self.save(progress, skipped).await?;
            skipped = rest;
        }
        step.progress.skipped += skipped.len() as u64;
        Ok(skipped)
    }

    fn advance(
        &mut self,
        Step {
            mut progress, next, ..
        }: Step,
    ) {
        progress.waits_for.clear();
        match (next, progress.phase) {
            // The store's order is unknown, so `after` stays empty and requests for any key read through.
            (Some(cursor), TransferPhase::Listing) => progress.cursor = cursor,
            (Some(after), _) => progress.after = after,
            (None, TransferPhase::Listing) => {
                progress.phase = TransferPhase::Copying;
                progress.cursor.clear();
                progress.reads_through = false;
                progress.began = self.shared.metadata.agreed_now();
                progress.last_listed = progress.began;
                progress.skipped_in_listing = progress.skipped;
            }
            (None, _) => {
                progress.phase = TransferPhase::Done;
                progress.after.clear();
                if progress.skipped == 0 {
                    progress.current_as_of = progress.current_as_of.max(progress.run_began);
                }
            }
        }
        self.row.progress = progress;
    }

    async fn save(
        &self,
        mut progress: TransferProgress,
        skipped: Vec<SkippedRecord>,
    ) -> Result<(), Interrupted> {
        progress.saved = self.shared.metadata.agreed_now();
        progress.copied = self.copied();
        let save = TransferChange::Save(SaveTransfer { progress, skipped });
        if !matches!(self.source.change(Some(self.revision()), save).await, Ok(true)) {
            return Err(Interrupted);
        }
        self.revision.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    pub(super) fn revision(&self) -> u64 {
        self.revision.load(Ordering::Relaxed)
    }

    pub(super) fn copied(&self) -> Tally {
        *self.copied.lock()
    }

    pub(super) fn count_copy(&self, size: u64) {
        self.copied.lock().add(size);
        self.retries.end_refusals();
        self.pass.advance(1, size);
    }

    /// What this transfer has recorded of a key.
    pub(super) fn original(&self, key: &str) -> Result<Option<Original>, RewriteError> {
        let origin = queries::origin(&self.shared.metadata.local(), self.key.bucket, key)?;
        Ok(origin.and_then(|origin| origin.of(self.key.transfer).cloned()))
    }

    /// The version of a key whose bytes are only at this transfer's store.
    pub(super) fn external(&self, key: &ObjectKey) -> Result<Option<ObjectRecord>, RewriteError> {
        let object = queries::external_version(&self.shared.metadata.local(), self.key.bucket, key)?;
        Ok(object.filter(|object| object.content == Content::External(self.key.transfer)))
    }

    pub(super) fn writer(&self, key: &ObjectKey) -> Result<KeyWriter, RewriteError> {
        Ok(queries::key_writer(
            &self.shared.metadata.local(),
            self.key.bucket,
            key,
        )?)
    }

    pub(super) fn is_expired(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        let view = self.shared.metadata.local();
        Ok(superseded::is_expired(&view, self.key.bucket, key)?)
    }

    /// See [`superseded::is_too_old`]. Never for an import, whose store stays in use and keeps a changed original.
    pub(super) fn is_too_old(
        &self,
        key: &ObjectKey,
        source_ms: u64,
        is_deleted_at_source: bool,
    ) -> Result<bool, RewriteError> {
        let view = self.shared.metadata.local();
        Ok(self.row.spec.backend.is_none()
            && superseded::is_too_old(&view, self.key.bucket, key, source_ms, is_deleted_at_source)?)
    }

    /// Whether the newest entry of a key is this transfer's, and no longer needs the store.
    pub(super) fn is_copied(&self, key: &ObjectKey) -> Result<bool, RewriteError> {
        Ok(self.writer(key)? == KeyWriter::Transfer(self.key.transfer) && self.external(key)?.is_none())
    }
}
