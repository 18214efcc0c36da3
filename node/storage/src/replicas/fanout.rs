//! Streams one blob to several backends concurrently.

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
use tokio::time::{Instant, timeout};

use super::attached::AttachedBackend;
use super::destination::{BeginError, Destination, FailedReplica, VerifiedReplica};
use super::epoch::Epochs;
use super::loan::WriteMemory;
use super::put_task::{Ended, PutTask};
use super::replay::Replay;
use super::route::Route;
use super::slowness::{CHECK_INTERVAL, Stall};
use super::writer::WriteError;
use crate::telemetry::copies;

/// How long a backend that is not needed for the acknowledgement may delay the others. Longer than typical provider
/// latency spikes, because leaving a replica to repair costs egress.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// Allowance restored per byte accepted: a backend that sustains 1 MB/s is never dropped.
const PATIENCE_PER_BYTE: Duration = Duration::from_micros(1);

/// Without a loan, puts get slices of this size. A put's channel queues 4 and a peer connection 16, whatever their size.
const FLOOR_SLICE: usize = 8 << 10;

/// The attempts of one blob. Dropping this discards them all.
#[derive(Debug)]
pub(super) struct FanOut<'a> {
    epochs: &'a Arc<Epochs>,
    route: &'a mut Route,
    memory: &'a Arc<WriteMemory>,
    blob: BlobId,
    stored: u64,
    /// Backends of the attempts that have not failed, in the order in which they were chosen.
    holders: Vec<BackendId>,
    unstarted: Unstarted,
    /// `None` before the first byte.
    replay: Option<Replay>,
    /// `None` without providers, since disks need no MD5.
    md5: Option<SharedMd5>,
    lanes: Vec<Lane>,
    patience: Duration,
    finished: Finished,
}

/// Attempts that have not sent a byte yet. Dropping this withdraws them, which saves the delete requests.
#[derive(Debug, Default)]
struct Unstarted(Vec<Destination>);

/// A put in progress.
#[derive(Debug)]
struct Lane {
    put: PutTask,
    /// `None` if the put received its whole body at the start.
    writer: Option<BodyWriter>,
    intake: Intake,
    /// The part of the latest piece that the put has not accepted.
    unsent: Bytes,
    started: Instant,
    stall: Stall,
}

/// Whether a put has accepted the latest piece.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Intake {
    Taken,
    Behind,
    Closed,
}

/// The state of a blob's attempts when the write quorum was reached.
#[derive(Debug, Default)]
pub(super) struct Finished {
    pub(super) verified: Vec<VerifiedReplica>,
    pub(super) failed: Vec<FailedReplica>,
    /// Puts that have received every byte and are waiting for the backend's response.
    pub(super) running: Vec<PutTask>,
}

