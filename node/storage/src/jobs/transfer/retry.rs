//! Works on the objects of a page concurrently, and retries each by itself. Retries back off, and spare budgets.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::Duration;

use api_s3::port::Error;
use futures_util::{StreamExt, stream};
use node_backend::meter::cost;
use node_backend::plain::ScanQuery;
use node_backend::{ErrorKind, Operation};
use node_common::chain;
use parking_lot::Mutex;
use raft_machine::queries;
use raft_types::records::{SkippedRecord, TransferPhase};
use tokio::time::{Instant, sleep};

use super::failed_keys::{FailedKeys, PhaseKey};
use super::run::{POLL, Run, object_key};
use crate::jobs::scheduling::retry_limits::{LAST_QUARTER, REFUSALS_PER_BACKOFF, affords_reread};
use crate::objects::extra_slots::ObjectSlots;
use crate::objects::{RewriteError, with_backoff};
use crate::replicas::WriteRoute;

/// Tries of one object while its store responds to other requests. Throttled tries do not count.
const TRIES: u32 = 3;
const RETRY_DELAY: Duration = Duration::from_millis(250);
/// The total backoff for one object that the store throttles.
const THROTTLE_LIMIT: Duration = Duration::from_secs(120);

/// What the leader remembers of a transfer's failures from one run to the next.
#[derive(Default)]
pub(super) struct Retries {
    failed: Mutex<FailedKeys>,
    /// The objects that an export has failed for since its last copy.
    refusals: AtomicU32,
    is_requested: AtomicBool,
}

impl Retries {
    /// Ends the backoff of the run and of its objects.
    pub(super) fn request(&self) {
        self.clear();
        self.is_requested.store(true, Ordering::Relaxed);
    }

    pub(super) fn begin_run(&self, forgets_failures: bool) {
        if forgets_failures {
            self.clear();
        }
        self.failed.lock().begin_run(raft_time::monotonic());
    }

    pub(super) fn is_refusing(&self) -> bool {
        self.refusals.load(Ordering::Relaxed) >= TRIES
    }

    pub(super) fn end_refusals(&self) {
        self.refusals.store(0, Ordering::Relaxed);
    }

    /// Returns whether the run should back off.
    fn count_refusal(&self) -> bool {
        let refusals = self.refusals.fetch_add(1, Ordering::Relaxed) + 1;
        refusals.is_multiple_of(REFUSALS_PER_BACKOFF)
    }

    fn clear(&self) {
        *self.failed.lock() = FailedKeys::default();
        self.end_refusals();
    }
}

impl Run {
    /// Waits for `delay`, an operator's request or a change of the cluster settings.
    pub(super) async fn back_off(&self, delay: Duration) {
        let policy = self.shared.backends.policy();
        let began = Instant::now();
        while !self.retries.is_requested.swap(false, Ordering::Relaxed) {
            if began.elapsed() >= delay || !Arc::ptr_eq(&policy, &self.shared.backends.policy()) {
                return;
            }
            sleep(POLL).await;
        }
        self.page_failures.store(0, Ordering::Relaxed);
    }

    /// Fails if a repeated listing would use the last quarter of an imported backend's budget.
    pub(super) fn check_listing_budget(&self) -> Result<(), RewriteError> {
        if self.is_listing()
            && self.is_page_retry()
            && let Some(id) = self.row.spec.backend
            && !self.shared.backends.affords_retry(id, cost(Operation::List, 0))
        {
            return Err(RewriteError::Wait(LAST_QUARTER));
        }
        Ok(())
    }

