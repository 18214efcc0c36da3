//! Streams one blob to several backends concurrently, and replaces the backends that fail or stall.
//!
//! The writer calls `begin`, `start`, `write` for each piece of a stream (`write_last` for the last), and `finish`. A
//! blob that is already in memory needs no `write`. The `WriteRoute` picks the backends and decides which of them form
//! a quorum: `write_copies` replicas, spread over machines and zones. A policy that is not strict also *accepts* fewer
//! once no other backend can take one, unless full backends are the cause.
//!
//! A write reserves a *floor* of memory, and borrows more (its *loan*) while its client is fast. An *avoided* disk is
//! slow or on a silent node. A *doubted* backend is avoided or has just failed, and is used after the others.
//!
//! # States of an attempt
//! 1. Unstarted: it has a key and a ticket, and has sent nothing.
//! 2. In a lane (`PutLane`): its put runs in a task of its own. `write` returns once every lane has accepted the piece.
//! 3. Verified, failed, or dropped for being slow. `finish` returns at the quorum, so some puts may still be running.
//!    The caller commits without them, and adds their replicas when they end.
//!
//! # Invariant
//! `finish` succeeds only with a quorum of verified replicas or, when no put is left, with fewer that
//! `WriteRoute::accepts`. No attempt is forgotten: an unstarted one is withdrawn on drop, and a started one keeps its
//! ticket until its put ends. Dropping the ticket then queues the key for deletion.
//!
//! # Failures
//! - A put fails, or its disk is unreachable: the backend is excluded, and a spare takes over (failover). A provider
//!   with a transient error is retried if there is no spare.
//! - A put lags while the others form a quorum: it is dropped once it has used up `PATIENCE`, or its disk is found
//!   slow.
//! - The quorum needs a slow disk: during the stream, a spare replaces it if one can. After the last byte, a put to a
//!   spare races it (hedging).
//! - A small put to a provider is late, or a put meets the close of an idle connection: see `resend`.
//! - Too few backends remain: the write fails with a `WriteError`, and none of its attempts is committed.
//!
//! A spare needs the bytes that were already sent, which the replay buffer (`ReplaySource`) keeps. It is lost if it
//! overflows, or if its memory was a loan that a slow client has made the write repay. Failover then waits until a put
//! to a disk is verified, and copies that replica.

mod resend;

use std::future::poll_fn;
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use api_s3::port::{BodyError, VerifiedBody};
use bytes::{Buf, Bytes};
use futures_util::FutureExt;
use futures_util::future::select_all;
use node_backend::{BodyWriter, ErrorKind, SharedMd5};
use raft_types::checksum::Crc64;
use raft_types::{BackendId, BlobId};
use tokio::time::{Instant, timeout, timeout_at};

use super::destination::{BeginError, FailedReplica, UnsentAttempt, VerifiedReplica};
use super::epoch::Epochs;
use super::loan::WriteMemory;
use super::put_task::{PutResult, PutTask, log_failure};
use super::replay::ReplaySource;
use super::writer::WriteError;
use crate::replicas::attached::AttachedBackend;
use crate::replicas::health::slowness::{CHECK_INTERVAL, StallTimer};
use crate::replicas::placement::route::{SpaceLimit, WriteRoute};
use crate::telemetry::copies;

/// How long a backend that is not needed for the acknowledgement may delay the others. Longer than typical provider
/// latency spikes, because leaving a replica to repair costs egress.
pub(crate) const PATIENCE: Duration = Duration::from_secs(5);

/// Allowance restored per byte accepted: a backend that sustains 1 MB/s over all blobs of a body is never dropped.
const PATIENCE_PER_BYTE: Duration = Duration::from_micros(1);

/// Slice size for a write that does not hold its loan. A put's channel queues 4 slices and a peer connection 16,
/// whatever their size, so small slices bound the queued bytes.
const FLOOR_SLICE: usize = 8 << 10;