impl<'a> FanOut<'a> {
    /// Begins the attempts of a blob of `stored` bytes. Nothing is sent yet.
    pub(super) async fn begin(
        epochs: &'a Arc<Epochs>,
        route: &'a mut Route,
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
            unstarted: Unstarted::default(),
            replay: None,
            md5: None,
            lanes: Vec::new(),
            patience: PATIENCE,
            finished: Finished::default(),
        };
        fanout.replenish().await?;
        Ok(fanout)
    }

    /// Starts the puts.
    pub(super) fn start(&mut self, replay: Replay) {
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
        memory.receive(body, || self.limit_replay()).await
    }

    /// Frees a replay buffer that was borrowed. Failover then copies the replica of another disk.
    fn limit_replay(&mut self) {
        if self.memory.is_at_floor()
            && self.route.is_replay_borrowed
            && let Some(replay) = &mut self.replay
        {
            replay.discard();
        }
    }

    /// Sends the next stored bytes of a stream.
    pub(super) async fn write(&mut self, piece: &Bytes) -> Result<(), WriteError> {
        if let Some(replay) = &mut self.replay {
            replay.push(piece);
        }
        let slice = if self.memory.is_at_floor() {
            FLOOR_SLICE
        } else {
            piece.len()
        };
        self.patience = PATIENCE.min(self.patience + PATIENCE_PER_BYTE * piece.len() as u32);
        for lane in &mut self.lanes {
            lane.intake = Intake::Behind;
            lane.stall.credit(piece.len());
            lane.unsent = piece.clone();
            lane.feed(slice).now_or_never();
        }
        loop {
            if let Some(closed) = self.find(Intake::Closed) {
                let mut put = self.lanes.remove(closed).put;
                let ended = (&mut put).await;
                self.note_end(&put, ended).await?;
            } else if let Some(behind) = self.find(Intake::Behind) {
                self.catch_up(behind, slice).await?;
            } else {
                // Not earlier: the first piece reveals the puts that were refused.
                self.limit_replay();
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
    pub(super) async fn finish(mut self) -> Result<Finished, WriteError> {
        while !self.lanes.is_empty() && !self.route.is_quorum(&self.holders, |id| self.is_verified(id)) {
            let Ok((put, ended)) = timeout(CHECK_INTERVAL, self.next_end()).await else {
                Box::pin(self.check_unfinished()).await?;
                continue;
            };
            self.note_end(&put, ended).await?;
        }
        // Abandon a put that hedging has made surplus. Its task discards the attempt when it ends.
        let missing = self.route.factor().saturating_sub(self.finished.verified.len());
        self.lanes
            .sort_by_cached_key(|lane| self.route.is_avoided(lane.put.backend.id));
        self.lanes.truncate(missing);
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

    /// Waits a moment for the lagging puts to accept the piece. Drops the one at index `behind` if the write can go on
    /// without it.
    async fn catch_up(&mut self, behind: usize, slice: usize) -> Result<(), WriteError> {
        let is_dispensable = self.route.is_quorum(&self.holders, |id| self.keeps_up(id));
        let lagging = self.lanes.iter_mut().filter(|lane| lane.intake == Intake::Behind);
        let fed = select_all(lagging.map(|lane| Box::pin(lane.feed(slice))));
        let began = Instant::now();
        drop(timeout(CHECK_INTERVAL, fed).await);
        if is_dispensable {
            self.patience = self.patience.saturating_sub(began.elapsed());
        }
        let lane = &mut self.lanes[behind];
        let is_slow = lane.note_wait(began.elapsed());
        if lane.is_cut_off() || (is_dispensable && self.patience.is_zero()) {
            return self.fail_lane(behind).await;
        }
        if is_slow && (is_dispensable || self.can_move()) {
            // The disk is not excluded: if the spare fails, the write waits for this one after all.
            let slow = self.drop_lane(behind);
            if !is_dispensable {
                return self.refill(&slow).await;
            }
        }
        Ok(())
    }

    /// Whether a spare could get the bytes that were already sent, and would complete the quorum.
    fn can_move(&mut self) -> bool {
        let is_source = |lane: &Lane| {
            self.route.is_disk(&lane.put.backend) && !self.route.is_avoided(lane.put.backend.id)
        };
        (self.can_replay() || self.lanes.iter().any(is_source))
            && self.route.spare_for_avoided(&self.holders, &[]).is_some()
    }

    fn can_replay(&self) -> bool {
        self.replay.as_ref().is_none_or(Replay::is_complete)
    }

    /// Truncates the lane's body, so that its task fails and discards the attempt.
    fn drop_lane(&mut self, index: usize) -> Arc<AttachedBackend> {
        let slow = self.lanes.remove(index).put.backend;
        tracing::warn!(blob = %self.blob, backend = %slow.backend.name(), "continuing the write without a slow backend");
        self.holders.retain(|id| *id != slow.id);
        self.patience = PATIENCE;
        slow
    }

    async fn fail_lane(&mut self, index: usize) -> Result<(), WriteError> {
        self.lanes[index].put.note_overdue();
        let failed = self.drop_lane(index);
        self.replace(&failed).await
    }

    /// Runs periodically while puts that have every byte do not respond.
    async fn check_unfinished(&mut self) -> Result<(), WriteError> {
        for lane in &mut self.lanes {
            lane.note_wait(CHECK_INTERVAL);
        }
        if let Some(index) = self.lanes.iter().position(Lane::is_cut_off) {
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
    async fn next_end(&mut self) -> (PutTask, Ended) {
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

    async fn note_end(&mut self, put: &PutTask, ended: Ended) -> Result<(), WriteError> {
        let backend = &put.backend;
        match ended {
            Some(Ok(copy)) => {
                self.finished.verified.push(copy);
                if let Some(replay) = &mut self.replay
                    && !replay.is_complete()
                    && self.route.is_disk(backend)
                {
                    replay.fall_back_to(put);
                    if !self.route.accepts(&self.holders) || self.route.can_widen(&self.holders) {
                        Box::pin(self.replenish()).await?;
                        self.start_puts();
                    }
                }
                return Ok(());
            }
            // The replica that was to be copied cannot be read.
            Some(Err(failed))
                if matches!(self.replay, Some(Replay::Stored(..))) && is_client_pause(&failed.cause) =>
            {
                return Err(WriteError::Backends {
                    blob: self.blob,
                    source: Some(failed.cause),
                });
            }
            Some(Err(failed)) => {
                if failed.cause.is_transient() || is_client_pause(&failed.cause) {
                    self.route.allow_retry(backend);
                }
                self.finished.failed.push(failed.withdraw_if_unsent());
            }
            None => {}
        }
        self.replace(backend).await
    }

    async fn replace(&mut self, failed: &AttachedBackend) -> Result<(), WriteError> {
        self.route.exclude(failed.id);
        self.holders.retain(|id| *id != failed.id);
        self.refill(failed).await
    }

    async fn refill(&mut self, failed: &AttachedBackend) -> Result<(), WriteError> {
        // Box this rare path to keep the future of every write small.
        Box::pin(self.replenish()).await?;
        if self.unstarted.0.iter().any(|next| next.backend.id != failed.id) {
            copies::failover(failed.backend.name());
        }
        self.start_puts();
        Ok(())
    }

    /// Starts attempts up to the replication factor, as far as backends are available. Fails if there are too few
    /// attempts to acknowledge the write.
    async fn replenish(&mut self) -> Result<(), WriteError> {
        let mut refusal = None;
        self.route.widen(&self.holders).await;
        while self.holders.len() < self.route.factor() && self.can_replay() {
            let Some(backend) = self.route.next_or_retry(&self.holders).await else {
                break;
            };
            let id = backend.id;
            // The provider is not excluded, so that a lack of memory cannot lower the number of required replicas.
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
        // A disk that is still being written can be copied from when it is done. Reading from a provider is billed.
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
        Err(self.failure(refusal))
    }

    /// Reports a failed put in preference to a refused attempt, because the client's retry of a put may succeed.
    fn failure(&mut self, refusal: Option<BeginError>) -> WriteError {
        let is_full = |cause: &node_backend::Error| {
            matches!(cause.kind(), node_backend::ErrorKind::Full) && !cause.is_over_budget()
        };
        let are_all_full = self.finished.failed.iter().all(|failed| is_full(&failed.cause));
        match (self.finished.failed.pop(), refusal) {
            (Some(failed), _) if are_all_full && !self.route.has_untried(&self.holders) => {
                WriteError::Full(failed.cause)
            }
            (None, Some(refusal)) => refusal.into(),
            (Some(failed), _) if is_client_pause(&failed.cause) => BodyError::TimedOut.into(),
            (failed, _) => WriteError::Backends {
                blob: self.blob,
                source: failed.map(|failed| failed.cause),
            },
        }
    }

    fn start_puts(&mut self) {
        let Some(replay) = &self.replay else { return };
        for destination in self.unstarted.0.drain(..) {
            let (put, writer) = replay.start(destination, Arc::clone(self.memory), self.md5.clone());
            self.lanes.push(Lane {
                put,
                writer,
                intake: Intake::Taken,
                unsent: Bytes::new(),
                started: Instant::now(),
                stall: Stall::default(),
            });
        }
    }

    fn find(&self, intake: Intake) -> Option<usize> {
        self.lanes.iter().position(|lane| lane.intake == intake)
    }

    fn keeps_up(&self, backend: BackendId) -> bool {
        self.lanes
            .iter()
            .any(|lane| lane.put.backend.id == backend && lane.intake == Intake::Taken)
    }

    fn is_verified(&self, backend: BackendId) -> bool {
        self.finished
            .verified
            .iter()
            .any(|copy| copy.replica.backend == backend)
    }
}

/// Whether the backend stopped waiting for a client that paused.
fn is_client_pause(error: &node_backend::Error) -> bool {
    matches!(error.kind(), ErrorKind::Body(node_backend::BodyError::Source(_)))
}

impl Drop for Unstarted {
    fn drop(&mut self) {
        self.0.drain(..).for_each(Destination::withdraw);
    }
}

impl Lane {
    /// Returns whether the put has waited long for a disk that is slower than the others.
    fn note_wait(&mut self, waited: Duration) -> bool {
        self.stall.add(waited);
        self.stall.is_long() && self.put.backend.condition.suspect()
    }

    fn is_cut_off(&self) -> bool {
        self.stall.is_long() && self.put.backend.condition.was_unreachable_after(self.started)
    }

    /// Passes the unsent bytes to the put, `slice` at a time. Cancel safe.
    async fn feed(&mut self, slice: usize) {
        while let Some(writer) = &mut self.writer
            && !self.unsent.is_empty()
        {
            let length = slice.min(self.unsent.len());
            if writer.write(self.unsent.slice(..length)).await.is_err() {
                self.intake = Intake::Closed;
                return;
            }
            self.unsent.advance(length);
        }
        // An empty slice would still hold its allocation.
        self.unsent = Bytes::new();
        self.intake = Intake::Taken;
    }
}
