//! Reads one piece of a blob, failing over between replicas until every chunk has been verified and returned.
//!
//! A piece is a plaintext range of one blob. `BlobReader` opens a `PieceStream` for it, whose decoder verifies and
//! decrypts the stored bytes chunk by chunk. The decoder holds the position, so the source can change between any two
//! chunks.
//!
//! # States of a stream (`OpenSource`)
//! - Closed: `next` opens the best candidate (`candidates`) at the decoder's position. It prefers a healthy whole
//!   replica on site to shards. If a get is late, a second replica may race it (`gets`).
//! - Replica: a get is open. A stepwise read closes it after each chunk, so that a slow client holds no buffers
//!   (`stepwise`). A fast client's read takes several chunks at once, and rewinds if the client slows down (`batch`).
//! - Shards: the stored bytes are assembled from the shards of one *coding*, a Reed-Solomon code with given numbers of
//!   data and parity shards (`coded`).
//! - Cache: the plaintext is in memory, and no backend is read (`cached`).
//! - Chunks: the stored bytes come from the chunk store, up to the first chunk that is missing or damaged
//!   (`chunk_source`). The stream never returns to this state, so a piece takes no more gets than without a cache. The
//!   chunks of the other sources are offered to the store once they are verified (`chunk_recorder`).
//!
//! # Invariant
//! The stream returns only verified bytes, in order, and returns `None` only after the whole range. Every byte is
//! returned once, unless the caller rewinds. A read changes no metadata: it only reports a `SuspectReport`, which a job
//! follows up.
//!
//! # Failures
//! A source that fails is closed, and the next candidate continues after the last verified chunk (`failures`).
//! - A missing or corrupt replica is reported. It may still serve other chunks if every other candidate fails
//!   (`intact`).
//! - A transient error queues the replica behind the others, a limited number of times per piece.
//! - A slow disk is left for a healthy replica, and queued behind the others.
//! - When no candidate is left, `next` returns `ReadError::Replicas`. The blob may have moved during a long read, so
//!   the caller can look it up again, call `add_replicas` and continue.

mod batch;
mod cached;
mod candidates;
mod chunk_access;
mod chunk_recorder;
mod chunk_source;
mod coded;
mod counters;
mod error;
mod failures;
mod gets;
mod intact;
mod ranges;
mod recording;
mod stepwise;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use node_backend::{BackendKey, ReadBody, Taken};
use node_common::CipherTime;
use node_crypto::frame::{DecodeError, Decoder};
use parking_lot::RwLock;
use raft_types::address::{AttemptAddress, PhysicalKey};
use raft_types::ids::{BlobId, ClusterId, Incarnation, IncarnationCounter};
use raft_types::records::{Replica, ReplicaState};
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::candidates::SourceCandidates;
pub(crate) use self::chunk_access::{CachedPrefix, ChunkAccess};
use self::chunk_recorder::ChunkRecorder;
use self::chunk_source::ChunkSource;
use self::coded::CodedSource;
use self::counters::{count_miss, count_open_failure, count_opened};
pub(crate) use self::error::{ReadError, ReplicaError};
use self::failures::RetryAllowance;
pub(crate) use self::ranges::ClaimSignal;
use self::recording::Recording;
use self::stepwise::StepwiseState;
use super::cache::ReadCache;
use super::chunks::ChunkStore;
use super::hedge::HedgeBudget;
use super::pieces::{OpenError, PieceOpener, PieceRead};
use crate::replicas::attached::{AttachedBackend, Backends};
use crate::replicas::health::slowness::StallTimer;

/// Capacity of the queue of suspect replicas to report. An overflow indicates a failing backend or node, for which
/// more per-replica reports add nothing.
const SUSPICION_QUEUE: usize = 1_024;

/// Cached bytes are returned in pieces of this size, because a copy or SSE-C duplicates each piece.
const CACHED_PIECE: usize = 256 << 10;

/// A report that a replica may be missing or corrupt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SuspectReport {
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
    pub(crate) backends: Arc<Backends>,
    suspicions: mpsc::Sender<SuspectReport>,
    cache: RwLock<Option<Arc<ReadCache>>>,
    chunks: Option<Arc<dyn ChunkStore>>,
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
    source: OpenSource,
    candidates: SourceCandidates,
    retries: RetryAllowance,
    stepwise: StepwiseState,
    recording: Recording,
    /// Set while verified chunks are offered to the chunk store.
    recorder: Option<Box<ChunkRecorder>>,
    /// Set if the piece is a parallel range or a read-ahead block.
    claim: Option<ClaimSignal>,
    /// How long the read has waited for the bodies of whole replicas.
    stall: StallTimer,
    /// The cause to report if every candidate fails.
    last_error: Option<ReplicaError>,
}

/// Where the next bytes of a piece come from.
#[derive(Debug, Default)]
enum OpenSource {
    /// The next read opens a candidate.
    #[default]
    Closed,
    Replica(ReplicaSource),
    Shards(Box<CodedSource>),
    /// The rest of the plaintext.
    Cache(Bytes),
    Chunks(Box<ChunkSource>),
}

