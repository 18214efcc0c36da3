//! The `rewrap` job: rotates bucket keys that are due, then walks the blob table and moves data keys to the active key
//! of their bucket. It changes metadata only.

use std::time::{Duration, Instant};

use node_common::chain;
use raft_machine::queries;
use raft_types::commands::RewrapDataKeys;
use raft_types::limits::REWRAPPED_KEYS;
use raft_types::{Command, Feature, Outcome};

use super::runner::{Job, Scope, Turn};
use super::{JobError, JobId, Progress, Shared, millis, now};
use crate::jobs::next_tick;
use crate::keys::{BucketKeyState, count_rewrapped};

/// How often the buckets are checked, which finds writes that were in flight during the last run.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);
const SAVE_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct Rewrap {
    pub(super) checked: Instant,
}

impl Job for Rewrap {
    const SCOPE: Scope = Scope::Controlled(JobId::Rewrap);

    async fn wait(&mut self, shared: &Shared) {
        next_tick(shared.times.repair_tick).await;
    }

    async fn step(&mut self, Turn { shared, stopped, .. }: &mut Turn) -> Result<(), JobError> {
        if !queries::has_feature(&shared.metadata.local(), Feature::KeyRotation)? {
            return Ok(());
        }
        let mut has_stale = false;
        if self.checked.elapsed()
            >= shared
                .times
                .rotate_every
                .map_or(CHECK_INTERVAL, |age| age.min(CHECK_INTERVAL))
        {
            self.checked = Instant::now();
            has_stale = check_buckets(shared).await?;
        }
        let Some(mut progress) = Progress::due(
            &shared.job_record(JobId::Rewrap)?,
            has_stale.then_some(Duration::ZERO),
        ) else {
            return Ok(());
        };
        let (pass, mut saved) = (shared.begin_pass(JobId::Rewrap, None), None::<Instant>);
        if !std::mem::replace(&mut progress.running, true) {
            tracing::info!("rewrapping of data keys started");
        }
        while !*stopped.borrow() && shared.may_run(JobId::Rewrap) {
            if saved.is_none_or(|at| at.elapsed() >= SAVE_INTERVAL) {
                progress.save(shared, JobId::Rewrap).await?;
                saved = Some(Instant::now());
            }
            let blobs = shared.blobs_after(progress.after(), REWRAPPED_KEYS).await?;
            let (table, mut keys) = (shared.keys.refresh()?, Vec::new());
            for (blob, content) in blobs
                .iter()
                .filter_map(|(blob, row)| Some((*blob, row.content.as_ref()?)))
            {
                match table.opener().rewrap(blob, content) {
                    Ok(key) => keys.extend(key),
                    Err(error) => {
                        count_rewrapped("error", 1);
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
                progress.finish();
                tracing::info!("rewrapping of data keys finished");
                break;
            }
        }
        progress.save(shared, JobId::Rewrap).await
    }
}

/// Rotates the keys that have reached `rotate_every`. Returns whether some data keys are under an earlier version.
async fn check_buckets(shared: &Shared) -> Result<bool, JobError> {
    let (mut after, mut has_stale, mut failure) = (None, false, None);
    while shared.may_run(JobId::Rewrap) {
        let page = queries::buckets_after(&shared.metadata.local(), after.as_ref(), 100)?;
        let Some((_, last)) = page.last() else { break };
        after = Some(last.name.clone());
        for (bucket, record) in page {
            let Some(key) = BucketKeyState::read(&shared.metadata.local(), bucket, &record)? else {
                continue;
            };
            let is_due = shared
                .times
                .rotate_every
                .is_some_and(|age| now().0.saturating_sub(key.created.0) >= millis(age));
            has_stale |= key.stale > 0;
            if is_due && key.current > 0 && failure.is_none() {
                failure = shared.keys.rotate(bucket).await.err();
                has_stale |= failure.is_none();
            }
        }
        tokio::task::yield_now().await;
    }
    if let Some(error) = failure {
        JobError::from(error).report(JobId::Rewrap.name());
    }
    Ok(has_stale)
}
