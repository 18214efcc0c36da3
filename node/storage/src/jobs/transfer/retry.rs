//! Works on the objects of a page concurrently, and retries each by itself.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use api_s3::port::Error;
use futures_util::{StreamExt, stream};
use node_backend::ErrorKind;
use node_backend::plain::ScanQuery;
use node_common::chain;
use raft_types::records::SkippedRecord;
use tokio::time::sleep;

use super::run::Run;
use crate::objects::{RewriteError, with_backoff};

/// Objects in flight.
const CONCURRENCY: usize = 8;
/// Tries of one object while its store responds to other requests. Throttled tries do not count.
const TRIES: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The total backoff for one object that the store throttles.
const THROTTLE_LIMIT: Duration = Duration::from_secs(120);

impl Run {
    /// Does `work` for each key in any order, and adds those that it fails for to `skipped`. If the cause is not one
    /// object, finishes the objects in flight and fails.
    pub(super) async fn for_each<T, F>(
        &self,
        keys: Vec<String>,
        skipped: &mut Vec<SkippedRecord>,
        work: impl Fn(String) -> F,
    ) -> Result<Vec<T>, RewriteError>
    where
        F: Future<Output = Result<T, RewriteError>>,
    {
        let work = &work;
        let has_failed = &AtomicBool::new(false);
        let mut tasks = Vec::new();
        for key in keys {
            tasks.push(async move {
                if has_failed.load(Ordering::Relaxed) {
                    return None;
                }
                // Unchanged objects need no I/O, so nothing else would yield.
                tokio::task::coop::consume_budget().await;
                let outcome = Box::pin(self.persist(key, work)).await;
                has_failed.fetch_or(outcome.is_err(), Ordering::Relaxed);
                Some(outcome)
            });
        }
        let outcomes: Vec<_> = stream::iter(tasks).buffer_unordered(CONCURRENCY).collect().await;
        let mut done = Vec::new();
        for outcome in outcomes.into_iter().flatten() {
            match outcome? {
                Ok(value) => done.push(value),
                Err(skip) => skipped.push(skip),
            }
        }
        Ok(done)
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
        let error = loop {
            let error = match with_backoff(THROTTLE_LIMIT, || Box::pin(work(key.clone()))).await {
                Ok(done) => return Ok(Ok(done)),
                Err(error) => error,
            };
            if stops_all_objects(&error) {
                return Err(error);
            }
            if is_permanent(&error) {
                break error;
            }
            tries += 1;
            if tries == TRIES || error.is_throttled() {
                // The failure counts against the object only if the cluster and the store work otherwise.
                with_backoff(THROTTLE_LIMIT, || self.probe()).await?;
                break error;
            }
            sleep(RETRY_DELAY * tries).await;
        };
        let reason = chain(&error);
        Ok(Err(SkippedRecord { key, reason }))
    }

    async fn probe(&self) -> Result<(), RewriteError> {
        self.shared.metadata.view(self.shared.metadata.barrier()).await?;
        let query = ScanQuery::new(self.row.spec.prefix.clone(), String::new(), 1);
        self.source.store().await?.scan(&query).await?;
        Ok(())
    }
}

fn stops_all_objects(error: &RewriteError) -> bool {
    match error {
        RewriteError::Wait(_) | RewriteError::Failed(Error::BudgetSpent | Error::SlowDown { .. }) => true,
        RewriteError::Store(cause) => {
            cause.budget_refusal().is_some()
                || matches!(cause.kind(), ErrorKind::Full | ErrorKind::NotOurs { .. })
        }
        RewriteError::Failed(_) | RewriteError::Impossible(_) => false,
    }
}

fn is_permanent(error: &RewriteError) -> bool {
    match error {
        RewriteError::Store(cause) => matches!(cause.kind(), ErrorKind::Invalid { .. }),
        RewriteError::Impossible(_) => true,
        // Such as a disabled named key.
        RewriteError::Failed(Error::Refused(refusal)) => refusal.code.status().is_client_error(),
        RewriteError::Wait(_) | RewriteError::Failed(_) => false,
    }
}