impl OpenSource {
    /// Takes an open replica, and leaves any other source in place.
    fn take_replica(&mut self) -> Option<ReplicaSource> {
        match std::mem::take(self) {
            Self::Replica(source) => Some(source),
            other => {
                *self = other;
                None
            }
        }
    }

    /// Takes open shards, and leaves any other source in place.
    fn take_shards(&mut self) -> Option<Box<CodedSource>> {
        match std::mem::take(self) {
            Self::Shards(source) => Some(source),
            other => {
                *self = other;
                None
            }
        }
    }

    /// Whether this is a replica whose get may be closed after any chunk.
    fn can_step(&self) -> bool {
        matches!(self, Self::Replica(source) if source.can_step)
    }
}

/// The open get of a whole replica.
#[derive(Debug)]
struct ReplicaSource {
    replica: Replica,
    body: ReadBody,
    /// Stored bytes that have been received but not decoded yet.
    buffered: Bytes,
    sent_at: Instant,
    /// Whether the connection may have been idle: it has returned a chunk, or was prefetched.
    may_have_idled: bool,
    /// Whether the get may be closed after any chunk. Fixed when it is sent, because its range depends on this.
    can_step: bool,
    _memory: Option<Taken>,
}

impl BlobReader {
    /// `incarnations` must list every incarnation of the cluster so far.
    pub fn new(
        cluster: ClusterId,
        incarnations: Vec<Incarnation>,
        backends: Arc<Backends>,
    ) -> (Self, mpsc::Receiver<SuspectReport>) {
        let (suspicions, receiver) = mpsc::channel(SUSPICION_QUEUE);
        (
            Self {
                cluster,
                incarnations,
                backends,
                suspicions,
                cache: RwLock::new(None),
                chunks: None,
                hedges: None,
            },
            receiver,
        )
    }

    /// Serves clients' short reads from `cache`, if there is one.
    #[must_use]
    pub fn with_cache(self, cache: Option<ReadCache>) -> Self {
        self.set_cache(cache);
        self
    }

    /// Serves clients' reads of encrypted blobs at providers from `chunks`, and fills it.
    #[must_use]
    pub fn with_chunks(self, chunks: Arc<dyn ChunkStore>) -> Self {
        Self {
            chunks: Some(chunks),
            ..self
        }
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
        let stream = self.open_uncounted(piece, opener)?;
        count_opened(&stream.piece);
        Ok(stream)
    }

    /// Like [`open`](Self::open), for a stream that is not a read of its own in the metrics.
    fn open_uncounted(
        self: &Arc<Self>,
        piece: PieceRead,
        opener: PieceOpener<'_>,
    ) -> Result<PieceStream, OpenError> {
        let decoder = opener
            .decoder(&piece)
            .inspect_err(|error| count_open_failure(&piece, error))?;
        let mut files = piece.replicas.clone();
        self.backends
            .read_order(&mut files, piece.range.end - piece.range.start);
        let mut candidates = SourceCandidates::default();
        candidates.set_files(files);
        Ok(PieceStream {
            reader: Arc::clone(self),
            cipher_time: CipherTime::decrypting(piece.content.frame.sealing.is_some()),
            recording: Recording::new(decoder.map().stored().start),
            recorder: None,
            piece,
            decoder,
            source: OpenSource::Closed,
            candidates,
            retries: RetryAllowance::default(),
            stepwise: StepwiseState::default(),
            claim: None,
            stall: StallTimer::default(),
            last_error: None,
        })
    }

    pub(crate) fn is_healthy(&self, replica: &Replica) -> bool {
        replica.state == ReplicaState::Present
            && self.backends.is_usable(replica.backend)
            && !self.backends.is_avoided(replica.backend)
    }

    fn is_offsite(&self, replica: &Replica) -> bool {
        let attached = self.backends.get(replica.backend);
        attached.is_some_and(|attached| self.backends.policy().is_offsite(attached.backend.name()))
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
    pub(crate) fn suspect(&self, blob: BlobId, address: AttemptAddress) {
        metrics::counter!("s3o_replicas_suspected_total").increment(1);
        let _ = self.suspicions.try_send(SuspectReport { blob, address });
    }
}

impl PieceStream {
    /// The next verified plaintext; `None` at the end of the piece.
    ///
    /// # Errors
    /// Every replica failed. The bytes already returned are valid.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, ReadError> {
        if let OpenSource::Cache(cached) = &mut self.source {
            return Ok(
                Some(cached.split_to(cached.len().min(CACHED_PIECE))).filter(|bytes| !bytes.is_empty())
            );
        }
        if matches!(self.source, OpenSource::Chunks(_)) {
            let next = Box::pin(self.next_from_chunks()).await;
            if next.is_some() || self.decoder.is_complete() {
                return Ok(next);
            }
            self.leave_chunks();
        }
        loop {
            // Read from shards if they are open, or better than the best whole replica.
            if self.reads_shards() {
                let next = Box::pin(self.next_from_shards()).await;
                match next {
                    Ok(bytes) => return Ok(bytes),
                    Err(error) => self.note_shard_failure(error),
                }
                continue;
            }

            // Otherwise continue with the open replica, or open the next one.
            let mut source = match self.source.take_replica() {
                Some(source) => source,
                None => match self.next_source().await {
                    Ok(Some(source)) => source,
                    Ok(None) => return Ok(None),
                    // No whole replica is left. Try the shards, and then the files that failed at another chunk.
                    Err(_) if !self.candidates.shards.is_empty() || self.retry_corrupt() => continue,
                    Err(error) => return Err(error),
                },
            };

            // Decode one chunk. The source stays open only if that succeeds.
            match self.decode_next(&mut source).await {
                Ok(Some(bytes)) => {
                    source.may_have_idled = true;
                    self.source = OpenSource::Replica(source);
                    self.close_if_stepwise();
                    raft::failpoint::reach(&["cp_p10"]).await;
                    return Ok(Some(bytes));
                }
                Ok(None) => return Ok(None),
                Err(ReplicaError::Slow) => self.candidates.try_last(source.replica),
                Err(error) => self.note_failed_source(source, error),
            }
        }
    }

