//! Reads one piece of a blob, failing over between replicas until every chunk has been verified and returned.

mod cached;
mod coded;
mod intact;
mod stepwise;

use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, select_all};
use node_backend::meter::charged_as_caller;
use node_backend::{BackendKey, ByteRange, Class, ErrorKind, GetOptions, ReadBody};
use node_common::{CipherTime, names};
use node_crypto::frame::Decoder;
use node_crypto::keys;
use raft_types::address::{AttemptAddress, PhysicalKey};
use raft_types::ids::{BackendId, BlobId, ClusterId, Incarnation, IncarnationCounter};
use raft_types::records::{Replica, ReplicaState};
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::coded::CodedSource;
use super::attached::{AttachedBackend, Backends};
use super::cache::ReadCache;
use super::hedge::HedgeBudget;
use super::pieces::{OpenError, PieceOpener, PieceRead};
use super::shards::ShardReadError;
use super::slowness::Stall;
use crate::telemetry::sealing::{self, SealingFailure, SealingOperation};

/// Capacity of the queue of suspect replicas to report. An overflow indicates a failing backend or node, for which
/// more per-replica reports add nothing.
const SUSPICION_QUEUE: usize = 1_024;

/// Maximum number of reconnects for one piece, which is at most 1 GiB. A backend that disconnects more often is
/// failing, and each request to it is billed.
const REOPENINGS: u32 = 8;

/// A get that fails within this time was refused or reset, not timed out, so the client can wait for a retry.
const QUICK_FAILURE: Duration = Duration::from_secs(1);

/// Cached bytes are returned in pieces of this size, because a copy or SSE-C duplicates each piece.
const CACHED_PIECE: usize = 256 << 10;

/// Why a piece could not be read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// The piece cannot be opened. This does not indicate a bad replica.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// Every replica failed.
    #[error("no replica of blob {blob} could be read")]
    Replicas {
        /// The blob.
        blob: BlobId,
        /// The error of the last replica tried.
        #[source]
        last: Option<ReplicaError>,
    },
}

