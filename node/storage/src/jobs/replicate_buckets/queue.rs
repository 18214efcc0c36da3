//! The head of a bucket's pending rows, in memory. Each key offers one version at a time, oldest first.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::time::{Duration, Instant};

use node_backend::plain::Part;
use raft::View;
use raft_machine::{Fault, replication};
use raft_types::records::VersionEntry;
use raft_types::replication::{PendingRecord, Progress, SiteRecord};
use raft_types::{BucketId, ObjectKey, VersionId};

use super::retries::{RetrySchedule, RetryScope};
use crate::replication::{Error, Failure, is_retried};

/// Rows in memory. So an earlier worker can have sent at most the first that many without recording it.
const WINDOW: usize = 512;
const PAGE: usize = 128;
/// Small, so that retries leave most concurrent sends to new versions.
const RETRY_PAGE: usize = 8;

/// What sending a version takes.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Work {
    Upload {
        is_large: bool,
    },
    Marker,
    /// At most its attributes.
    Update,
}

#[derive(Clone)]
pub(super) struct PendingVersion {
    pub(super) key: ObjectKey,
    pub(super) version: VersionId,
    /// The failure in its row.
    pub(super) failure: Option<String>,
    pub(super) tries: u32,
    /// The end of its backoff.
    due: Option<Instant>,
    work: Work,
    /// Whether it is an automatic retry, which leaves the last quarter of a budget.
    pub(super) is_retry: bool,
    /// Whether an earlier try may have stored it.
    pub(super) is_in_doubt: bool,
    /// The remote id of its predecessor, if that has just been added to the destination.
    pub(super) follows: Option<String>,
}

impl PendingVersion {
    pub(super) fn is_large(&self) -> bool {
        matches!(self.work, Work::Upload { is_large: true })
    }
}

#[derive(Default)]
pub(super) struct SendQueue {
    /// A task stays until its result is recorded.
    keys: HashMap<ObjectKey, BTreeMap<VersionId, PendingVersion>>,
    /// Keys that have no task under way.
    ready: VecDeque<ObjectKey>,
    fresh: usize,
    failed: usize,
    cursor: Option<VersionId>,
    pub(super) retries: RetrySchedule,
    /// How many more rows an earlier worker may have sent.
    in_doubt: u64,
}

