//! One run of a transfer: its phases, retries and saved progress.

use std::time::{Duration, Instant};

use api::port::Error;
use futures_util::{StreamExt, TryStreamExt, stream};
use node_backend::ErrorKind;
use node_backend::plain::ListQuery;
use node_common::chain;
use raft_machine::{Fault, queries};
use raft_types::commands::{SaveTransfer, TransferChange};
use raft_types::keys::TransferKey;
use raft_types::records::{SkippedRecord, TransferPhase, TransferProgress, TransferRecord};
use tokio::time::sleep;

use crate::jobs::{JobId, Pass, Shared, now};
use crate::objects::{RewriteError, Source};

/// Objects in flight.
const CONCURRENCY: usize = 8;
const SAVE_INTERVAL: Duration = Duration::from_secs(1);
/// How often a run checks whether an operator has changed its transfer.
const POLL: Duration = Duration::from_millis(250);
/// The bounds of the backoff after a failed page.
const FIRST_DELAY: Duration = Duration::from_secs(1);
const LONGEST_DELAY: Duration = Duration::from_secs(120);
/// Tries of one object while its store responds to other requests.
const TRIES: u32 = 3;

pub(super) struct Run {
    pub(super) shared: Shared,
    pub(super) source: Source,
    pub(super) key: TransferKey,
    /// With the progress that has not been saved yet.
    pub(super) row: TransferRecord,
    pass: Pass,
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

impl Run {
    /// Resumes the run in progress, or begins a scheduled one in `phase`.
    pub(super) fn new(
        shared: &Shared,
        key: &TransferKey,
        mut row: TransferRecord,
        phase: TransferPhase,
    ) -> Result<Self, Fault> {
        if row.progress.phase == TransferPhase::Done {
            row.progress = match phase {
                TransferPhase::Listing => TransferProgress {
                    phase,
                    began: now(),
                    ..Default::default()
                },
                // The figures and the skipped objects of the listing still hold.
                _ => TransferProgress {
                    phase,
                    began: now(),
                    skipped: row.progress.skipped_in_listing,
                    ..row.progress
                },
            };
        }
        let node = queries::node(&shared.metadata.local(), shared.metadata.handle().identity().node)?;
        let node = node.map(|node| node.name.to_string()).unwrap_or_default();
        let source = Source {
            gateway: shared.gateway.clone(),
            bucket: key.bucket,
            transfer: key.transfer,
            spec: row.spec.clone(),
        };
        row.progress.waits_for.clear();
        Ok(Self {
            shared: shared.clone(),
            source,
            key: key.clone(),
            row,
            pass: shared.begin_pass(JobId::Transfer, None),
            node,
        })
    }

    /// Returns when the run is done, or the transfer was changed by someone else.
    pub(super) async fn finish(mut self) {
        let (mut delay, mut saved) = (Duration::ZERO, Instant::now());
        while self.row.progress.phase != TransferPhase::Done {
            let page = async {
                sleep(delay).await;
                self.page().await
            };
            let page = tokio::select! {
                page = page => page,
                () = self.changed() => return,
            };
            let (before, mut skipped) = (self.row.progress.clone(), Vec::new());
            delay = match page {
                Ok(step) => {
                    skipped = self.advance(step);
                    Duration::ZERO
                }
                Err(error) => {
                    let reason = chain(&error);
                    if reason != before.waits_for {
                        tracing::warn!(store = %self.row.spec.store, reason, "a transfer is waiting");
                    }
                    self.row.progress.waits_for = reason;
                    (2 * delay).clamp(FIRST_DELAY, LONGEST_DELAY)
                }
            };
            let progress = &mut self.row.progress;
            let is_news = (progress.phase, &progress.waits_for) != (before.phase, &before.waits_for)
                || !skipped.is_empty();
            if is_news || (delay.is_zero() && saved.elapsed() >= SAVE_INTERVAL) {
                progress.saved = now();
                let save = TransferChange::Save(SaveTransfer {
                    progress: progress.clone(),
                    skipped,
                });
                // After a failure the next task resumes from what is stored.
                if !matches!(self.source.change(Some(self.row.revision), save).await, Ok(true)) {
                    return;
                }
                (self.row.revision, saved) = (self.row.revision + 1, Instant::now());
            }
        }
        let TransferProgress {
            listed,
            copied,
            skipped,
            ..
        } = self.row.progress;
        tracing::info!(store = %self.row.spec.store, listed = listed.objects, copied = copied.objects, skipped, "transfer finished");
    }