/// Why reading one replica failed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReplicaError {
    /// The backend failed.
    #[error(transparent)]
    Backend(#[from] node_backend::Error),
    /// The data failed verification.
    #[error(transparent)]
    Damaged(#[from] node_crypto::frame::DecodeError),
    /// The shards of a coding failed. Each bad shard has been reported.
    #[error(transparent)]
    Shards(#[from] ShardReadError),
    #[error("its disk is slow")]
    Slow,
    /// This node has not attached the backend.
    #[error("backend {0} is not attached on this node")]
    NotAttached(BackendId),
    /// The incarnation that wrote the replica is unknown.
    #[error("unknown incarnation {0}")]
    UnknownIncarnation(IncarnationCounter),
    /// An internal error.
    #[error("failed to build the backend key")]
    Key(#[from] node_backend::KeyError),
}

impl ReplicaError {
    /// Whether it suggests that the replica is missing or corrupt.
    pub(super) fn is_evidence(&self) -> bool {
        match self {
            Self::Backend(error) => error.class() == Class::Suspect,
            Self::Damaged(_) => true,
            Self::Slow
            | Self::Shards(_)
            | Self::NotAttached(_)
            | Self::UnknownIncarnation(_)
            | Self::Key(_) => false,
        }
    }

    pub(crate) fn is_over_budget(&self) -> bool {
        matches!(self, Self::Backend(error) if error.is_over_budget())
            || matches!(self, Self::Shards(error) if error.is_over_budget())
    }
}

/// A report that a replica may be missing or corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Suspicion {
    /// The blob.
    pub blob: BlobId,
    /// The replica.
    pub address: AttemptAddress,
}

/// Reads blobs from the backends that this node has attached.
#[derive(Debug)]
pub struct BlobReader {
    cluster: ClusterId,
    incarnations: Vec<Incarnation>,
    pub(super) backends: Arc<Backends>,
    suspicions: mpsc::Sender<Suspicion>,
    cache: Option<ReadCache>,
    /// `None` if reads are not hedged.
    pub(super) hedges: Option<HedgeBudget>,
}

/// One piece being read.
#[derive(Debug)]
pub struct PieceStream {
    reader: Arc<BlobReader>,
    piece: PieceRead,
    decoder: Decoder,
    cipher_time: CipherTime,
    /// Whole replicas still to be tried, best last.
    untried: Vec<Replica>,
    /// Shards of the codings that have not failed, best first.
    shards: Vec<Replica>,
    coded: Option<Box<CodedSource>>,
    tried: Vec<AttemptAddress>,
    /// The files that failed verification, each with the stored offset of its corrupt chunk.
    corrupt: Vec<(u64, Replica)>,
    reopenings: u32,
    has_second_try: bool,
    /// Whether each get fetches one chunk.
    is_stepwise: bool,
    /// Whether shards or replicas at providers were added during the read.
    has_left_disks: bool,
    /// The replica whose get was closed on purpose. If its next get fails, that counts as a broken connection.
    suspended: Option<AttemptAddress>,
    /// The rest of the plaintext, if it comes from the cache.
    cached: Option<Bytes>,
    /// Collects the stored bytes for the cache.
    recording: Option<Vec<u8>>,
    /// The stored offset at which the recording begins.
    recorded_from: u64,
    source: Option<Source>,
    stall: Stall,
    last: Option<ReplicaError>,
}

#[derive(Debug)]
struct Source {
    replica: Replica,
    body: ReadBody,
    /// Stored bytes that have been received but not decoded yet.
    buffered: Bytes,
    asked: Instant,
    /// Whether the connection may have been idle: it has returned a chunk, or was opened ahead of the read.
    may_have_idled: bool,
}

/// A get that has no response yet.
struct Get {
    replica: Replica,
    asked: Instant,
    response: BoxFuture<'static, Result<ReadBody, ReplicaError>>,
}

impl BlobReader {
    /// `incarnations` must list every incarnation of the cluster so far.
    pub fn new(
        cluster: ClusterId,
        incarnations: Vec<Incarnation>,
        backends: Arc<Backends>,
    ) -> (Self, mpsc::Receiver<Suspicion>) {
        let (suspicions, receiver) = mpsc::channel(SUSPICION_QUEUE);
        (
            Self {
                cluster,
                incarnations,
                backends,
                suspicions,
                cache: None,
                hedges: None,
            },
            receiver,
        )
    }

    /// Serves clients' reads from `cache`, if there is one.
    #[must_use]
    pub fn with_cache(self, cache: Option<ReadCache>) -> Self {
        Self { cache, ..self }
    }

    /// Sets whether a slow read is also sent to a second replica.
    #[must_use]
    pub fn with_hedging(self, is_on: bool) -> Self {
        Self {
            hedges: is_on.then(HedgeBudget::default),
            ..self
        }
    }

    /// Starts reading a piece. Replicas that are being removed are tried too, because a long-running read may have no
    /// other.
    ///
    /// # Errors
    /// The piece cannot be opened.
    pub fn open(
        self: &Arc<Self>,
        piece: PieceRead,
        opener: PieceOpener<'_>,
    ) -> Result<PieceStream, OpenError> {
        let decoder = opener
            .decoder(&piece)
            .inspect_err(|error| count_open_failure(&piece, error))?;
        count_opened(&piece);
        let mut untried = piece.replicas.clone();
        self.backends
            .read_order(&mut untried, piece.range.end - piece.range.start);
        let shards = take_shards(&mut untried);
        untried.reverse();
        let reader = Arc::clone(self);
        Ok(PieceStream {
            reader,
            cipher_time: CipherTime::decrypting(piece.content.frame.sealing.is_some()),
            recorded_from: decoder.map().stored().start,
            corrupt: Vec::new(),
            piece,
            decoder,
            untried,
            shards,
            coded: None,
            tried: Vec::new(),
            reopenings: 0,
            has_second_try: true,
            is_stepwise: false,
            has_left_disks: false,
            suspended: None,
            cached: None,
            recording: None,
            source: None,
            stall: Stall::default(),
            last: None,
        })
    }

    fn get(&self, blob: BlobId, replica: Replica, range: &Range<u64>) -> Get {
        let located = self.locate(blob, &replica.address());
        let options = GetOptions {
            range: ByteRange::new(range.start, range.end - range.start),
        };
        let asked = Instant::now();
        let response = Box::pin(async move {
            let (attached, key) = located?;
            let body = attached.backend.get(&key, options).await?.body;
            attached.time_read(asked.elapsed());
            Ok(body)
        });
        Get {
            replica,
            asked,
            response,
        }
    }

    pub(super) fn is_healthy(&self, replica: &Replica) -> bool {
        replica.state == ReplicaState::Present
            && self.backends.is_usable(replica.backend)
            && !self.backends.is_avoided(replica.backend)
    }

    fn is_offsite(&self, replica: &Replica) -> bool {
        let attached = self.backends.get(replica.backend);
        attached.is_some_and(|attached| self.backends.policy().is_offsite(attached.backend.name()))
    }

    /// Completes when a get that is sent to `first` now should also be sent to `second`.
    async fn until_hedge(&self, first: BackendId, second: Option<&Replica>) {
        if let Some(attached) = self.backends.get(first)
            && second.is_some_and(|second| self.is_healthy(second))
        {
            self.until_late(&attached, 1).await;
            return metrics::counter!(names::READ_HEDGES).increment(1);
        }
        std::future::pending::<()>().await;
    }

    /// Completes when `gets` further requests should race one that is sent now. Leaving a slow disk needs no budget.
    pub(super) async fn until_late(&self, attached: &AttachedBackend, gets: u32) {
        let Some(budget) = &self.hedges else {
            return attached.condition.until_slow().await;
        };
        tokio::select! {
            () = attached.response_times.until_hedge(budget, gets) => {}
            () = attached.condition.until_slow() => {}
        }
    }

    pub(crate) fn locate(
        &self,
        blob: BlobId,
        address: &AttemptAddress,
    ) -> Result<(Arc<AttachedBackend>, BackendKey), ReplicaError> {
        let attached = self.attached(address)?;
        let incarnation = self.incarnation(address.incarnation)?;
        let physical = PhysicalKey {
            cluster: self.cluster,
            incarnation,
            epoch: address.epoch,
            blob,
            attempt: address.attempt,
        };
        let key = attached.key(&physical)?;
        Ok((attached, key))
    }

    fn attached(&self, address: &AttemptAddress) -> Result<Arc<AttachedBackend>, ReplicaError> {
        self.backends
            .get(address.backend)
            .ok_or(ReplicaError::NotAttached(address.backend))
    }

    fn incarnation(&self, counter: IncarnationCounter) -> Result<Incarnation, ReplicaError> {
        let known = self
            .incarnations
            .iter()
            .find(|incarnation| incarnation.counter == counter);
        known.copied().ok_or(ReplicaError::UnknownIncarnation(counter))
    }

    /// Reports a suspect replica. Drops the report if the queue is full.
    pub(super) fn suspect(&self, blob: BlobId, address: AttemptAddress) {
        metrics::counter!("s3o_replicas_suspected_total").increment(1);
        let _ = self.suspicions.try_send(Suspicion { blob, address });
    }
}

impl PieceStream {
    /// The next verified plaintext; `None` at the end of the piece.
    ///
    /// # Errors
    /// Every replica failed. The bytes already returned are valid.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, ReadError> {
        if let Some(cached) = &mut self.cached {
            return Ok(
                Some(cached.split_to(cached.len().min(CACHED_PIECE))).filter(|bytes| !bytes.is_empty())
            );
        }
        loop {
            if self.reads_shards() {
                let next = Box::pin(self.next_from_shards()).await;
                match next {
                    Ok(bytes) => return Ok(bytes),
                    Err(error) => self.note_shard_failure(error),
                }
                continue;
            }
            let mut source = match self.source.take() {
                Some(source) => source,
                None => match self.next_source().await {
                    Ok(Some(source)) => source,
                    Ok(None) => return Ok(None),
                    Err(_) if !self.shards.is_empty() || self.retry_corrupt() => continue,
                    Err(error) => return Err(error),
                },
            };
            match self.advance(&mut source).await {
                Ok(Some(bytes)) => {
                    source.may_have_idled = true;
                    self.source = Some(source);
                    self.end_step();
                    raft::failpoint::reach(&["cp_p10"]).await;
                    return Ok(Some(bytes));
                }
                Ok(None) => return Ok(None),
                Err(ReplicaError::Slow) => self.untried.insert(0, source.replica),
                Err(error) => self.note_break(source, error),
            }
        }
    }

    /// Sends the get before the piece is read. A failure is reported by [`next`](Self::next).
    pub(crate) async fn prefetch(mut self) -> Self {
        if self.cached.is_none() && self.reads_shards() {
            Box::pin(self.prefetch_shards()).await;
        } else if self.cached.is_none() {
            match self.next_source().await {
                Ok(source) => {
                    self.source = source.map(|source| Source {
                        may_have_idled: true,
                        ..source
                    });
                }
                Err(ReadError::Replicas { last, .. }) => self.last = last,
                Err(ReadError::Open(_)) => {}
            }
        }
        self
    }

    /// Adds newly discovered replicas. Returns whether any of them has not been tried yet.
    pub(crate) fn add_replicas(&mut self, mut replicas: Vec<Replica>) -> bool {
        self.has_left_disks |= !self.reader.are_whole_on_disks(&replicas);
        self.is_stepwise &= !self.has_left_disks;
        let is_new = |replica: &Replica| !self.tried.contains(&replica.address());
        // Decoding from a new shard also needs the shards that were tried.
        let has_new_shard = replicas
            .iter()
            .any(|replica| replica.shard.is_some() && is_new(replica));
        replicas.retain(|replica| is_new(replica) || (has_new_shard && replica.shard.is_some()));
        self.reader
            .backends
            .read_order(&mut replicas, self.piece.range.end - self.piece.range.start);
        self.shards = take_shards(&mut replicas);
        replicas.reverse();
        self.untried = replicas;
        has_new_shard || !self.untried.is_empty()
    }

    /// The stored range that a new source must provide; `None` when nothing is left to read.
    fn resume(&mut self) -> Option<Range<u64>> {
        let range = self.decoder.resume()?;
        if let Some(recording) = &mut self.recording {
            // Drops what the last source sent beyond its last good chunk.
            recording.truncate((range.start - self.recorded_from) as usize);
        }
        Some(range)
    }

    /// Decodes until plaintext is available, the range is complete, or the source fails.
    async fn advance(&mut self, source: &mut Source) -> Result<Option<Bytes>, ReplicaError> {
        loop {
            if let Some(bytes) = self
                .cipher_time
                .measure(|| self.decoder.push(&mut source.buffered))?
            {
                return Ok(Some(bytes));
            }
            let reader = &self.reader;
            let leaves = || {
                self.untried.last().is_some_and(|other| reader.is_healthy(other))
                    && reader
                        .backends
                        .get(source.replica.backend)
                        .is_some_and(|disk| disk.condition.suspect())
            };
            let next = self.stall.unless(leaves, source.body.next()).await;
            match next.ok_or(ReplicaError::Slow)? {
                Some(bytes) => {
                    source.buffered = bytes?;
                    self.stall.credit(source.buffered.len());
                }
                None => {
                    self.decoder.finish()?;
                    return Ok(None);
                }
            }
            if let Some(recording) = &mut self.recording {
                recording.extend_from_slice(&source.buffered);
            }
        }
    }

    /// Opens the next replica where the last one left off, or a second one if that responds first; `None` when
    /// nothing is left to read.
    async fn next_source(&mut self) -> Result<Option<Source>, ReadError> {
        let Some(mut range) = self.resume() else {
            return Ok(None);
        };
        if self.is_stepwise {
            range.end = self.decoder.chunk_end();
        }
        self.reader.hedges.iter().for_each(HedgeBudget::deposit);
        let mut gets = Vec::new();
        while !gets.is_empty() || self.send_next(&range, &mut gets) {
            let hedge = self.untried.last().filter(|_| gets.len() == 1);
            let hedge = self.reader.until_hedge(gets[0].replica.backend, hedge);
            let first = select_all(gets.iter_mut().map(|get| &mut get.response))
                .map(|(result, index, _)| (result, index));
            let finished = tokio::select! {
                biased;
                finished = first => Some(finished),
                () = hedge => None,
            };
            let Some((result, index)) = finished else {
                self.send_next(&range, &mut gets);
                continue;
            };
            let Get { replica, asked, .. } = gets.remove(index);
            match result {
                Ok(body) => {
                    if let Some(slower) = gets.pop() {
                        // It runs until its response, so that the circuit breaker learns how slow its backend is.
                        tokio::spawn(charged_as_caller(slower.response.map(drop)));
                        self.untried.push(slower.replica);
                    }
                    return Ok(Some(Source {
                        replica,
                        body,
                        buffered: Bytes::new(),
                        asked,
                        may_have_idled: false,
                    }));
                }
                Err(error) => self.note_refusal(replica, error, asked.elapsed()),
            }
        }
        Err(ReadError::Replicas {
            blob: self.piece.blob,
            last: self.last.take(),
        })
    }

    /// Adds a get for the best untried replica, if there is one.
    fn send_next(&mut self, range: &Range<u64>, gets: &mut Vec<Get>) -> bool {
        let Some(replica) = self.untried.pop() else {
            return false;
        };
        if !self.tried.contains(&replica.address()) {
            self.tried.push(replica.address());
        }
        gets.push(self.reader.get(self.piece.blob, replica, range));
        true
    }

    /// Providers return a 500 for one request in a few hundred and expect a retry. One replica per piece is
    /// therefore retried, after the others, unless its backend is throttling or known to be down.
    fn note_refusal(&mut self, replica: Replica, error: ReplicaError, waited: Duration) {
        if self
            .suspended
            .take_if(|address| *address == replica.address())
            .is_some()
        {
            return self.note_interruption(replica, error);
        }
        let may_pass =
            matches!(&error, ReplicaError::Backend(error) if matches!(error.kind(), ErrorKind::Unavailable));
        self.note_failure(&replica, error);
        if may_pass
            && self.has_second_try
            && waited < QUICK_FAILURE
            && self.reader.backends.is_usable(replica.backend)
        {
            self.has_second_try = false;
            self.untried.insert(0, replica);
        }
    }

    /// A connection that breaks after serving data is weak evidence against its replica, because providers close
    /// connections that a slow client leaves idle. That replica is retried after the others. An earlier break counts
    /// as a refusal.
    fn note_break(&mut self, source: Source, error: ReplicaError) {
        if !source.may_have_idled {
            return self.note_refusal(source.replica, error, source.asked.elapsed());
        }
        self.note_interruption(source.replica, error);
    }

    fn note_interruption(&mut self, replica: Replica, error: ReplicaError) {
        let may_pass = matches!(&error, ReplicaError::Backend(error) if error.class() == Class::Retry);
        self.note_failure(&replica, error);
        if may_pass && self.reopenings < REOPENINGS {
            self.reopenings += 1;
            self.untried.insert(0, replica);
        }
    }

    fn note_failure(&mut self, replica: &Replica, error: ReplicaError) {
        if error.is_over_budget() {
            // Expected for the rest of the month, so not logged. Another replica's failure says more.
            self.last.get_or_insert(error);
            return;
        }
        let is_absent = matches!(&error, ReplicaError::Backend(error) if error.is_not_found());
        if is_absent && replica.state == ReplicaState::Removing && self.last.is_some() {
            // Garbage is expected to be missing, and must not hide why the other replicas failed.
            return;
        }
        let address = replica.address();
        tracing::warn!(
            blob = %self.piece.blob,
            replica = %address,
            error = &error as &dyn std::error::Error,
            "failed to read a replica"
        );
        let in_doubt = error.is_evidence();
        if let ReplicaError::Damaged(_) = &error {
            count_damage(&self.piece);
        }
        if in_doubt {
            self.set_aside(replica.clone());
        }
        // Replicas that are already suspect or being removed need no report.
        if in_doubt && replica.state == ReplicaState::Present {
            self.reader.suspect(self.piece.blob, address);
        }
        self.last = Some(error);
    }
}

fn take_shards(replicas: &mut Vec<Replica>) -> Vec<Replica> {
    replicas
        .extract_if(.., |replica| replica.shard.is_some())
        .collect()
}

/// The decrypt operation to count for a piece, or `None` if it is unencrypted.
fn opening(piece: &PieceRead) -> Option<SealingOperation> {
    piece.content.frame.sealing.as_ref()?;
    let whole = piece.range == (0..piece.content.size);
    Some(if whole {
        SealingOperation::Decrypt
    } else {
        SealingOperation::DecryptRange
    })
}

fn count_opened(piece: &PieceRead) {
    sealing::verifying_read();
    if let Some(operation) = opening(piece) {
        operation.done();
    }
}

fn count_damage(piece: &PieceRead) {
    sealing::wrong_read();
    if let Some(operation) = opening(piece) {
        operation.failed(SealingFailure::Damaged);
    }
}

fn count_open_failure(piece: &PieceRead, error: &OpenError) {
    if let OpenError::UnknownKey { .. }
    | OpenError::Key(
        keys::Error::UnknownKey(_) | keys::Error::UnknownVersion(_) | keys::Error::Locked { .. },
    ) = error
    {
        sealing::unknown_key();
    }
    if let Some(operation) = opening(piece) {
        operation.failed(SealingFailure::DataKey);
    }
}
