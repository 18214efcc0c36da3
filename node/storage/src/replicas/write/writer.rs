//! Writes one body: splits it into blobs, seals them, fans each out to its backends and collects the data for the
//! commit.

use std::sync::Arc;

use api_s3::port::{BodyError, ChecksumAlgorithm, Digests, VerifiedBody};
use bytes::{Bytes, BytesMut};
use node_backend::budget;
use node_common::CipherTime;
use node_crypto::compression::FrameIndex;
use node_crypto::footer::{
    BodyResults, Checksum as FooterChecksum, ChecksumAlgorithm as FooterAlgorithm, Expected, FooterFacts,
    FooterPlan, FooterResults, Place,
};
use node_crypto::frame::{ChunkSize, Encoder, Layout, Protection, Sealed};
use node_crypto::{Encryption, keys};
use raft_types::checksum::Crc64;
use raft_types::commands::{NewBlob, Written};
use raft_types::ids::{BlobId, BucketId, KeyVersion};
use raft_types::records::{Compression, Frame, Sealing, Suite};

use super::attempts::BodyAttempts;
use super::destination::BeginError;
use super::epoch::Epochs;
use super::fanout::{FanOut, FanOutResult};
use super::loan::WriteMemory;
use super::replay::ReplaySource;
use crate::replicas::placement::route::WriteRoute;
use crate::telemetry::sealing::{SealingFailure, SealingOperation};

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

    /// The part of [`memory_for`](Self::memory_for) with which a write to disks can finish: one received piece, the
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
    /// [`memory_for`](Self::memory_for) and [`replay_memory`](Self::replay_memory). It is released when the last put
    /// that may hold the body's bytes ends, which can be long after the request.
    ///
    /// # Errors
    /// The body or too many backends failed. Any data already stored is deleted later.
    pub async fn write<B: VerifiedBody>(
        &self,
        facts: BodyFacts,
        mut body: B,
        encryption: &Encryption,
        mut route: WriteRoute,
        memory: Arc<WriteMemory>,
    ) -> Result<WrittenBody, WriteError> {
        let length = body.length();
        let replay = route.replay_bytes;
        let algorithms: Vec<FooterAlgorithm> = body
            .declared_checksum()
            .or(facts.computed)
            .and_then(footer_algorithm)
            .into_iter()
            .collect();
        let count = length.div_ceil(self.blob_bytes).max(1);
        let mut written = Written {
            blobs: Vec::new(),
            given_up: Vec::new(),
            running: Vec::new(),
            wanted: route.factor() as u32,
        };
        let mut attempts = BodyAttempts::default();
        let mut first = None;
        let mut rest = Bytes::new();
        for index in 0..count {
            let blob = generate_blob_id()?;
            let crypto_blob = node_crypto::BlobId(blob.0);
            let first = *first.get_or_insert(crypto_blob);
            let shape = |index| self.shape(&facts, &algorithms, first, length, index);
            let Shape { size, stored, plan } = shape(index)?;
            let to_come: Result<u64, _> = (index + 1..count)
                .map(|later| shape(later).map(|later| later.stored))
                .sum();
            route.announce_blob(stored, to_come?);
            let bucket = node_crypto::BucketId(facts.bucket.0);
            let sealer = encryption
                .sealer(bucket, crypto_blob, self.chunk)
                .inspect_err(|_| SealingOperation::Encrypt.failed(SealingFailure::NoKey))?;
            let encoder = Encoder::new(sealer, size, plan).map_err(|error| internal(blob, &error))?;
            let mut fanout = FanOut::begin(&self.epochs, &mut route, &memory, blob, stored).await?;
            let whole = self.is_sealed_in_memory(length).then(BytesMut::new);
            if whole.is_none() {
                fanout.start(ReplaySource::of_stream(replay));
            }
            let mut one = OneBlob {
                blob,
                size,
                frames: facts.frames.as_ref(),
                cipher_time: CipherTime::encrypting(matches!(encoder.protection(), Protection::Encrypted(_))),
                encoder,
                fanout,
                whole,
            };
            one.fill(&mut body, &mut rest).await?;
            if index + 1 < count {
                let (new, finished) = one.end(None).await?;
                attempts.enter(&mut written, new, finished);
                continue;
            }
            // The last blob's footer describes the whole body, so it is written only after the body is verified.
            if !rest.is_empty() || one.fanout.receive(&mut body).await?.is_some() {
                return Err(WriteError::Body(BodyError::TooLong));
            }
            let digests = body.finish().await?;
            let (new, finished) = one.end(Some(body_results(&digests))).await?;
            attempts.enter(&mut written, new, finished);
            // This queues the blobs for repair, which makes the off-site copy.
            written.wanted += u32::from(route.has_offsite_copy);
            return Ok(WrittenBody {
                written,
                digests,
                attempts,
            });
        }
        Err(WriteError::Internal {
            blob: BlobId([0; 16]),
            what: "the body produced no blob".to_owned(),
        })
    }

    /// The blob at `index` of a body of `length` bytes whose first blob is `body`.
    fn shape(
        &self,
        facts: &BodyFacts,
        algorithms: &[FooterAlgorithm],
        body: node_crypto::BlobId,
        length: u64,
        index: u64,
    ) -> Result<Shape, WriteError> {
        let offset = index * self.blob_bytes;
        let size = (length - offset).min(self.blob_bytes);
        let place = Place {
            body,
            index: index as u32,
            offset,
        };
        let expected = if offset + size == length {
            Expected::Last(algorithms)
        } else {
            Expected::Inner
        };
        let footer = FooterFacts {
            place,
            ..facts.footer.clone()
        };
        let plan = match &facts.frames {
            Some(frames) => FooterPlan::compressed(footer, expected, frames.clone()),
            None => FooterPlan::new(footer, expected),
        };
        let plan = plan.map_err(|error| internal(BlobId(body.0), &error))?;
        let layout = Layout::new(self.chunk, size).map_err(|error| internal(BlobId(body.0), &error))?;
        Ok(Shape {
            size,
            stored: layout.stored_len(plan.footer_len()),
            plan,
        })
    }
}