    /// Does `work` for each key in any order, and adds those that it fails for to `skipped`. If the cause is not one
    /// object, finishes the objects in flight and fails. `size_of` returns the bytes that `work` moves for a key; more
    /// objects are in flight if that is known to be small.
    pub(super) async fn for_each<T, F>(
        &self,
        mut keys: Vec<String>,
        skipped: &mut Vec<SkippedRecord>,
        size_of: impl Fn(&str) -> Option<u64>,
        work: impl Fn(String) -> F,
    ) -> Result<Vec<T>, RewriteError>
    where
        F: Future<Output = Result<T, RewriteError>>,
    {
        let work = &work;
        let size_of = &size_of;
        let slots = &ObjectSlots::new(&self.shared.gateway, Some(&self.row.spec.store));
        let is_remote = self.source.store().await.is_ok_and(|store| !store.is_local());
        let has_failed = &AtomicBool::new(false);
        // Each retry of a page starts with another object.
        let first = self.page_failures.load(Ordering::Relaxed) % keys.len().max(1);
        keys.rotate_left(first);
        let mut tasks = Vec::new();
        for key in keys {
            tasks.push(async move {
                // Unchanged objects need no I/O, so nothing else would yield.
                tokio::task::coop::consume_budget().await;
                let size = size_of(key.as_str()).filter(|_| is_remote);
                let observed = |key: String| slots.observe(size, is_transient, Box::pin(work(key)));
                let mut slot = slots.acquire(size.filter(|_| self.is_first_try(&key))).await;
                if slot.is_extra() {
                    // A large object may have replaced it during the wait.
                    if !has_failed.load(Ordering::Relaxed) && size_of(key.as_str()) == size {
                        match observed(key.clone()).await {
                            Ok(done) => return Some(Ok(Ok(done))),
                            Err(error) if stops_all_objects(&error) => {
                                has_failed.store(true, Ordering::Relaxed);
                                return Some(Err(error));
                            }
                            Err(error) if is_permanent(&error) => {
                                let reason = chain(&error);
                                return Some(Ok(Err(SkippedRecord { key, reason })));
                            }
                            Err(_) => {}
                        }
                    }
                    drop(slot);
                    slot = slots.acquire(None).await;
                }
                if has_failed.load(Ordering::Relaxed) {
                    return None;
                }
                let outcome = Box::pin(self.persist(key, &observed)).await;
                has_failed.fetch_or(outcome.is_err(), Ordering::Relaxed);
                drop(slot);
                Some(outcome)
            });
        }
        let mut tasks = tasks.into_iter();
        let mut outcomes = Vec::new();
        // An unchanged object succeeds without a request, so only a copy shows that the failure is over.
        let copied = self.copied();
        while self.is_page_retry() && self.copied() == copied {
            let Some(task) = tasks.next() else { break };
            outcomes.push(task.await);
        }
        let rest: Vec<_> = stream::iter(tasks)
            .buffer_unordered(ObjectSlots::PENDING)
            .collect()
            .await;
        outcomes.extend(rest);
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
        let phase_key = self.phase_key(&key);
        let earlier = self.retries.failed.lock().get(&phase_key);
        let has_one_try = earlier.is_some() || self.retries.is_refusing();
        if let Some(earlier) = earlier {
            if !earlier.may_retry {
                return Ok(Err(SkippedRecord {
                    key,
                    reason: earlier.reason,
                }));
            }
            if !self.affords_retry(&key)? {
                let reason = format!("{}; {LAST_QUARTER}", earlier.reason);
                return Ok(Err(SkippedRecord { key, reason }));
            }
        } else if self.is_page_retry() && !self.affords_retry(&key)? {
            return Err(RewriteError::Wait(LAST_QUARTER));
        }
        let mut tries = 0;
        let error = loop {
            let error = match with_backoff(THROTTLE_LIMIT, || Box::pin(work(key.clone()))).await {
                Ok(done) => {
                    self.retries.failed.lock().succeed(&phase_key);
                    return Ok(Ok(done));
                }
                Err(error) => error,
            };
            if stops_all_objects(&error) {
                return Err(error);
            }
            if is_permanent(&error) {
                break error;
            }
            tries += 1;
            if tries == TRIES || error.is_throttled() || has_one_try || !self.affords_retry(&key)? {
                // The failure counts against the object only if the cluster and the store work otherwise.
                with_backoff(THROTTLE_LIMIT, || self.probe()).await?;
                break error;
            }
            sleep(RETRY_DELAY * tries).await;
        };
        let reason = chain(&error);
        // The deletes of a committed import keep their own timing.
        if !is_permanent(&error) && !self.row.is_committed {
            let is_remembered = self.retries.failed.lock().fail(phase_key, reason.clone());
            // Each refused write has cost a whole read. The repeated page passes over the remembered objects.
            if self.row.spec.is_export && self.retries.count_refusal() && is_remembered {
                return Err(error);
            }
        }
        Ok(Err(SkippedRecord { key, reason }))
    }

    fn phase_key(&self, key: &str) -> PhaseKey {
        PhaseKey {
            is_listing: self.is_listing(),
            key: key.to_owned(),
        }
    }

    /// Whether no earlier failure limits the tries of an object.
    fn is_first_try(&self, key: &str) -> bool {
        let has_failed = self.retries.failed.lock().get(&self.phase_key(key)).is_some();
        !has_failed && !self.is_page_retry() && !self.retries.is_refusing()
    }

    fn is_listing(&self) -> bool {
        self.row.progress.phase == TransferPhase::Listing
    }

    fn is_page_retry(&self) -> bool {
        self.page_failures.load(Ordering::Relaxed) > 0
    }

    /// Whether another try of an object leaves the last quarter of the budgets that it draws on.
    fn affords_retry(&self, key: &str) -> Result<bool, RewriteError> {
        let Ok(key) = object_key(key) else { return Ok(true) };
        let backends = &self.shared.backends;
        let view = self.shared.metadata.local();
        let bucket = self.key.bucket;
        if self.row.spec.is_export {
            let Some(object) = queries::current(&view, bucket, &key)? else {
                return Ok(true);
            };
            return Ok(affords_reread(backends, &view, bucket, &object)?);
        }
        if self.is_listing() {
            return match self.row.spec.backend {
                Some(id) => Ok(backends.affords_retry(id, cost(Operation::Head, 0))),
                // The size is not recorded yet.
                None => self.affords_rewrite(1),
            };
        }
        let Some(object) = self.external(&key)? else {
            return Ok(true);
        };
        Ok(affords_reread(backends, &view, bucket, &object)? && self.affords_rewrite(object.size)?)
    }

    fn affords_rewrite(&self, bytes: u64) -> Result<bool, RewriteError> {
        let backends = &self.shared.backends;
        let view = self.shared.metadata.local();
        let Some(bucket) = queries::bucket(&view, self.key.bucket)? else {
            return Ok(true);
        };
        let class = backends.policy().classes.default_of(&bucket.name);
        // The copy itself reports why it cannot be placed.
        let route = WriteRoute::plan(backends, &view, &bucket.name, class, bytes);
        let chosen = route.map(|route| route.first_choice()).unwrap_or_default();
        Ok(chosen
            .into_iter()
            .all(|id| backends.affords_retry(id, cost(Operation::Put, bytes))))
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

fn is_transient(error: &RewriteError) -> bool {
    !is_permanent(error)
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