/// The attempts of one blob. Dropping this discards them all.
#[derive(Debug)]
pub(super) struct FanOut<'a> {
    epochs: &'a Arc<Epochs>,
    route: &'a mut WriteRoute,
    memory: &'a Arc<WriteMemory>,
    blob: BlobId,
    /// The length of each replica.
    stored: u64,
    /// Backends of the attempts that have not failed, in the order in which they were chosen.
    holders: Vec<BackendId>,
    unstarted: UnstartedAttempts,
    /// The bytes with which a new put starts. `None` until [`start`](Self::start).
    replay: Option<ReplaySource>,
    /// `None` without providers, since disks need no MD5.
    md5: Option<SharedMd5>,
    lanes: Vec<PutLane>,
    /// What is left of [`PATIENCE`]. Waiting for a put outside the quorum uses it up, and writing bytes restores it.
    patience: Duration,
    /// The blobs of the body that share each backend's bandwidth now, including this one.
    pub(super) blobs_in_flight: u32,
    finished: FanOutResult,
}

/// Attempts that have not sent a byte yet. Dropping this withdraws them, which saves the delete requests.
#[derive(Debug, Default)]
struct UnstartedAttempts(Vec<UnsentAttempt>);

/// A put in progress.
#[derive(Debug)]
struct PutLane {
    put: PutTask,
    /// `None` if the put received its whole body at the start.
    writer: Option<BodyWriter>,
    intake: PieceIntake,
    /// The part of the latest piece that the put has not accepted.
    unsent: Bytes,
    started: Instant,
    /// How long the write has waited for this put.
    stall: StallTimer,
    /// The time after which the put is hedged. `None` if it will not be.
    hedge_delay: Option<Duration>,
    is_hedge: bool,
}

/// Whether a put has accepted the latest piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum PieceIntake {
    Accepted,
    /// Part of the piece is still unsent.
    Lagging,
    /// The put has stopped reading its body. Its task has the reason.
    Closed,
}

/// The state of a blob's attempts when the write quorum was reached.
#[derive(Debug, Default)]
pub(crate) struct FanOutResult {
    pub(crate) verified: Vec<VerifiedReplica>,
    pub(crate) failed: Vec<FailedReplica>,
    /// Puts that have received every byte and are waiting for the backend's response.
    pub(super) running: Vec<PutTask>,
}

impl<'a> FanOut<'a> {
    /// Begins the attempts of a blob of `stored` bytes. Nothing is sent yet.
    pub(super) async fn begin(
        epochs: &'a Arc<Epochs>,
        route: &'a mut WriteRoute,
        memory: &'a Arc<WriteMemory>,
        blob: BlobId,
        stored: u64,
    ) -> Result<Self, WriteError> {
        let mut fanout = Self {
            epochs,
            route,
            memory,
            blob,
            stored,
            holders: Vec::new(),
            unstarted: UnstartedAttempts::default(),
            replay: None,
            md5: None,
            lanes: Vec::new(),
            patience: PATIENCE,
            blobs_in_flight: 1,
            finished: FanOutResult::default(),
        };
        fanout.begin_missing_attempts().await?;
        Ok(fanout)
    }

    pub(super) fn route(&mut self) -> &mut WriteRoute {
        self.route
    }

    /// Starts the puts.
    pub(super) fn start(&mut self, replay: ReplaySource) {
        self.replay = Some(replay);
        self.md5 = self.route.has_providers().then(SharedMd5::default);
        self.start_puts();
    }

    /// Waits for the client's next piece, and repays the loan if that takes too long.
    pub(super) async fn receive<B: VerifiedBody>(
        &mut self,
        body: &mut B,
    ) -> Result<Option<Bytes>, BodyError> {
        let memory = self.memory;
        memory.receive(body, || self.free_replay_if_repaid()).await
    }

    /// Frees the replay buffer if it depends on a loan that the write does not hold. Failover then copies the replica
    /// of another disk.
    fn free_replay_if_repaid(&mut self) {
        if self.memory.is_at_floor()
            && self.route.is_replay_borrowed
            && let Some(replay) = &mut self.replay
        {
            replay.discard();
        }
    }

