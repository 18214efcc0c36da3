//! The head of a bucket's pending rows, in memory. Each key offers one version at a time, oldest first.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::{Duration, Instant};

use node_backend::plain::Part;
use raft::View;
use raft_machine::{Fault, replication};
use raft_types::records::VersionEntry;
use raft_types::replication::{PendingRecord, Progress, SiteRecord};
use raft_types::{BucketId, ObjectKey, VersionId};

use super::retries::{Breadth, Retries};
use crate::replication::{Error, Failure, is_retried};

/// Rows in memory. So an earlier worker can have sent at most the first that many without recording it.
const WINDOW: usize = 512;
const PAGE: usize = 128;
/// Small, so that retries leave most lanes to new versions.
const RETRY_PAGE: usize = 8;

#[derive(Clone)]
pub(super) struct Task {
    pub(super) key: ObjectKey,
    pub(super) version: VersionId,
    /// The failure in its row.
    pub(super) failure: Option<String>,
    pub(super) tries: u32,
    /// The end of its backoff.
    due: Option<Instant>,
    pub(super) is_large: bool,
    /// Whether it is an automatic retry, which leaves the last quarter of a budget.
    pub(super) is_retry: bool,
    /// Whether an earlier try may have stored it.
    pub(super) is_in_doubt: bool,
    /// The remote id of its predecessor, if that has just been added to the destination.
    pub(super) follows: Option<String>,
}

#[derive(Default)]
pub(super) struct Queue {
    /// A task stays until its result is recorded.
    keys: HashMap<ObjectKey, BTreeMap<VersionId, Task>>,
    /// Keys that have no task under way.
    ready: VecDeque<ObjectKey>,
    fresh: usize,
    failed: usize,
    cursor: Option<VersionId>,
    pub(super) retries: Retries,
    /// How many more rows an earlier worker may have sent.
    in_doubt: u64,
}

