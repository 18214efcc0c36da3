//! Reads one piece of a blob, failing over between replicas until every chunk has been verified and returned.

mod batch;
mod cached;
mod coded;
mod counters;
mod error;
mod failures;
mod gets;
mod intact;
mod stepwise;

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use node_backend::{BackendKey, ReadBody, Taken};
use node_common::CipherTime;
use node_crypto::frame::Decoder;
use raft_types::address::{AttemptAddress, PhysicalKey};
use raft_types::ids::{BlobId, ClusterId, Incarnation, IncarnationCounter};
use raft_types::records::{Replica, ReplicaState};
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::coded::CodedSource;
use self::counters::{count_open_failure, count_opened};
pub(crate) use self::error::{ReadError, ReplicaError};
use super::attached::{AttachedBackend, Backends};
use super::cache::ReadCache;
use super::hedge::HedgeBudget;
use super::memory_share::MemoryShare;
use super::pieces::{OpenError, PieceOpener, PieceRead};
use super::slowness::Stall;

/// Capacity of the queue of suspect replicas to report. An overflow indicates a failing backend or node, for which
/// more per-replica reports add nothing.
const SUSPICION_QUEUE: usize = 1_024;

/// Cached bytes are returned in pieces of this size, because a copy or SSE-C duplicates each piece.
const CACHED_PIECE: usize = 256 << 10;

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
    /// Whether each get from a disk fetches one chunk.
    is_stepwise: bool,
    /// Set if the caller has reserved only for stepwise gets. Any other source reserves its buffers here.
    share: Option<MemoryShare>,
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
    /// Whether it may be closed after any chunk. Fixed when the get is sent, because its range depends on this.
    can_step: bool,
    _memory: Option<Taken>,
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
            share: None,
            suspended: None,
            cached: None,
            recording: None,
            source: None,
            stall: Stall::default(),
            last: None,
        })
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
}

fn take_shards(replicas: &mut Vec<Replica>) -> Vec<Replica> {
    replicas
        .extract_if(.., |replica| replica.shard.is_some())
        .collect()
}
