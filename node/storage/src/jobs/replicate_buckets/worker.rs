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
use raft_machine::{pair, replication};
use raft_time::Age as _;
use raft_types::BucketId;
use raft_types::records::VersionEntry;
use raft_types::replication::{MAX_MARKS, MAX_TEXT, Mark, Progress, Revisions, Role, SiteRecord};
use tokio::sync::watch;
use tokio::task::{JoinError, JoinSet};
use tokio::time::timeout;

use super::JOB;
use super::queue::{Queue, Task};
use crate::jobs::scheduling::retry_limits::{LAST_QUARTER, REFUSALS_PER_BACKOFF, affords_reread, next_delay};
use crate::jobs::{Shared, next_tick};
use crate::replicas::{Backends, StoragePolicy};
use crate::replication::{Error, Link, Scope, Slots, wake_count};

/// Keys in flight, and how many of them may upload large objects. A target allows four times as many.
const LANES: usize = 32;
const LARGE_LANES: usize = 4;
/// Tries of a version while its destination responds to other requests. After that many refusals in a row, each further
/// version gets one try.
const TRIES: u32 = 3;

/// The unit of the intervals below, unless the jobs tick faster.
const TICK: Duration = Duration::from_millis(50);
const RECORD_TICKS: u32 = 4;
const IDLE_TICKS: u32 = 20;
/// Between two checks of the destination. The backoff doubles up to this.
const CHECK_TICKS: u32 = 200;
const REPORT_TICKS: u32 = 1200;

/// By target name.
pub(super) type TargetSlots = Mutex<HashMap<String, Arc<Slots>>>;

/// What a worker shares with the job.
#[derive(Default)]
pub(super) struct State {
    pub(super) problem: Option<String>,
    pub(super) comparison_problem: Option<String>,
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
    targets: Arc<TargetSlots>,
    state: watch::Sender<State>,
    link: Option<Arc<Link>>,
    queue: Queue,
    running: JoinSet<Finished>,
    running_large: usize,
    unrecorded: Vec<(Task, Done)>,
    /// The last backoff. Until a success resets it, versions are sent one at a time.
    delay: Duration,
    /// The consecutive tries of pending versions that failed although the destination passed its checks.
    refusals: u32,
    /// When a long upload stops being the only one.
    widen_at: Instant,
    /// A change of these ends the backoff: the cluster settings, and the bucket's round, role and wake count.
    policy: Arc<StoragePolicy>,
    setup: Option<(u64, Option<Role>)>,
    wakes: u64,
    has_peer: bool,
    /// Whether a site pair watches the destination of this bucket while it is idle, in one request for all buckets.
    is_watched: bool,
    /// Whether an operator's request or change awaits a check, even if the bucket is watched.
    is_woken: bool,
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
            targets: Arc::clone(targets),
            state,
            link: None,
            queue: Queue::default(),
            running: JoinSet::new(),
            running_large: 0,
            unrecorded: Vec::new(),
            delay: Duration::ZERO,
            refusals: 0,
            widen_at: now,
            policy: shared.backends.policy(),
            setup: None,
            wakes: 0,
            has_peer: false,
            is_watched: false,
            is_woken: false,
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
                Err(error) => self.fail_turn(&error),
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
        self.follow_operator()?;
        if pair::is_passive(&self.shared.metadata.local(), self.bucket)? {
            self.recover();
            return Ok(false);
        }
        let is_unannounced = pair::awaits_catalog(&self.shared.metadata.local(), self.bucket)?;
        if raft_time::monotonic() < self.resume_at || !self.shared.may_run(JOB) || is_unannounced {
            return Ok(false);
        }
        let Some(link) = Box::pin(self.checked_link()).await? else {
            return Ok(false);
        };
        let view = self.shared.metadata.local();
        // The policy may have changed during the check.
        if pair::awaits_catalog(&view, self.bucket)? {
            return Ok(false);
        }
        let site = replication::site(&view, self.bucket)?.unwrap_or_default();
        let was_checked = raft_time::monotonic() < self.check_at;
        let has_loaded = self.queue.load(&view, self.bucket, &site).await?;
        // A full standby still takes deletes.
        let holds_markers = site.is_covered()
            && site.pending > 0
            && pair::removal_order(&view, self.bucket)?.refused.is_none();
        while was_checked
            && self.running.len() < LANES
            && (self.delay.is_zero() || self.running.is_empty() || raft_time::monotonic() >= self.widen_at)
            && let Some(task) = self.queue.take(self.running_large < LARGE_LANES, holds_markers)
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