impl SendQueue {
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
            for (version, row, work) in rows {
                if row.failure.is_none() {
                    self.add(version, row, work);
                }
            }
        }
        let now = raft_time::monotonic();
        if site.failed == 0 {
            self.retries = RetrySchedule::idle(now);
        }
        let is_retry_due = self.failed == 0 && self.retries.is_due(now);
        if is_retry_due {
            self.load_failed(view, bucket).await?;
        }
        Ok(has_fresh || is_retry_due)
    }

    async fn load_failed(&mut self, view: &View, bucket: BucketId) -> Result<(), Error> {
        let is_single = self.retries.breadth == RetryScope::One;
        if is_single && let Some(version) = self.retries.latest.take() {
            if let Some(row) = replication::pending_version(view, bucket, version)?.filter(is_retryable) {
                let work = work_for(view, bucket, &row.key, version)?;
                self.add(version, row, work);
            }
            return Ok(());
        }
        let rows = read(view, bucket, self.retries.cursor.take()).await?;
        if rows.is_empty() {
            self.retries.end_pass(raft_time::monotonic());
        }
        let limit = if is_single { 1 } else { RETRY_PAGE };
        for (version, row, work) in rows {
            self.retries.cursor = Some(version);
            if is_retryable(&row) {
                self.add(version, row, work);
            }
            if self.failed == limit {
                break;
            }
        }
        Ok(())
    }

    /// Retries every version now, with all that is left of the budgets.
    pub(super) fn request_retry(&mut self) {
        self.retries = RetrySchedule::requested();
        for task in self.keys.values_mut().flat_map(BTreeMap::values_mut) {
            task.is_retry = false;
        }
    }

    fn add(&mut self, version: VersionId, row: PendingRecord, work: Work) {
        let PendingRecord { key, failure, .. } = row;
        let tasks = self.keys.entry(key.clone()).or_default();
        if tasks.contains_key(&version) {
            return;
        }
        if tasks.is_empty() {
            self.ready.push_back(key.clone());
        }
        let is_retry = failure.is_some() && self.retries.breadth != RetryScope::Requested;
        let is_in_doubt = failure.is_some() || self.in_doubt > 0;
        if failure.is_some() {
            self.failed += 1;
        } else {
            self.fresh += 1;
            self.in_doubt = self.in_doubt.saturating_sub(1);
        }
        tasks.insert(
            version,
            PendingVersion {
                key,
                version,
                failure,
                tries: 0,
                due: None,
                work,
                is_retry,
                is_in_doubt,
                follows: None,
            },
        );
    }

    /// The task's key offers no other until it is passed to `repeat` or `finish`.
    ///
    /// With `holds_markers`, a delete marker waits for earlier uploads, which may hold the hidden data in a new form.
    /// Tasks wait only for earlier ones, so the oldest can always start.
    pub(super) fn take(&mut self, allows_large: bool, holds_markers: bool) -> Option<PendingVersion> {
        let first_upload = if holds_markers { self.first_upload() } else { None };
        let now = raft_time::monotonic();
        let (index, task) = self.ready.iter().enumerate().find_map(|(index, key)| {
            let task = self.keys.get(key)?.values().next()?;
            let may_start = task.due.is_none_or(|due| due <= now) && (allows_large || !task.is_large());
            let is_held = task.work == Work::Marker && first_upload.is_some_and(|first| first < task.version);
            (may_start && !is_held).then(|| (index, task.clone()))
        })?;
        self.ready.remove(index);
        Some(task)
    }

    /// Passes over failed uploads, which hold up only their own key.
    fn first_upload(&self) -> Option<VersionId> {
        let tasks = self.keys.values().flat_map(BTreeMap::values);
        let uploads = tasks.filter(|task| task.failure.is_none() && matches!(task.work, Work::Upload { .. }));
        uploads.map(|task| task.version).min()
    }

    pub(super) fn has_successor(&self, task: &PendingVersion) -> bool {
        self.keys.get(&task.key).is_some_and(|tasks| tasks.len() > 1)
    }

    pub(super) fn repeat(&mut self, mut task: PendingVersion, delay: Duration) {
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
    pub(super) fn finish(&mut self, task: PendingVersion, progress: &Progress, added: Option<String>) {
        let is_lost = |reason: &str| Failure::decode(reason) == Failure::Lost;
        let was_lost = task.failure.as_deref().is_some_and(is_lost);
        match (progress, task.failure.is_some()) {
            // These cost no request, and say nothing about the destination.
            (Progress::Failed(reason), _)
                if matches!(Failure::decode(reason), Failure::Behind | Failure::Hidden) => {}
            // The key's later versions may pass now, and the rows that failed with this one are probably lost too.
            (Progress::Failed(reason), true) if is_lost(reason) && !was_lost => self.retries.widen(),
            // A loss is likely to last, so it does not go first among the retries.
            (Progress::Failed(reason), false) if is_lost(reason) => {}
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

fn work_for(view: &View, bucket: BucketId, key: &ObjectKey, id: VersionId) -> Result<Work, Fault> {
    let Some(entry) = replication::entry(view, bucket, key, id)? else {
        return Ok(Work::Update);
    };
    let VersionEntry::Object(object) = entry else {
        return Ok(Work::Marker);
    };
    let tracked = replication::tracked(view, bucket, id, object.modified)?;
    if tracked.remote.is_some() {
        return Ok(Work::Update);
    }
    let is_large = object.size > Part::LARGEST_BUFFERED;
    Ok(Work::Upload { is_large })
}

/// A page of rows, each with what sending it takes.
async fn read(
    view: &View,
    bucket: BucketId,
    after: Option<VersionId>,
) -> Result<Vec<(VersionId, PendingRecord, Work)>, Error> {
    let view = view.clone();
    let read = move || -> Result<_, Fault> {
        let mut rows = Vec::new();
        for (version, row) in replication::pending(&view, bucket, after, PAGE)? {
            let work = work_for(&view, bucket, &row.key, version)?;
            rows.push((version, row, work));
        }
        Ok(rows)
    };
    Ok(raft_time::spawn_blocking(read).await??)
}

#[cfg(test)]
mod tests {
    use raft_types::MillisUtc;

    use super::*;

    #[tokio::test]
    async fn a_marker_waits_only_for_earlier_uploads_that_have_not_failed() {
        let upload = Work::Upload { is_large: false };
        let mut queue = SendQueue::default();
        for (position, key, work) in [
            (1, "failed", upload),
            (2, "new", upload),
            (3, "old", Work::Marker),
            (4, "later", upload),
        ] {
            let row = PendingRecord {
                key: ObjectKey::new(key.to_owned()).unwrap(),
                since: MillisUtc(0),
                failure: (key == "failed").then(|| "refused".to_owned()),
            };
            queue.add(VersionId::from_bytes([position; 16]), row, work);
        }
        let mut started = Vec::from_iter(std::iter::from_fn(|| queue.take(true, true)));
        let keys = Vec::from_iter(started.iter().map(|task| task.key.as_str()));
        assert_eq!(keys, ["failed", "new", "later"]);
        queue.finish(started.remove(1), &Progress::Sent("id".to_owned()), None);
        assert_eq!(queue.take(true, true).unwrap().key.as_str(), "old");
    }
}
