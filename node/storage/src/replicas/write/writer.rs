//! Writes one body: splits it into blobs, seals them, fans each out to its backends and collects the data for the
//! commit.

use std::sync::Arc;

use api_s3::port::{BodyError, ChecksumAlgorithm, Digests, VerifiedBody};
use bytes::{Bytes, BytesMut};
use node_backend::budget;
use node_crypto::compression::FrameIndex;
use node_crypto::footer::FooterFacts;
use node_crypto::frame::{ChunkSize, Protection};
use node_crypto::{Encryption, keys};
use raft_types::commands::{NewBlob, Written};
use raft_types::ids::{BlobId, BucketId, KeyVersion};
use raft_types::records::{Compression, Frame, Sealing, Suite};

use super::attempts::BodyAttempts;
use super::destination::BeginError;
use super::epoch::Epochs;
use super::fanout::{FanOut, FanOutResult};
use super::loan::WriteMemory;
use super::parallel::ParallelWrite;
use super::replay::ReplaySource;
use super::sealer::{BlobSealer, BodySealer};
use crate::replicas::placement::route::{FullBackends, WriteRoute};

/// Bodies up to this size are sealed in memory and stored in one call. For small objects, passing pieces between tasks
/// would cost more than processing the data.
const IN_MEMORY: u64 = 256 * 1024;

/// Memory that a streamed body uses before sealing: the connection buffer and the data queued for or being hashed.
const UNSEALED: u64 = RECEIVED + 512 * 1024;

/// The longest piece that a connection delivers.
const RECEIVED: u64 = 128 * 1024;

/// Size of a streamed blob's replay buffer for failover, in addition to what a put buffers before it sends anything.
/// Large enough to cover a refused connection or a rejected request.
pub(crate) const REPLAY: u64 = 1024 * 1024;

/// The longest streamed body that is kept whole for a retry. Covers the default part sizes of common clients.
const FULL_REPLAY: u64 = 16 << 20;

/// Maximum plaintext size of one blob, in bytes.
const BLOB_BYTES: u64 = raft_types::limits::BLOB_SIZE;

