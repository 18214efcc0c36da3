//! Sends the pending versions of one bucket, and records the results in batches.
//!
//! A key's next version waits until the previous one is recorded. After a crash, only the newest version of a key at
//! the destination is therefore in doubt.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use node_backend::meter::housekeeping;
use node_common::names;
use parking_lot::Mutex;
use raft_machine::replication;
use raft_time::Age as _;
use raft_types::BucketId;
use raft_types::replication::{MAX_MARKS, MAX_TEXT, Mark, Progress, Revisions, SiteRecord};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;

use super::JOB;
use super::queue::{Queue, Task};
use crate::jobs::{Shared, next_tick};
use crate::replication::{Error, Link, Scope, Slots};

/// Keys in flight, and how many of them may upload large objects. A target allows four times as many.
const LANES: usize = 32;
const LARGE_LANES: usize = 4;
/// Tries of a version while its destination responds to other requests.
const TRIES: u32 = 3;

/// The unit of the intervals below, unless the jobs tick faster.
const TICK: Duration = Duration::from_millis(50);
const RECORD_TICKS: u32 = 4;
const IDLE_TICKS: u32 = 20;
/// Between two checks of the destination, and the longest backoff.
const CHECK_TICKS: u32 = 200;
const REPORT_TICKS: u32 = 1200;

/// By target name.
pub(super) type TargetSlots = Mutex<HashMap<String, Arc<Slots>>>;

/// What a worker shares with the job.
#[derive(Default)]
pub(super) struct State {
    pub(super) problem: Option<String>,
    /// Nothing is under way, and nothing can be started now.
    pub(super) is_settled: bool,
    pub(super) is_retry_requested: bool,
    pub(super) sent: u64,
    pub(super) bytes: u64,
}

struct Done {
    progress: Progress,
    seen: Revisions,
    /// The version's size, if the destination lacked it.
    added: Option<u64>,
}

type Finished = (Task, Result<Done, Error>);

pub(super) struct Worker {
    shared: Shared,
    bucket: BucketId,
    name: String,
    tick: Duration,
    slots: Arc<Slots>,
    targets: Arc<TargetSlots>,
    state: watch::Sender<State>,
    link: Option<Arc<Link>>,
    queue: Queue,
    running: JoinSet<Finished>,
    unrecorded: Vec<(Task, Done)>,
    backoff_ticks: u32,
    resume_at: Instant,
    check_at: Instant,
    record_at: Instant,
    /// The time of the last report, and the backlog in it.
    reported: Option<(Instant, u64)>,
}

impl Worker {
    pub(super) fn new(
        shared: &Shared,
        bucket: BucketId,
        name: &str,
        targets: &Arc<TargetSlots>,
        state: watch::Sender<State>,
    ) -> Self {
        let now = raft_time::monotonic();
        Self {
            shared: shared.clone(),
            bucket,
            name: name.to_owned(),
            tick: TICK.min(shared.times.repair_tick),
            slots: Arc::new(Slots::new(LANES, LARGE_LANES)),
            targets: Arc::clone(targets),
            state,
            link: None,
            queue: Queue::default(),
            running: JoinSet::new(),
            unrecorded: Vec::new(),
            backoff_ticks: 0,
            resume_at: now,
            check_at: now,
            record_at: now,
            reported: None,
        }
    }

    pub(super) async fn run(mut self) {
        let mut applied = self.shared.metadata.applied();
        loop {
            applied.mark_unchanged();
            match Box::pin(self.turn()).await {
                Ok(true) if self.running.is_empty() => continue,
                Ok(_) => {}
                Err(error) => self.back_off(&error),
            }
            let is_settled = self.running.is_empty() && self.unrecorded.is_empty();
            self.state.send_modify(|state| state.is_settled = is_settled);
            if self.queue.is_empty() {
                // Any commit may have queued a version.
                let _ = timeout(self.tick * IDLE_TICKS, applied.changed()).await;
            }
            tokio::select! {
                Some(finished) = self.running.join_next() => self.collect(finished),
                () = next_tick(self.tick) => {}
            }
            while let Some(finished) = self.running.try_join_next() {
                self.collect(finished);
            }
        }
    }