    /// Sends the next stored bytes of a stream, and waits until every remaining lane has accepted them.
    pub(super) async fn write(&mut self, piece: &Bytes) -> Result<(), WriteError> {
        // Buffer the piece first, so that a put that replaces a failed one starts with it.
        if let Some(replay) = &mut self.replay {
            replay.push(piece);
        }

        // Offer the piece to every put, without waiting.
        let slice = if self.memory.is_at_floor() {
            FLOOR_SLICE
        } else {
            piece.len()
        };
        let earned = PATIENCE_PER_BYTE * piece.len() as u32 * self.blobs_in_flight;
        self.patience = PATIENCE.min(self.patience + earned);
        for lane in &mut self.lanes {
            lane.intake = PieceIntake::Lagging;
            lane.stall.credit(piece.len());
            lane.unsent = piece.clone();
            lane.feed(slice).now_or_never();
        }

        // Handle the puts that have ended, and wait for those that lag.
        loop {
            if let Some(closed) = self.find_lane(PieceIntake::Closed) {
                let mut put = self.lanes.remove(closed).put;
                let ended = (&mut put).await;
                self.handle_put_end(&put, ended).await?;
            } else if let Some(behind) = self.find_lane(PieceIntake::Lagging) {
                self.wait_for_lagging(behind, slice).await?;
            } else {
                // Free the buffer last: a refused put shows up at the first piece, and its replacement needs the
                // buffer.
                self.free_replay_if_repaid();
                return Ok(());
            }
        }
    }

    /// Sends the last piece of a stream. `checksum` covers the whole stream.
    pub(super) async fn write_last(&mut self, piece: &Bytes, checksum: Crc64) -> Result<(), WriteError> {
        if let Some(replay) = &self.replay {
            replay.set_checksum(checksum);
        }
        raft::failpoint::reach(&["cp_p3"]).await;
        self.write(piece).await
    }

    /// Waits until enough replicas are verified.
    pub(super) async fn finish(mut self) -> Result<FanOutResult, WriteError> {
        // Collect results until there is a quorum or no put is left. The latter needs no further check: each failure
        // goes through `begin_missing_attempts`, which fails the write if too few attempts remain.
        self.watch_small_puts();
        let mut check_at = Instant::now() + CHECK_INTERVAL;
        while !self.lanes.is_empty() && !self.route.is_quorum(&self.holders, |id| self.is_verified(id)) {
            let hedge_at = self.next_hedge_at().filter(|at| *at < check_at);
            let next = timeout_at(hedge_at.unwrap_or(check_at), self.next_put_end()).await;
            match next {
                Ok((put, ended)) => self.handle_put_end(&put, ended).await?,
                Err(_) if hedge_at.is_some() => {
                    Box::pin(self.hedge_late_put()).await;
                    continue;
                }
                Err(_) => Box::pin(self.check_unanswered_puts()).await?,
            }
            check_at = Instant::now() + CHECK_INTERVAL;
        }

        // Keep only the puts that the replication factor still needs, and prefer those to healthy disks. The task of an
        // abandoned put discards its attempt when it ends.
        let missing = self.route.factor().saturating_sub(self.finished.verified.len());
        self.keep_one_lane_per_backend();
        self.lanes
            .sort_by_cached_key(|lane| self.route.is_avoided(lane.put.backend.id));
        self.lanes.truncate(missing);

        // A provider whose retry has worked may take the next blob of the body.
        self.route.readmit(&self.holders);
        let Self {
            holders,
            lanes,
            mut finished,
            ..
        } = self;
        // Store the replicas in placement order, not in order of completion.
        finished
            .verified
            .sort_by_key(|copy| holders.iter().position(|id| *id == copy.replica.backend));
        finished.running.extend(lanes.into_iter().map(|lane| lane.put));
        Ok(finished)
    }