/// Why a body was not written. Attempts already started are discarded when their tickets are dropped.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// Every backend that could take the blob is full.
    #[error(transparent)]
    Full(node_backend::Error),
    /// Full backends have left the blob with too few replicas.
    #[error(transparent)]
    FullBackends(FullBackends),
    /// The client's body failed its verification, or ended early.
    #[error(transparent)]
    Body(#[from] BodyError),
    /// No attempt could be started.
    #[error(transparent)]
    Begin(#[from] BeginError),
    /// The bucket key is not usable for encryption.
    #[error(transparent)]
    Key(#[from] keys::Error),
    /// Too few backends stored the blob.
    #[error("too few backends stored blob {blob}")]
    Backends {
        /// The blob.
        blob: BlobId,
        /// The error of the last backend that failed.
        source: Option<node_backend::Error>,
    },
    /// Generating a blob id failed.
    #[error(transparent)]
    NoEntropy(#[from] node_crypto::NoEntropy),
    /// An internal error.
    #[error("blob {blob}: {what}")]
    Internal {
        /// The blob.
        blob: BlobId,
        /// A description of the inconsistency.
        what: String,
    },
}

/// Properties of a body that are known before its first byte.
#[derive(Debug, Clone)]
pub struct BodyFacts {
    /// Footer of the body's blobs; [`FooterFacts::place`] is set for each blob.
    pub footer: FooterFacts,
    /// The bucket.
    pub bucket: BucketId,
    /// The checksum to compute if the client declares none.
    pub computed: Option<ChecksumAlgorithm>,
    /// Set if the body consists of compressed frames. It must then fit one blob.
    pub frames: Option<FrameIndex>,
}

/// A verified body that is stored on backends but not committed yet.
#[derive(Debug)]
pub struct WrittenBody {
    /// The blobs and attempts to commit.
    pub written: Written,
    /// The body's length and checksums.
    pub digests: Digests,
    /// The attempts listed in `written`.
    pub attempts: BodyAttempts,
}

/// Writes bodies.
#[derive(Debug)]
pub struct BlobWriter {
    epochs: Arc<Epochs>,
    chunk: ChunkSize,
    blob_bytes: u64,
}

impl BlobWriter {
    pub fn new(epochs: Arc<Epochs>, chunk: ChunkSize) -> Self {
        Self {
            epochs,
            chunk,
            blob_bytes: BLOB_BYTES,
        }
    }

    /// Lowers the blob size, so that tests can write multi-blob bodies with little data.
    #[cfg(any(test, feature = "testing"))]
    pub(crate) fn with_blobs_of(self, blob_bytes: u64) -> Self {
        Self { blob_bytes, ..self }
    }

    /// The longest body that becomes a single blob.
    pub(crate) fn blob_bytes(&self) -> u64 {
        self.blob_bytes
    }

    pub(super) fn chunk_bytes(&self) -> u64 {
        self.chunk.bytes() as u64
    }

    /// The maximum memory needed to write a body of `length` bytes to `copies` backends.
    pub(crate) fn memory_for(&self, length: u64, copies: usize) -> u64 {
        let copies = copies as u64;
        if self.is_sealed_in_memory(length) {
            // The plaintext that is being hashed, and the sealed bytes, which the replicas share.
            return 2 * length;
        }
        let chunk = self.chunk.bytes() as u64;
        UNSEALED + 2 * chunk + copies * self.put_memory()
    }

    /// The buffers of one streamed put.
    pub(crate) fn put_memory(&self) -> u64 {
        budget::streamed_put(self.chunk.bytes() as u64)
    }

    /// The part of `memory_for` with which a write to disks can finish: one received piece, the
    /// chunk being sealed, and three that the replicas share. `None` for a body that is sealed in memory.
    pub(crate) fn floor(&self, length: u64) -> Option<u64> {
        // The encoder batches smaller chunks.
        let sealed = (self.chunk.bytes() as u64).max(64 << 10);
        (!self.is_sealed_in_memory(length)).then_some(RECEIVED + 4 * sealed)
    }

    /// The additional memory needed to fail over to another backend on `route`.
    pub(crate) fn replay_memory(&self, length: u64, route: &WriteRoute) -> u64 {
        if self.is_sealed_in_memory(length) || !route.has_spares() {
            return 0;
        }
        REPLAY + self.put_memory()
    }

    /// The replay buffer to use instead if memory is plentiful. Providers mostly fail a put after its last byte, so it
    /// holds the whole body up to [`FULL_REPLAY`].
    pub(crate) fn retry_memory(&self, length: u64, route: &WriteRoute) -> Option<u64> {
        let kept = if length <= FULL_REPLAY {
            length + length / 64
        } else {
            REPLAY
        };
        let applies = !self.is_sealed_in_memory(length) && route.has_providers();
        applies.then(|| kept + self.put_memory())
    }

    /// The replay buffer for a buffered body, whose memory is reserved before its route is known. It holds all of it.
    pub(crate) fn prepaid_replay(&self, length: u64) -> u64 {
        if self.is_sealed_in_memory(length) {
            return 0;
        }
        length + length / 64 + self.put_memory()
    }

    fn is_sealed_in_memory(&self, length: u64) -> bool {
        length <= IN_MEMORY.min(self.blob_bytes)
    }

    /// Reads and verifies `body`, and stores it on the backends of `route`. `memory` reserves or borrows the sum of
    /// `memory_for` and `replay_memory`. It is released when the last put
    /// that may hold the body's bytes ends, which can be long after the request. If it has buffers for that,
    /// the blobs are sent in parallel.
    ///
    /// # Errors
    /// The body or too many backends failed. Any data already stored is deleted later.
    pub async fn write<B: VerifiedBody>(
        &self,
        facts: BodyFacts,
        body: B,
        encryption: &Encryption,
        mut route: WriteRoute,
        memory: Arc<WriteMemory>,
    ) -> Result<WrittenBody, WriteError> {
        let mut written = Written {
            blobs: Vec::new(),
            given_up: Vec::new(),
            running: Vec::new(),
            wanted: route.factor() as u32,
        };
        let has_offsite_copy = route.has_offsite_copy;
        let blob_bytes = match &memory.parallel {
            Some(buffers) => buffers.cut.blob_bytes,
            None => self.blob_bytes,
        };
        let sealer = BodySealer::new(&facts, encryption, &body, self.chunk, blob_bytes)?;
        let (blobs, digests) = match &memory.parallel {
            Some(buffers) => {
                let write = ParallelWrite::new(&self.epochs, route, &memory, buffers);
                Box::pin(write.run(&sealer, body)).await?
            }
            None => self.write_in_turn(&sealer, body, &mut route, &memory).await?,
        };
        let mut attempts = BodyAttempts::default();
        for (blob, finished) in blobs {
            attempts.enter(&mut written, blob, finished);
        }
        // This queues the blobs for repair, which makes the off-site copy.
        written.wanted += u32::from(has_offsite_copy);
        Ok(WrittenBody {
            written,
            digests,
            attempts,
        })
    }

    /// Writes one blob after the other, each as fast as its backends accept it.
    async fn write_in_turn<B: VerifiedBody>(
        &self,
        sealer: &BodySealer<'_>,
        mut body: B,
        route: &mut WriteRoute,
        memory: &Arc<WriteMemory>,
    ) -> Result<(Vec<StoredBlob>, Digests), WriteError> {
        let is_in_memory = self.is_sealed_in_memory(body.length());
        let replay = route.replay_bytes;
        let mut blobs = Vec::new();
        let mut rest = Bytes::new();
        loop {
            let index = blobs.len() as u64;
            let next = sealer.blob(index)?;
            route.announce_blob(next.stored, next.to_come);
            let mut fanout = FanOut::begin(&self.epochs, route, memory, next.blob, next.stored).await?;
            if !is_in_memory {
                fanout.start(ReplaySource::of_stream(replay));
            }
            let mut one = OneBlob {
                sealer: next,
                fanout,
                whole: is_in_memory.then(BytesMut::new),
            };
            one.fill(&mut body, &mut rest).await?;
            if index < sealer.last_index() {
                blobs.push(one.end(None).await?);
                continue;
            }
            // The last blob's footer describes the whole body, so it is written only after the body is verified.
            if !rest.is_empty() || one.fanout.receive(&mut body).await?.is_some() {
                return Err(WriteError::Body(BodyError::TooLong));
            }
            let digests = body.finish().await?;
            blobs.push(one.end(Some(&digests)).await?);
            return Ok((blobs, digests));
        }
    }
}

/// A blob, which lists no replicas yet, and its attempts.
pub(super) type StoredBlob = (NewBlob, FanOutResult);

/// A blob that is being written.
struct OneBlob<'a> {
    sealer: BlobSealer<'a>,
    fanout: FanOut<'a>,
    /// The sealed bytes so far, for a blob that is stored in one call. `None` for a streamed blob.
    whole: Option<BytesMut>,
}

impl OneBlob<'_> {
    /// Reads the blob's plaintext from `rest`, then from `body`.
    async fn fill<B: VerifiedBody>(&mut self, body: &mut B, rest: &mut Bytes) -> Result<(), WriteError> {
        let mut missing = self.sealer.size;
        while missing > 0 {
            if rest.is_empty() {
                *rest = self.fanout.receive(body).await?.ok_or(BodyError::Incomplete)?;
            }
            let take = usize::try_from(missing).unwrap_or(usize::MAX).min(rest.len());
            let mut piece = rest.split_to(take);
            missing -= piece.len() as u64;
            while let Some(sealed) = self.sealer.push(&mut piece)? {
                match &mut self.whole {
                    Some(whole) => {
                        whole.reserve(self.sealer.stored as usize - whole.len());
                        whole.extend_from_slice(&sealed);
                    }
                    None => self.fanout.write(&sealed).await?,
                }
            }
        }
        Ok(())
    }

    /// Sends the footer and waits for the backends. `digests` is set for the last blob.
    async fn end(self, digests: Option<&Digests>) -> Result<StoredBlob, WriteError> {
        let Self {
            sealer,
            mut fanout,
            whole,
        } = self;
        let (new, tail) = sealer.finish(digests)?;
        let crc = new.crc;
        match whole {
            Some(whole) if whole.is_empty() => fanout.start(ReplaySource::Whole(tail, crc)),
            Some(mut whole) => {
                whole.extend_from_slice(&tail);
                fanout.start(ReplaySource::Whole(whole.freeze(), crc));
            }
            None => fanout.write_last(&tail, crc).await?,
        }
        Ok((new, fanout.finish().await?))
    }
}

/// The frame description stored in a blob's row.
pub fn frame(chunk: ChunkSize, protection: &Protection, frames: Option<&FrameIndex>) -> Frame {
    let compression = frames.map(|frames| Compression {
        frames: frames.lengths().to_vec(),
    });
    let chunk_log2 = u32::from(chunk.log2());
    match protection {
        Protection::Clear => Frame {
            suite: Suite::Clear,
            chunk_log2,
            sealing: None,
            compression,
        },
        Protection::Encrypted(descriptor) => Frame {
            suite: Suite::Aes256Gcm,
            chunk_log2,
            sealing: Some(Sealing {
                key_version: KeyVersion(descriptor.key.version.0),
                wrapped: Bytes::copy_from_slice(&descriptor.wrapped.0),
                commitment: Bytes::copy_from_slice(&descriptor.commitment.0),
            }),
            compression,
        },
    }
}