    /// Returns whether the next turn may find more to start.
    async fn turn(&mut self) -> Result<bool, Error> {
        if let Some(link) = self.link.clone() {
            if link.is_current(&self.shared.metadata.local())? {
                self.record(&link).await?;
            } else {
                self.reset();
            }
        }
        if self
            .state
            .send_if_modified(|state| std::mem::take(&mut state.is_retry_requested))
        {
            self.queue.retried = None;
            self.resume_at = raft_time::monotonic();
        }
        if raft_time::monotonic() < self.resume_at || !self.shared.may_run(JOB) {
            return Ok(false);
        }
        let Some(link) = Box::pin(self.checked_link()).await? else {
            return Ok(false);
        };
        let view = self.shared.metadata.local();
        let site = replication::site(&view, self.bucket)?.unwrap_or_default();
        let was_checked = raft_time::monotonic() < self.check_at;
        let has_loaded = self.queue.load(&view, self.bucket, &site).await?;
        while was_checked
            && self.running.len() < LANES
            && let Some(task) = self.queue.take()
        {
            self.start(&link, task);
        }
        if link.peer.is_some() {
            self.report(&link, &site).await?;
        }
        if self.queue.is_empty() {
            self.recover();
        }
        Ok(has_loaded || !(was_checked || self.queue.is_empty()))
    }

    /// Checks the destination and compares both sides, if that is due. `None` while the destination is our primary.
    async fn checked_link(&mut self) -> Result<Option<Arc<Link>>, Error> {
        // A provider bills each request, so an idle plain destination is left alone.
        if let Some(link) = &self.link
            && (raft_time::monotonic() < self.check_at || (link.peer.is_none() && self.queue.is_empty()))
        {
            return Ok(Some(Arc::clone(link)));
        }
        let link = Arc::new(Link::open(&self.shared.gateway, self.bucket).await?);
        if !link.accepts_versions()? {
            self.reset();
            self.recover();
            self.resume_at = raft_time::monotonic() + self.tick * IDLE_TICKS;
            return Ok(None);
        }
        if self.link.as_ref().is_none_or(|old| old.goal != link.goal) {
            self.reset();
            if link.site.compared.as_ref() != Some(&link.goal) {
                link.compare().await?;
            }
            self.queue = Queue::new(&link.site);
        }
        self.check_at = raft_time::monotonic() + self.tick * CHECK_TICKS;
        self.link = Some(Arc::clone(&link));
        Ok(Some(link))
    }

    /// Abandons everything that is under way. Its rows are still pending.
    fn reset(&mut self) {
        self.link = None;
        self.running = JoinSet::new();
        self.queue = Queue::default();
        self.unrecorded.clear();
        self.reported = None;
    }

    fn start(&mut self, link: &Arc<Link>, task: Task) {
        let mut targets = self.targets.lock();
        let target = targets.entry(link.destination.target.clone());
        let target = target.or_insert_with(|| Arc::new(Slots::new(4 * LANES, 4 * LARGE_LANES)));
        let slots = [Arc::clone(&self.slots), Arc::clone(target)];
        let link = Arc::clone(link);
        self.running.spawn(housekeeping(async move {
            let result = send(&link, &task, &slots).await;
            (task, result)
        }));
    }

    fn collect(&mut self, finished: Result<Finished, JoinError>) {
        match finished {
            Ok((task, Ok(done))) => {
                if let Progress::Sent(_) = done.progress {
                    self.count(done.added.unwrap_or(0));
                    self.recover();
                }
                self.unrecorded.push((task, done));
            }
            Ok((task, Err(error))) => self.fail(task, &error),
            Err(panic) => {
                self.reset();
                self.back_off(&panic.into());
            }
        }
    }

