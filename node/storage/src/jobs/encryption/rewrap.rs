//! The `rewrap` job: rotates bucket keys that are due, then walks the blob table and moves data keys to the active key
//! of their bucket. It changes metadata only.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use node_common::chain;
use raft_machine::{history, queries};
use raft_time::Age as _;
use raft_types::commands::RewrapDataKeys;
use raft_types::limits::REWRAPPED_KEYS;
use raft_types::{BlobId, Command, Feature, Outcome};

use crate::jobs::next_tick;
use crate::jobs::scheduling::runner::{Job, JobContext, Scope};
use crate::jobs::{AfterRecovery, JobError, JobId, Progress, Shared, millis};
use crate::keys::{BucketKeyState, count_rewrapped};

/// How often the buckets are checked, which finds writes that were in flight during the last run.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_secs(600);
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
/// With more data keys that cannot be unwrapped, every check walks the table.
const FAILED_LIMIT: usize = 1_000;

pub(crate) struct Rewrap {
    pub(crate) checked: Instant,
    /// The blobs that the last walk could not rewrap. While they are the only stale ones, another walk is useless.
    failed: BTreeSet<BlobId>,
}

impl Rewrap {
    pub(crate) fn new() -> Self {
        Self {
            checked: raft_time::monotonic(),
            failed: BTreeSet::new(),
        }
    }

    /// How many of the failed blobs are still stale and still fail.
    async fn count_failing(&self, shared: &Shared) -> Result<u64, JobError> {
        let set = shared.keys.refresh()?;
        let mut failing = 0_usize;
        for &blob in &self.failed {
            let view = shared.metadata.local();
            let record = view.query(move |view| queries::blob(view, blob)).await?;
            if let Some(content) = record.and_then(|record| record.content)
                && set.of(content.bucket).opener().rewrap(blob, &content).is_err()
            {
                failing += 1;
            }
        }
        JobId::Rewrap.count_scanned(self.failed.len());
        if failing > 0 {
            count_rewrapped("error", failing);
        }
        Ok(failing as u64)
    }
}

impl Job for Rewrap {
    const SCOPE: Scope = Scope::Controlled(JobId::Rewrap);
    const AFTER_RECOVERY: AfterRecovery = AfterRecovery::Harmless;

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn stand_by(&mut self, _: &mut JobContext) -> Result<(), JobError> {
        self.failed.clear();
        Ok(())
    }

    async fn step(&mut self, JobContext { shared, stopped, .. }: &mut JobContext) -> Result<(), JobError> {
        if !queries::has_feature(&shared.metadata.local(), Feature::KeyRotation)? {
            return Ok(());
        }
        let mut has_stale = false;
        if self.checked.age()
            >= shared
                .times
                .rotate_every
                .map_or(CHECK_INTERVAL, |age| age.min(CHECK_INTERVAL))
        {
            self.checked = raft_time::monotonic();
            let stale = check_buckets(shared).await? + check_named_keys(shared).await;
            has_stale = stale > 0 && stale != self.count_failing(shared).await?;
        }
        let Some(mut progress) = Progress::due(
            JobId::Rewrap,
            &shared.job_record(JobId::Rewrap)?,
            has_stale.then_some(Duration::ZERO),
            shared.metadata.agreed_now(),
        )?
        else {
            return Ok(());
        };
        self.failed.clear();
        let pass = shared.begin_pass(JobId::Rewrap, None);
        let mut saved = None::<Instant>;
        if !std::mem::replace(&mut progress.running, true) {
            tracing::info!("rewrapping of data keys started");
            check_named_keys(shared).await;
        }
        while !*stopped.borrow() && shared.may_run(JobId::Rewrap) {
            if saved.is_none_or(|at| at.age() >= SAVE_INTERVAL) {
                progress.save(shared, JobId::Rewrap).await?;
                saved = Some(raft_time::monotonic());
            }
            let blobs = shared.blobs_after(progress.after(), REWRAPPED_KEYS).await?;
            JobId::Rewrap.count_scanned(blobs.len());
            let set = shared.keys.refresh()?;
            let mut keys = Vec::new();
            for (blob, content) in blobs
                .iter()
                .filter_map(|(blob, row)| Some((*blob, row.content.as_ref()?)))
            {
                match set.of(content.bucket).opener().rewrap(blob, content) {
                    Ok(key) => keys.extend(key),
                    Err(error) => {
                        count_rewrapped("error", 1);
                        if self.failed.len() < FAILED_LIMIT {
                            self.failed.insert(blob);
                        }
                        tracing::warn!(%blob, error = chain(&error), "cannot rewrap a data key");
                        pass.hold(
                            "skipped: the data key cannot be unwrapped; see the leader's log",
                            1,
                        );
                    }
                }
            }
            let count = keys.len();
            if count > 0 {
                match shared
                    .metadata
                    .execute(Command::RewrapDataKeys(RewrapDataKeys { keys }))
                    .await?
                {
                    Outcome::Done => count_rewrapped("success", count),
                    outcome => {
                        return Err(JobError::Unexpected {
                            command: "RewrapDataKeys",
                            outcome,
                        });
                    }
                }
                pass.advance(count as u64, 0);
            }
            progress.set_after(blobs.last().map(|(blob, _)| *blob));
            if blobs.is_empty() {
                progress.finish(shared.metadata.agreed_now());
                tracing::info!("rewrapping of data keys finished");
                break;
            }
        }
        progress.save(shared, JobId::Rewrap).await
    }
}

/// Returns how many data keys are under an earlier version of a named key. A failure does not stop other rewraps.
async fn check_named_keys(shared: &Shared) -> u64 {
    Box::pin(shared.keys.prepare_rewrap())
        .await
        .unwrap_or_else(|error| {
            JobError::from(error).report(JobId::Rewrap.name());
            0
        })
}

/// Rotates the keys that have reached `rotate_every`. Returns how many data keys are under an earlier version.
async fn check_buckets(shared: &Shared) -> Result<u64, JobError> {
    let mut after = None;
    let mut stale = 0;
    let mut failure = None;
    while shared.may_run(JobId::Rewrap) {
        let page = queries::buckets_after(&shared.metadata.local(), after.as_ref(), 100)?;
        let Some((_, last)) = page.last() else { break };
        after = Some(last.name.clone());
        for (bucket, record) in page {
            let Some(key) = BucketKeyState::read(&shared.metadata.local(), bucket, &record)? else {
                continue;
            };
            let is_due = shared.times.rotate_every.is_some_and(|age| {
                shared.metadata.agreed_now().0.saturating_sub(key.created.0) >= millis(age)
            });
            stale += key.stale;
            if is_due && key.current > 0 && failure.is_none() {
                failure = shared.keys.rotate(bucket).await.err();
                if failure.is_none() {
                    stale += key.current;
                }
            }
        }
        tokio::task::yield_now().await;
    }
    let view = shared.metadata.local();
    for (bucket, record) in raft_time::spawn_blocking(move || history::deleted_buckets(&view)).await?? {
        stale += BucketKeyState::read(&shared.metadata.local(), bucket, &record)?.map_or(0, |key| key.stale);
    }
    if let Some(error) = failure {
        JobError::from(error).report(JobId::Rewrap.name());
    }
    Ok(stale)
}