/// Properties of a blob that are known before its first byte.
struct Shape {
    size: u64,
    stored: u64,
    plan: FooterPlan,
}

/// A blob that is being written.
struct OneBlob<'a> {
    blob: BlobId,
    /// The plaintext length, after any compression.
    size: u64,
    frames: Option<&'a FrameIndex>,
    encoder: Encoder,
    cipher_time: CipherTime,
    fanout: FanOut<'a>,
    /// The sealed bytes so far, for a blob that is stored in one call. `None` for a streamed blob.
    whole: Option<BytesMut>,
}

impl OneBlob<'_> {
    /// Reads the blob's plaintext from `rest`, then from `body`.
    async fn fill<B: VerifiedBody>(&mut self, body: &mut B, rest: &mut Bytes) -> Result<(), WriteError> {
        let mut missing = self.size;
        while missing > 0 {
            if rest.is_empty() {
                *rest = self.fanout.receive(body).await?.ok_or(BodyError::Incomplete)?;
            }
            let take = usize::try_from(missing).unwrap_or(usize::MAX).min(rest.len());
            let mut piece = rest.split_to(take);
            missing -= piece.len() as u64;
            while let Some(sealed) = self
                .cipher_time
                .measure(|| self.encoder.push(&mut piece))
                .map_err(|error| internal(self.blob, &error))?
            {
                match &mut self.whole {
                    Some(whole) => {
                        whole.reserve(self.encoder.stored_len() as usize - whole.len());
                        whole.extend_from_slice(&sealed);
                    }
                    None => self.fanout.write(&sealed).await?,
                }
            }
        }
        Ok(())
    }

    /// Sends the footer and waits for the backends. `body` is set for the last blob. The returned blob lists no
    /// replicas yet.
    async fn end(self, body: Option<BodyResults>) -> Result<(NewBlob, FanOutResult), WriteError> {
        let Self {
            blob,
            size,
            frames,
            encoder,
            mut cipher_time,
            mut fanout,
            whole,
        } = self;
        let frame = frame(encoder.layout().chunk(), encoder.protection(), frames);
        let size = frames.map_or(size, FrameIndex::content_len);
        let results = FooterResults {
            content_len: size,
            body,
        };
        let Sealed {
            tail,
            stored_len,
            crc64_nvme,
        } = cipher_time
            .measure(|| encoder.finish(results))
            .map_err(|error| internal(blob, &error))?;
        if frame.sealing.is_some() {
            SealingOperation::Encrypt.done();
        }
        let crc = Crc64(crc64_nvme);
        match whole {
            Some(whole) if whole.is_empty() => fanout.start(ReplaySource::Whole(tail, crc)),
            Some(mut whole) => {
                whole.extend_from_slice(&tail);
                fanout.start(ReplaySource::Whole(whole.freeze(), crc));
            }
            None => fanout.write_last(&tail, crc).await?,
        }
        let new = NewBlob {
            blob,
            size,
            stored: stored_len,
            crc,
            frame,
            replicas: Vec::new(),
        };
        Ok((new, fanout.finish().await?))
    }
}

fn body_results(digests: &Digests) -> BodyResults {
    BodyResults {
        len: digests.length,
        etag: hex::encode(digests.md5),
        checksums: digests.checksum.iter().filter_map(footer_checksum).collect(),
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

fn generate_blob_id() -> Result<BlobId, node_crypto::NoEntropy> {
    let mut id = node_crypto::BlobId::generate()?.0;
    // The first two bytes hold the group number. There is only group 0.
    id[..2].fill(0);
    Ok(BlobId(id))
}

/// `None` for an algorithm that blob format 1 cannot record.
fn footer_algorithm(algorithm: ChecksumAlgorithm) -> Option<FooterAlgorithm> {
    Some(match algorithm {
        ChecksumAlgorithm::Crc32 => FooterAlgorithm::Crc32,
        ChecksumAlgorithm::Crc32c => FooterAlgorithm::Crc32c,
        ChecksumAlgorithm::Crc64Nvme => FooterAlgorithm::Crc64Nvme,
        ChecksumAlgorithm::Sha1 => FooterAlgorithm::Sha1,
        ChecksumAlgorithm::Sha256 => FooterAlgorithm::Sha256,
        _ => return None,
    })
}

fn footer_checksum(checksum: &api_s3::port::Checksum) -> Option<FooterChecksum> {
    Some(FooterChecksum {
        algorithm: footer_algorithm(checksum.algorithm())?,
        value: checksum.bytes().to_vec(),
    })
}

fn internal(blob: BlobId, error: &dyn std::error::Error) -> WriteError {
    WriteError::Internal {
        blob,
        what: error.to_string(),
    }
}