impl Queue {
    /// Treats the first pending rows as possibly sent.
    pub(super) fn expect_doubt(&mut self, site: &SiteRecord) {
        self.in_doubt = site.pending.min(WINDOW as u64);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// Reads further rows, if `site` counts any. Returns whether it has read.
    pub(super) async fn load(
        &mut self,
        view: &View,
        bucket: BucketId,
        site: &SiteRecord,
    ) -> Result<bool, Error> {
        let has_fresh = site.pending > site.failed + self.fresh as u64 && self.fresh + PAGE <= WINDOW;
        if has_fresh {
            let rows = read(view, bucket, self.cursor).await?;
            // Starts over if the rows are behind the cursor, where a change to an old version puts them.
            self.cursor = rows.last().map(|(version, ..)| *version);
            for (version, row, is_large) in rows {
                if row.failure.is_none() {
                    self.add(version, row, is_large);
                }
            }
        }
        let now = raft_time::monotonic();
        if site.failed == 0 {
            self.retries = Retries::idle(now);
        }
        let is_retry_due = self.failed == 0 && self.retries.is_due(now);
        if is_retry_due {
            self.load_failed(view, bucket).await?;
        }
        Ok(has_fresh || is_retry_due)
    }

    async fn load_failed(&mut self, view: &View, bucket: BucketId) -> Result<(), Error> {
        let is_single = self.retries.breadth == Breadth::One;
        if is_single && let Some(version) = self.retries.latest.take() {
            if let Some(row) = replication::pending_version(view, bucket, version)?.filter(is_retryable) {
                let is_large = is_large_upload(view, bucket, &row.key, version)?;
                self.add(version, row, is_large);
            }
            return Ok(());
        }
        let rows = read(view, bucket, self.retries.cursor.take()).await?;
        if rows.is_empty() {
            self.retries.end_pass(raft_time::monotonic());
        }
        let limit = if is_single { 1 } else { RETRY_PAGE };
        for (version, row, is_large) in rows {
            self.retries.cursor = Some(version);
            if is_retryable(&row) {
                self.add(version, row, is_large);
            }
            if self.failed == limit {
                break;
            }
        }
        Ok(())
    }

    /// Retries every version now, with all that is left of the budgets.
    pub(super) fn request_retry(&mut self) {
        self.retries = Retries::requested();
        for task in self.keys.values_mut().flat_map(BTreeMap::values_mut) {
            task.is_retry = false;
        }
    }

    fn add(&mut self, version: VersionId, row: PendingRecord, is_large: bool) {
        let PendingRecord { key, failure, .. } = row;
        let tasks = self.keys.entry(key.clone()).or_default();
        if tasks.contains_key(&version) {
            return;
        }
        if tasks.is_empty() {
            self.ready.push_back(key.clone());
        }
        let is_retry = failure.is_some() && self.retries.breadth != Breadth::Requested;
        let is_in_doubt = failure.is_some() || self.in_doubt > 0;
        if failure.is_some() {
            self.failed += 1;
        } else {
            self.fresh += 1;
            self.in_doubt = self.in_doubt.saturating_sub(1);
        }
        tasks.insert(
            version,
            Task {
                key,
                version,
                failure,
                tries: 0,
                due: None,
                is_large,
                is_retry,
                is_in_doubt,
                follows: None,
            },
        );
    }

    /// The task's key offers no other until it is passed to `repeat` or `finish`.
    pub(super) fn take(&mut self, allows_large: bool) -> Option<Task> {
        let now = raft_time::monotonic();
        let (index, task) = self.ready.iter().enumerate().find_map(|(index, key)| {
            let task = self.keys.get(key)?.values().next()?;
            let may_start = task.due.is_none_or(|due| due <= now) && (allows_large || !task.is_large);
            may_start.then(|| (index, task.clone()))
        })?;
        self.ready.remove(index);
        Some(task)
    }

    pub(super) fn has_successor(&self, task: &Task) -> bool {
        self.keys.get(&task.key).is_some_and(|tasks| tasks.len() > 1)
    }

    pub(super) fn repeat(&mut self, mut task: Task, delay: Duration) {
        task.due = Some(raft_time::monotonic() + delay);
        task.is_in_doubt = true;
        task.is_retry = true;
        self.ready.push_back(task.key.clone());
        self.keys
            .entry(task.key.clone())
            .or_default()
            .insert(task.version, task);
    }

    /// `added` is the remote id, if the task has added a version to the destination.
    pub(super) fn finish(&mut self, task: Task, progress: &Progress, added: Option<String>) {
        match (progress, task.failure.is_some()) {
            // This costs no request, and says nothing about the destination.
            (Progress::Failed(reason), _) if Failure::decode(reason) == Failure::Behind => {}
            (Progress::Failed(_), true) => self.retries.fail(raft_time::monotonic()),
            (Progress::Failed(_), false) => self.retries.latest = Some(task.version),
            (Progress::Sent(_) | Progress::Outdated(_), true) => self.retries.succeed(),
            _ => {}
        }
        if task.failure.is_some() {
            self.failed -= 1;
        } else {
            self.fresh -= 1;
        }
        let tasks = self.keys.entry(task.key.clone()).or_default();
        tasks.remove(&task.version);
        if let Some(next) = tasks.values_mut().next() {
            // Failed rows between the two may not be loaded yet.
            next.follows = added.filter(|_| next.version > task.version && task.failure.is_none());
            self.ready.push_front(task.key);
        } else {
            self.keys.remove(&task.key);
        }
    }
}

fn is_retryable(row: &PendingRecord) -> bool {
    row.failure.as_deref().is_some_and(is_retried)
}

fn is_large_upload(view: &View, bucket: BucketId, key: &ObjectKey, id: VersionId) -> Result<bool, Fault> {
    let Some(VersionEntry::Object(object)) = replication::entry(view, bucket, key, id)? else {
        return Ok(false);
    };
    let tracked = replication::tracked(view, bucket, id, object.modified)?;
    Ok(object.size > Part::LARGEST_BUFFERED && tracked.remote.is_none())
}

/// A page of rows, each with whether it needs a large upload.
async fn read(
    view: &View,
    bucket: BucketId,
    after: Option<VersionId>,
) -> Result<Vec<(VersionId, PendingRecord, bool)>, Error> {
    let view = view.clone();
    let read = move || -> Result<_, Fault> {
        let mut rows = Vec::new();
        for (version, row) in replication::pending(&view, bucket, after, PAGE)? {
            let is_large = is_large_upload(&view, bucket, &row.key, version)?;
            rows.push((version, row, is_large));
        }
        Ok(rows)
    };
    Ok(raft_time::spawn_blocking(read).await??)
}