    /// Waits up to [`CHECK_INTERVAL`] for a lagging put to accept the piece. Then drops the lane at index `behind` if
    /// it is unreachable, or if it is too slow and either the other lanes or a spare can complete the quorum.
    async fn wait_for_lagging(&mut self, behind: usize, slice: usize) -> Result<(), WriteError> {
        // The lagging puts are dispensable if the others form a quorum. Only then does the wait use up patience.
        let is_dispensable = self
            .route
            .is_quorum(&self.holders, |id| self.has_accepted_piece(id));
        let lagging = self
            .lanes
            .iter_mut()
            .filter(|lane| lane.intake == PieceIntake::Lagging);
        let fed = select_all(lagging.map(|lane| Box::pin(lane.feed(slice))));
        let began = Instant::now();
        drop(timeout(CHECK_INTERVAL, fed).await);
        if is_dispensable {
            self.patience = self.patience.saturating_sub(began.elapsed());
        }

        // An unreachable disk, or a put that has used up the patience, counts as a failure of its backend.
        let lane = &mut self.lanes[behind];
        let is_slow = lane.note_wait(began.elapsed());
        if lane.is_unreachable() || (is_dispensable && self.patience.is_zero()) {
            return self.fail_lane(behind).await;
        }

        // Leave a slow disk if the quorum does not need it, or a spare can take its place.
        if is_slow && (is_dispensable || self.can_fail_over()) {
            // The disk is not excluded: if the spare fails, the write waits for this one after all.
            let slow = self.drop_lane(behind);
            if !is_dispensable {
                return self.fail_over(&slow).await;
            }
        }
        Ok(())
    }

    /// Whether a spare could get the bytes that were already sent, and would complete the quorum.
    fn can_fail_over(&mut self) -> bool {
        let is_source = |lane: &PutLane| {
            self.route.is_disk(&lane.put.backend) && !self.route.is_avoided(lane.put.backend.id)
        };
        (self.can_replay() || self.lanes.iter().any(is_source))
            && self.route.spare_for_avoided(&self.holders, &[]).is_some()
    }

    /// Whether a new put could get every byte that was sent so far. Always true before `start`, when none was sent.
    fn can_replay(&self) -> bool {
        self.replay.as_ref().is_none_or(ReplaySource::is_complete)
    }

    /// Truncates the lane's body, so that its task fails and discards the attempt.
    fn drop_lane(&mut self, index: usize) -> Arc<AttachedBackend> {
        let slow = self.lanes.remove(index).put.backend;
        tracing::warn!(blob = %self.blob, backend = %slow.backend.name(), "continuing the write without a slow backend");
        self.holders.retain(|id| *id != slow.id);
        self.patience = PATIENCE;
        slow
    }

    /// Drops a lane as overdue, and fails over from its backend.
    async fn fail_lane(&mut self, index: usize) -> Result<(), WriteError> {
        self.lanes[index].put.note_overdue();
        let failed = self.drop_lane(index);
        self.exclude_and_fail_over(&failed).await
    }

    /// Fails a put to an unreachable disk, or else considers a hedge. Runs each [`CHECK_INTERVAL`] in which `finish`
    /// gets no response.
    async fn check_unanswered_puts(&mut self) -> Result<(), WriteError> {
        for lane in &mut self.lanes {
            lane.note_wait(CHECK_INTERVAL);
        }
        if let Some(index) = self.lanes.iter().position(PutLane::is_unreachable) {
            return self.fail_lane(index).await;
        }
        self.hedge().await;
        Ok(())
    }

    /// Starts one put beyond the replication factor if the quorum depends on an avoided disk. The put to that disk
    /// continues, because it may be merely busy and the spare may fail.
    async fn hedge(&mut self) {
        if !self.can_replay() || self.holders.len() > self.route.factor() {
            return;
        }
        self.route.widen(&self.holders).await;
        let mut verified = self.holders.clone();
        verified.retain(|id| self.is_verified(*id));
        let Some(spare) = self.route.spare_for_avoided(&self.holders, &verified) else {
            return;
        };
        let id = spare.id;
        match self.route.begin(self.epochs, spare, self.blob, self.stored).await {
            Ok(destination) => {
                self.holders.push(id);
                self.unstarted.0.push(destination);
                self.start_puts();
            }
            Err(error) if error.is_of_the_backend() => self.route.exclude(id),
            Err(error) => tracing::debug!(blob = %self.blob, %error, "failed to start a hedged put"),
        }
    }

    /// Waits for a put to end. Cancel safe.
    async fn next_put_end(&mut self) -> (PutTask, PutResult) {
        let (index, ended) = poll_fn(|cx| {
            for (index, lane) in self.lanes.iter_mut().enumerate() {
                if let Poll::Ready(ended) = lane.put.poll_unpin(cx) {
                    return Poll::Ready((index, ended));
                }
            }
            Poll::Pending
        })
        .await;
        (self.lanes.remove(index).put, ended)
    }