    async fn changed(&self) {
        loop {
            sleep(POLL).await;
            let row = queries::transfer(&self.shared.metadata.local(), self.key.bucket, self.key.transfer);
            if !matches!(row, Ok(Some(row)) if row.revision <= self.row.revision) {
                return;
            }
        }
    }

    async fn page(&self) -> Result<Step, RewriteError> {
        let mut step = Step {
            progress: self.row.progress.clone(),
            skipped: Vec::new(),
            next: None,
        };
        let previous_node = std::mem::replace(&mut step.progress.node, self.node.clone());
        match step.progress.phase {
            TransferPhase::Listing => self.list(&mut step).await?,
            _ if !self.row.spec.is_export => self.settle(&mut step).await?,
            _ => {
                // This node's directory may lack what another node has exported to its own.
                if previous_node != self.node && self.source.store().await?.is_local() {
                    let TransferProgress {
                        phase, began, node, ..
                    } = step.progress;
                    step.progress = TransferProgress {
                        phase,
                        began,
                        node,
                        ..Default::default()
                    };
                }
                self.export(&mut step).await?;
            }
        }
        Ok(step)
    }

    fn advance(
        &mut self,
        Step {
            mut progress,
            skipped,
            next,
        }: Step,
    ) -> Vec<SkippedRecord> {
        let before = self.row.progress.copied;
        self.pass.advance(
            progress.copied.objects.saturating_sub(before.objects),
            progress.copied.bytes.saturating_sub(before.bytes),
        );
        progress.skipped += skipped.len() as u64;
        progress.waits_for.clear();
        match (&next, progress.phase) {
            (Some(_), _) => {}
            (None, TransferPhase::Listing) => {
                (progress.phase, progress.reads_through) = (TransferPhase::Copying, false);
                (progress.began, progress.last_listed, progress.skipped_in_listing) =
                    (now(), now(), progress.skipped);
            }
            (None, _) => progress.phase = TransferPhase::Done,
        }
        progress.after = next.unwrap_or_default();
        self.row.progress = progress;
        skipped
    }

    /// Does `work` for each key, and adds those that it fails for to `skipped`. Fails if the cause is not one object.
    pub(super) async fn for_each<T, F>(
        &self,
        keys: Vec<String>,
        skipped: &mut Vec<SkippedRecord>,
        work: impl Fn(String) -> F,
    ) -> Result<Vec<T>, RewriteError>
    where
        F: Future<Output = Result<T, RewriteError>>,
    {
        let tries: Vec<_> = keys.into_iter().map(|key| self.persist(key, &work)).collect();
        let outcomes: Vec<_> = stream::iter(tries).buffered(CONCURRENCY).try_collect().await?;
        Ok(outcomes
            .into_iter()
            .filter_map(|outcome| outcome.map_err(|skip| skipped.push(skip)).ok())
            .collect())
    }

    async fn persist<T, F>(
        &self,
        key: String,
        work: &impl Fn(String) -> F,
    ) -> Result<Result<T, SkippedRecord>, RewriteError>
    where
        F: Future<Output = Result<T, RewriteError>>,
    {
        let mut tries = 0;
        loop {
            let error = match work(key.clone()).await {
                Ok(done) => return Ok(Ok(done)),
                Err(error) => error,
            };
            tries += 1;
            let is_final = match &error {
                RewriteError::Wait(_) | RewriteError::Failed(Error::BudgetSpent | Error::SlowDown { .. }) => {
                    return Err(error);
                }
                RewriteError::Store(cause)
                    if matches!(cause.kind(), ErrorKind::Full | ErrorKind::Throttled { .. }) =>
                {
                    return Err(error);
                }
                RewriteError::Store(cause) if matches!(cause.kind(), ErrorKind::Invalid { .. }) => true,
                RewriteError::Impossible(_) => true,
                RewriteError::Store(_) | RewriteError::Failed(_) => false,
            };
            if !is_final && tries < TRIES {
                sleep(FIRST_DELAY / 4 * tries).await;
                continue;
            }
            if !is_final {
                // The failure counts against the object only if the cluster and the store work otherwise.
                self.shared.metadata.view(self.shared.metadata.barrier()).await?;
                self.source
                    .store()
                    .await?
                    .list(&ListQuery {
                        prefix: self.row.spec.prefix.clone(),
                        limit: 1,
                        ..Default::default()
                    })
                    .await?;
            }
            let (reason, shown) = (
                chain(&error),
                Some(key.as_str()).filter(|_| self.shared.times.logs_object_keys),
            );
            tracing::warn!(store = %self.row.spec.store, key = shown, reason, "a transfer has skipped an object");
            return Ok(Err(SkippedRecord { key, reason }));
        }
    }
}