    /// Ends the backoff on request, or after a change that may have removed its cause.
    fn follow_operator(&mut self) -> Result<(), Error> {
        let view = self.shared.metadata.local();
        let wakes = wake_count(&view, self.bucket)?;
        let site = replication::site(&view, self.bucket)?;
        self.has_peer = site.as_ref().is_some_and(has_peer);
        self.is_watched = site.as_ref().is_some_and(SiteRecord::is_covered) && pair::accepts_level_9(&view)?;
        let setup = site.map(|site| (site.round, site.role));
        let policy = self.shared.backends.policy();
        let is_requested = self
            .state
            .send_if_modified(|state| std::mem::take(&mut state.is_retry_requested));
        if is_requested {
            self.queue.request_retry();
        }
        if is_requested || wakes != self.wakes || setup != self.setup || !Arc::ptr_eq(&policy, &self.policy) {
            self.is_woken = true;
            self.wakes = wakes;
            self.setup = setup;
            self.policy = policy;
            self.end_backoff();
            self.queue.retries.end_wait();
        }
        Ok(())
    }

    /// Checks the destination and compares both sides, if that is due. `None` while the destination is our primary.
    async fn checked_link(&mut self) -> Result<Option<Arc<Link>>, Error> {
        let skips_peer = self.is_watched && !self.is_woken;
        // A provider bills each request, so an idle plain destination is left alone.
        if let Some(link) = &self.link
            && (raft_time::monotonic() < self.check_at
                || ((link.peer.is_none() || skips_peer) && self.queue.is_empty()))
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
            // A request can precede the first link.
            let retries = std::mem::take(&mut self.queue.retries);
            self.reset();
            self.queue.retries = retries;
            if link.site.compared.as_ref() != Some(&link.goal) {
                link.compare().await?;
            }
            self.queue.expect_doubt(&link.site);
        }
        self.check_at = raft_time::monotonic() + self.tick * CHECK_TICKS;
        self.is_woken = false;
        self.link = Some(Arc::clone(&link));
        Ok(Some(link))
    }

    /// Abandons everything that is under way. Its rows are still pending.
    fn reset(&mut self) {
        self.link = None;
        self.running = JoinSet::new();
        self.running_large = 0;
        self.queue = Queue::default();
        self.unrecorded.clear();
        self.reported = None;
    }

    fn start(&mut self, link: &Arc<Link>, mut task: Task) {
        task.is_retry |= self.refusals >= REFUSALS_PER_BACKOFF;
        self.widen_at = raft_time::monotonic() + self.tick * CHECK_TICKS;
        let mut targets = self.targets.lock();
        let target = targets.entry(link.destination.target.clone());
        let target = target.or_insert_with(|| Arc::new(Slots::new(4 * LANES, 4 * LARGE_LANES)));
        let slots = Arc::clone(target);
        self.running_large += usize::from(task.is_large());
        let link = Arc::clone(link);
        let backends = Arc::clone(&self.shared.backends);
        self.running.spawn(housekeeping(async move {
            let result = send(&link, &backends, &task, &slots).await;
            (task, result)
        }));
    }

    fn collect(&mut self, finished: Result<Finished, JoinError>) {
        if let Ok((task, _)) = &finished {
            self.running_large -= usize::from(task.is_large());
        }
        match finished {
            Ok((task, Ok(done))) => {
                if let Progress::Sent(_) = done.progress {
                    self.count(done.added.unwrap_or(0));
                    if self.is_refusing() {
                        self.queue.retries.end_wait();
                    }
                    self.refusals = 0;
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
        if error.scope == Scope::Bucket {
            self.queue.repeat(task, Duration::ZERO);
            return self.back_off(error);
        }
        task.tries += 1;
        if error.scope != Scope::Version && task.failure.is_none() {
            self.count_refusal(&task);
            if task.tries < TRIES && !self.is_refusing() {
                // Only this key waits, unless the check finds an outage.
                self.check_at = raft_time::monotonic();
                let delay = self.tick * 2 * task.tries;
                return self.queue.repeat(task, delay);
            }
        }
        let mut reason = error.to_string();
        reason.truncate(reason.floor_char_boundary(MAX_TEXT));
        if task.failure.as_ref() == Some(&reason) {
            return self.queue.finish(task, &Progress::Failed(reason), None);
        }
        self.unrecorded
            .push((task, Done::without_sending(Progress::Failed(reason))));
    }

    fn fail_turn(&mut self, error: &Error) {
        self.refusals = 0;
        // A peer that returns, or waits to be promoted, cannot wake this site. Checking a peer spends no budget.
        if self.has_peer {
            self.delay = self.delay.min(self.tick * CHECK_TICKS);
        }
        self.back_off(error);
    }

    fn count_refusal(&mut self, task: &Task) {
        let now = raft_time::monotonic();
        // Tries that were in flight at an earlier failure may have the same cause.
        if now < self.resume_at || (task.tries == 1 && now >= self.check_at) {
            return;
        }
        // An outage is over, and one bad key must not prolong its backoff.
        self.delay = Duration::ZERO;
        self.refusals += 1;
        if self.refusals.is_multiple_of(REFUSALS_PER_BACKOFF) {
            self.check_at = now;
        }
    }

    fn is_refusing(&self) -> bool {
        self.refusals >= TRIES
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
            let added = match &done.progress {
                Progress::Sent(id) if was_in_order => Some(id.clone()),
                _ => None,
            };
            self.queue.finish(task, &done.progress, added);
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
            time.age() >= self.tick * ticks && (pending != site.pending || !self.is_watched)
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
            if self.delay.is_zero() && error.scope != Scope::Version {
                tracing::warn!(bucket = self.name.as_str(), %error, "bucket replication failed; will retry");
            }
            self.delay = next_delay(self.delay, self.tick * 2, self.tick * CHECK_TICKS);
            self.resume_at = now + self.delay;
        }
        self.check_at = now;
        self.state
            .send_modify(|state| state.problem = Some(error.to_string()));
    }

    fn end_backoff(&mut self) {
        self.delay = Duration::ZERO;
        self.refusals = 0;
        self.resume_at = raft_time::monotonic();
    }

    fn recover(&mut self) {
        self.delay = Duration::ZERO;
        self.resume_at = self
            .resume_at
            .min(raft_time::monotonic() + self.tick * CHECK_TICKS);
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

/// Whether the destination is known to be another Holdfast.
pub(super) fn has_peer(site: &SiteRecord) -> bool {
    site.role.is_some() || site.compared.as_ref().is_some_and(|last| last.instance.is_some())
}

async fn send(link: &Link, backends: &Backends, task: &Task, target: &Slots) -> Result<Done, Error> {
    let Some(mut item) = link.read(task.key.clone(), task.version).await? else {
        let progress = Box::pin(link.send_removal(&task.key, task.version)).await?;
        return Ok(Done::without_sending(progress));
    };
    if task.is_retry
        && item.size() > 0
        && let VersionEntry::Object(object) = &item.entry
        && !affords_reread(backends, item.view.tables(), link.bucket, object)?
    {
        return Err(Error::new(Scope::Version, LAST_QUARTER));
    }
    item.is_in_doubt = task.is_in_doubt;
    item.follows.clone_from(&task.follows);
    let _slot = target.take(item.size()).await;
    Ok(Done {
        progress: link.send(&item).await?,
        seen: item.tracked.revisions,
        added: item.tracked.remote.is_none().then_some(item.size()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::scheduling::retry_limits::LONGEST_DELAY;
    use crate::replication::wake_command;
    use crate::testing::World;

    fn worker(world: &World) -> Worker {
        let state = watch::Sender::new(State::default());
        Worker::new(&world.jobs.shared, BucketId(1), "bucket", &Arc::default(), state)
    }

    #[tokio::test]
    async fn an_outage_backs_off_until_the_bucket_is_woken() {
        let world = Box::pin(World::new()).await;
        let mut worker = worker(&world);
        worker.tick = Duration::from_secs(60);
        let error = Error::new(Scope::Bucket, "unreachable");
        for ticks in [2, 4, 8] {
            worker.resume_at = raft_time::monotonic();
            worker.back_off(&error);
            assert_eq!(worker.delay, worker.tick * ticks);
        }
        for bucket in [BucketId(2), worker.bucket] {
            assert!(worker.resume_at > raft_time::monotonic());
            world.metadata.execute(wake_command(bucket)).await.unwrap();
            worker.follow_operator().unwrap();
        }
        assert!(worker.resume_at <= raft_time::monotonic());
        drop(worker);
        world.shutdown().await;
    }

    #[tokio::test]
    async fn paired_bucket_keeps_checking_its_peer() {
        let world = Box::pin(World::new()).await;
        for role in [None, Some(Role::Primary), Some(Role::Standby)] {
            let mut worker = worker(&world);
            let site = SiteRecord {
                role,
                ..SiteRecord::default()
            };
            worker.has_peer = has_peer(&site);
            worker.delay = LONGEST_DELAY;
            worker.fail_turn(&Error::new(Scope::Bucket, "unreachable"));
            assert_eq!(worker.delay < Duration::from_secs(15), role.is_some());
        }
        world.shutdown().await;
    }
}