    fn fail(&mut self, mut task: Task, error: &Error) {
        task.tries += u32::from(error.scope != Scope::Bucket);
        let gives_up = match error.scope {
            Scope::Bucket => false,
            Scope::Version => true,
            Scope::Unknown | Scope::Gone => task.tries >= TRIES || task.failure.is_some(),
        };
        if !gives_up {
            self.queue.repeat(task);
            return self.back_off(error);
        }
        let mut reason = error.to_string();
        reason.truncate(reason.floor_char_boundary(MAX_TEXT));
        if task.failure.as_ref() == Some(&reason) {
            return self.queue.finish(task, None);
        }
        self.unrecorded
            .push((task, Done::without_sending(Progress::Failed(reason))));
    }

    async fn record(&mut self, link: &Link) -> Result<(), Error> {
        let is_due = self.unrecorded.len() >= MAX_MARKS
            || raft_time::monotonic() >= self.record_at
            || self
                .unrecorded
                .iter()
                .any(|(task, _)| self.queue.has_successor(task) || task.failure.is_some());
        if !is_due || self.unrecorded.is_empty() {
            return Ok(());
        }
        let marks = Vec::from_iter(self.unrecorded.iter().map(|(task, done)| Mark {
            key: task.key.clone(),
            version: task.version,
            seen: done.seen,
            progress: done.progress.clone(),
        }));
        link.mark(&marks).await.inspect_err(|_| self.reset())?;
        self.record_at = raft_time::monotonic() + self.tick * RECORD_TICKS;
        for (task, done) in self.unrecorded.drain(..) {
            // A change of attributes can requeue a version ahead of failed ones.
            let was_in_order = done.added.is_some() && done.seen == Revisions::default();
            match done.progress {
                Progress::Sent(id) if was_in_order => self.queue.finish(task, Some(id)),
                _ => self.queue.finish(task, None),
            }
        }
        Ok(())
    }

    async fn report(&mut self, link: &Link, site: &SiteRecord) -> Result<(), Error> {
        let is_due = self.reported.is_none_or(|(time, pending)| {
            let ticks = if pending == site.pending {
                REPORT_TICKS
            } else {
                CHECK_TICKS
            };
            time.age() >= self.tick * ticks
        });
        if is_due {
            self.reported = Some((raft_time::monotonic(), site.pending));
            link.report().await?;
        }
        Ok(())
    }

    /// Starts nothing for an exponentially growing time, and then checks the destination first.
    fn back_off(&mut self, error: &Error) {
        let now = raft_time::monotonic();
        if now >= self.resume_at {
            // An error about one version may name its key.
            if self.backoff_ticks == 0 && error.scope != Scope::Version {
                tracing::warn!(bucket = self.name.as_str(), %error, "bucket replication failed; will retry");
            }
            self.backoff_ticks = (2 * self.backoff_ticks).clamp(2, CHECK_TICKS);
            self.resume_at = now + self.tick * self.backoff_ticks;
        }
        self.check_at = now;
        self.state
            .send_modify(|state| state.problem = Some(error.to_string()));
    }

    fn recover(&mut self) {
        self.backoff_ticks = 0;
        self.state.send_modify(|state| state.problem = None);
    }

    fn count(&self, bytes: u64) {
        metrics::counter!(names::BUCKET_REPLICATION_SENT, "bucket" => self.name.clone()).increment(1);
        metrics::counter!(names::BUCKET_REPLICATION_BYTES, "bucket" => self.name.clone()).increment(bytes);
        self.state.send_modify(|state| {
            state.sent += 1;
            state.bytes += bytes;
        });
    }
}

impl Done {
    fn without_sending(progress: Progress) -> Self {
        Self {
            progress,
            seen: Revisions::default(),
            added: None,
        }
    }
}

async fn send(link: &Link, task: &Task, [bucket, target]: &[Arc<Slots>; 2]) -> Result<Done, Error> {
    let Some(mut item) = link.read(task.key.clone(), task.version).await? else {
        return Ok(Done::without_sending(Progress::Skipped));
    };
    item.is_in_doubt = task.is_in_doubt;
    item.follows.clone_from(&task.follows);
    let _of_bucket = bucket.take(item.size()).await;
    let _of_target = target.take(item.size()).await;
    Ok(Done {
        progress: link.send(&item).await?,
        seen: item.tracked.revisions,
        added: item.tracked.remote.is_none().then_some(item.size()),
    })
}