    /// Records the result of a put whose lane was removed, and fails over unless it succeeded.
    async fn handle_put_end(&mut self, put: &PutTask, ended: PutResult) -> Result<(), WriteError> {
        let backend = &put.backend;
        match ended {
            Some(Ok(copy)) => {
                self.finished.verified.push(copy);
                // A put that raced this one at the same backend has lost.
                self.lanes.retain(|lane| lane.put.backend.id != backend.id);
                // If the replay buffer is lost, this replica takes its place, and a postponed failover can start.
                if let Some(replay) = &mut self.replay
                    && !replay.is_complete()
                    && self.route.is_disk(backend)
                {
                    replay.fall_back_to(put);
                    if !self.route.accepts(&self.holders) || self.route.can_widen(&self.holders) {
                        Box::pin(self.begin_missing_attempts()).await?;
                        self.start_puts();
                    }
                }
                return Ok(());
            }
            // The put's body failed, and it was a copy of a verified replica. Another put would read the same replica.
            Some(Err(failed))
                if matches!(self.replay, Some(ReplaySource::Stored(..)))
                    && is_body_source_error(&failed.cause) =>
            {
                return Err(WriteError::Backends {
                    blob: self.blob,
                    source: Some(failed.cause),
                });
            }
            Some(Err(failed)) => {
                let is_idle_close = failed.cause.is_idle_close();
                let may_retry = failed.cause.is_transient() || is_body_source_error(&failed.cause);
                if failed.lacked_space() {
                    self.route.note_full(backend.id, SpaceLimit::Backend);
                }
                self.finished.failed.push(failed.withdraw_if_unsent());
                if self.has_lane_on(backend.id)
                    || (is_idle_close && Box::pin(self.repeat_after_idle_close(backend)).await)
                {
                    return Ok(());
                }
                // The task has not logged an idle close, in case it could be repeated.
                if is_idle_close && let Some(failed) = self.finished.failed.last() {
                    log_failure(failed);
                }
                if may_retry {
                    self.route.allow_retry(backend);
                }
            }
            // The task panicked, or the process is shutting down.
            None if self.has_lane_on(backend.id) => return Ok(()),
            None => {}
        }
        self.exclude_and_fail_over(backend).await
    }

    /// Takes a failed backend out of the route, and fails over from it.
    async fn exclude_and_fail_over(&mut self, failed: &AttachedBackend) -> Result<(), WriteError> {
        self.route.exclude(failed.id);
        self.holders.retain(|id| *id != failed.id);
        self.fail_over(failed).await
    }

    /// Begins and starts the attempts that replace the one on `failed`, which must have left `holders`.
    async fn fail_over(&mut self, failed: &AttachedBackend) -> Result<(), WriteError> {
        // Box this rare path to keep the future of every write small.
        Box::pin(self.begin_missing_attempts()).await?;
        if self.unstarted.0.iter().any(|next| next.backend.id != failed.id) {
            copies::failover(failed.backend.name());
        }
        self.start_puts();
        Ok(())
    }

    /// Begins attempts up to the replication factor, as far as backends are available, and leaves them unstarted. Fails
    /// if there are too few attempts to acknowledge the write.
    async fn begin_missing_attempts(&mut self) -> Result<(), WriteError> {
        let mut refusal = None;
        // Probe doubted disks if the write would otherwise reach too few machines.
        self.route.widen(&self.holders).await;

        // Begin an attempt on each next best backend. One that refuses, as for its quota, is excluded.
        while self.holders.len() < self.route.factor() && self.can_replay() {
            let Some(backend) = self.route.next_or_retry(&self.holders).await else {
                break;
            };
            let id = backend.id;
            // A failover to a provider needs more memory. If there is none, stop without excluding the provider, so
            // that a lack of memory cannot lower the number of required replicas.
            if let Some(failover) = &self.memory.failover
                && !self.route.is_disk(&backend)
                && !Box::pin(failover.reserve(id)).await
            {
                break;
            }
            match self
                .route
                .begin(self.epochs, backend, self.blob, self.stored)
                .await
            {
                Ok(destination) => {
                    self.holders.push(id);
                    self.unstarted.0.push(destination);
                }
                Err(error) if error.is_of_the_backend() => {
                    self.route.exclude(id);
                    refusal = Some(error);
                    self.route.widen(&self.holders).await;
                }
                Err(error) => return Err(error.into()),
            }
        }

        // Check that the write can still succeed. Too few attempts will do for now if a put to a disk is running,
        // because its replica can be copied later. A provider is never the source, because it bills the read.
        let will_copy = || {
            !self.can_replay()
                && self.route.has_untried(&self.holders)
                && self
                    .lanes
                    .iter()
                    .any(|lane| self.route.is_disk(&lane.put.backend))
        };
        if self.route.accepts(&self.holders) || will_copy() {
            return Ok(());
        }
        Err(self.write_error(refusal))
    }