    /// Sends the get before the piece is read. A failure is reported by [`next`](Self::next).
    pub(crate) async fn prefetch(mut self) -> Self {
        if matches!(self.source, OpenSource::Cache(_)) {
            return self;
        }
        if matches!(self.source, OpenSource::Chunks(_)) {
            if Box::pin(self.has_next_chunk()).await {
                return self;
            }
            self.leave_chunks();
        }
        if self.reads_shards() {
            Box::pin(self.prefetch_shards()).await;
        } else {
            match self.next_source().await {
                Ok(Some(mut source)) => {
                    source.may_have_idled = true;
                    self.source = OpenSource::Replica(source);
                }
                Err(ReadError::Replicas { last, .. }) => self.last_error = last,
                Ok(None) | Err(ReadError::Open(_)) => {}
            }
        }
        self
    }

    /// Replaces the candidates with the untried files among `replicas`, which is the blob's current list. Returns whether
    /// there are any.
    pub(crate) fn add_replicas(&mut self, mut replicas: Vec<Replica>) -> bool {
        let is_new = |replica: &Replica| !self.candidates.tried.contains(&replica.address());
        // Decoding from a new shard also needs the shards that were tried.
        let has_new_shard = replicas
            .iter()
            .any(|replica| replica.shard.is_some() && is_new(replica));
        replicas.retain(|replica| is_new(replica) || (has_new_shard && replica.shard.is_some()));
        self.reader
            .backends
            .read_order(&mut replicas, self.piece.range.end - self.piece.range.start);
        self.candidates.set_files(replicas);
        has_new_shard || !self.candidates.queued.is_empty()
    }

    /// Goes back to the end of the last verified chunk, and returns the stored range that a new source must provide;
    /// `None` when nothing is left to read.
    fn resume_range(&mut self) -> Option<Range<u64>> {
        let range = self.decoder.resume()?;
        self.recording.truncate_at(range.start);
        if let Some(recorder) = &mut self.recorder {
            recorder.restart(&self.decoder);
        }
        Some(range)
    }

    /// Frees the chunk store's buffers after a miss. The replicas provide the rest of the piece.
    fn leave_chunks(&mut self) {
        self.source = OpenSource::Closed;
        count_miss();
    }

    /// Notes the bytes that a replica or the shards have sent, before they are decoded.
    fn record(&mut self, received: &Bytes) {
        self.recording.append(received);
        if let Some(recorder) = &mut self.recorder {
            recorder.append(received.clone());
        }
    }

    /// Passes recorded bytes to the decoder, and offers the chunks that it has verified to the chunk store.
    fn decode(&mut self, received: &mut Bytes) -> Result<Option<Bytes>, DecodeError> {
        let decoded = self.cipher_time.measure(|| self.decoder.push(received));
        if let Some(recorder) = &mut self.recorder
            && recorder.offer_verified(&self.decoder).is_none()
        {
            self.recorder = None;
        }
        decoded
    }

    /// Decodes until plaintext is available, the range is complete, or the source fails.
    async fn decode_next(&mut self, source: &mut ReplicaSource) -> Result<Option<Bytes>, ReplicaError> {
        loop {
            // Return a chunk if the received bytes complete one.
            if let Some(bytes) = self.decode(&mut source.buffered)? {
                return Ok(Some(bytes));
            }

            // Wait for more bytes, unless the disk is found slow and a healthy replica is queued.
            let reader = &self.reader;
            let should_leave = || {
                self.candidates
                    .best()
                    .is_some_and(|other| reader.is_healthy(other))
                    && reader
                        .backends
                        .get(source.replica.backend)
                        .is_some_and(|disk| disk.condition.suspect())
            };
            let next = self.stall.unless(should_leave, source.body.next()).await;
            match next.ok_or(ReplicaError::Slow)? {
                Some(bytes) => {
                    source.buffered = bytes?;
                    self.stall.credit(source.buffered.len());
                }
                None => {
                    // The body has ended. This fails if it was too short.
                    self.decoder.finish()?;
                    return Ok(None);
                }
            }
            self.record(&source.buffered);
        }
    }
}