    /// The error for a write with too few attempts. Full backends come first, because a retry would meet them too. A
    /// failed put comes before a refused attempt, because the client's retry of a put may succeed.
    fn write_error(&mut self, refusal: Option<BeginError>) -> WriteError {
        if let Some(full) = self.route.blocking_full(&self.holders) {
            return WriteError::FullBackends(full);
        }
        let are_all_full = self.finished.failed.iter().all(FailedReplica::lacked_space);
        match (self.finished.failed.pop(), refusal) {
            (Some(failed), _) if are_all_full && !self.route.has_untried(&self.holders) => {
                WriteError::Full(failed.cause)
            }
            (None, Some(refusal)) => refusal.into(),
            (Some(failed), _) if is_body_source_error(&failed.cause) => BodyError::TimedOut.into(),
            (failed, _) => WriteError::Backends {
                blob: self.blob,
                source: failed.map(|failed| failed.cause),
            },
        }
    }

    /// Gives each unstarted attempt a lane. Does nothing before [`start`](Self::start).
    fn start_puts(&mut self) {
        let Some(replay) = &self.replay else { return };
        for destination in self.unstarted.0.drain(..) {
            let (put, writer) = replay.start(destination, Arc::clone(self.memory), self.md5.clone());
            self.lanes.push(PutLane {
                put,
                writer,
                intake: PieceIntake::Accepted,
                unsent: Bytes::new(),
                started: Instant::now(),
                stall: StallTimer::default(),
                hedge_delay: None,
                is_hedge: false,
            });
        }
    }

    fn find_lane(&self, intake: PieceIntake) -> Option<usize> {
        self.lanes.iter().position(|lane| lane.intake == intake)
    }

    fn has_accepted_piece(&self, backend: BackendId) -> bool {
        self.lanes
            .iter()
            .any(|lane| lane.put.backend.id == backend && lane.intake == PieceIntake::Accepted)
    }

    fn is_verified(&self, backend: BackendId) -> bool {
        self.finished
            .verified
            .iter()
            .any(|copy| copy.replica.backend == backend)
    }
}

/// Whether a put failed for the source of its body, as when the backend stopped waiting for a client that paused.
fn is_body_source_error(error: &node_backend::Error) -> bool {
    matches!(error.kind(), ErrorKind::Body(node_backend::BodyError::Source(_)))
}

impl Drop for UnstartedAttempts {
    fn drop(&mut self) {
        self.0.drain(..).for_each(UnsentAttempt::withdraw);
    }
}

impl PutLane {
    /// Adds to the put's stall. Once that is long, has the disk compared with the others, and returns whether a
    /// comparison has found a fault.
    fn note_wait(&mut self, waited: Duration) -> bool {
        self.stall.add(waited);
        self.stall.is_long() && self.put.backend.condition.suspect()
    }

    /// Whether the put has stalled, and its disk was found unreachable since the put started.
    fn is_unreachable(&self) -> bool {
        self.stall.is_long() && self.put.backend.condition.was_unreachable_after(self.started)
    }

    /// Passes the unsent bytes to the put, `slice` at a time. Cancel safe.
    async fn feed(&mut self, slice: usize) {
        while let Some(writer) = &mut self.writer
            && !self.unsent.is_empty()
        {
            let length = slice.min(self.unsent.len());
            if writer.write(self.unsent.slice(..length)).await.is_err() {
                self.intake = PieceIntake::Closed;
                return;
            }
            self.unsent.advance(length);
        }
        // An empty slice would still hold its allocation.
        self.unsent = Bytes::new();
        self.intake = PieceIntake::Accepted;
    }
}
