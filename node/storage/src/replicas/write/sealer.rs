//! Divides a body into blobs, and turns each blob's plaintext into its stored bytes.

use api_s3::port::{ChecksumAlgorithm, Digests, VerifiedBody};
use bytes::Bytes;
use node_common::CipherTime;
use node_crypto::Encryption;
use node_crypto::compression::FrameIndex;
use node_crypto::footer::{
    BodyResults, Checksum as FooterChecksum, ChecksumAlgorithm as FooterAlgorithm, Expected, FooterFacts,
    FooterPlan, FooterResults, Place,
};
use node_crypto::frame::{ChunkSize, Encoder, Layout, Protection, Sealed};
use raft_types::checksum::Crc64;
use raft_types::commands::NewBlob;
use raft_types::ids::BlobId;

use super::writer::{BodyFacts, WriteError, frame};
use crate::telemetry::sealing::{SealingFailure, SealingOperation};

/// Creates the [`BlobSealer`] of each blob of one body.
pub(super) struct BodySealer<'a> {
    facts: &'a BodyFacts,
    encryption: &'a Encryption,
    /// The checksums that the last footer records.
    algorithms: Vec<FooterAlgorithm>,
    chunk: ChunkSize,
    length: u64,
    /// The plaintext length of every blob but the last.
    blob_bytes: u64,
    /// Every footer names the first blob, which is how a rebuild finds the blobs of one body.
    first: BlobId,
}

/// Seals one blob.
pub(super) struct BlobSealer<'a> {
    pub(super) blob: BlobId,
    /// The plaintext length, after any compression.
    pub(super) size: u64,
    /// The length of each replica.
    pub(super) stored: u64,
    /// The total stored length of the blobs after this one.
    pub(super) to_come: u64,
    frames: Option<&'a FrameIndex>,
    encoder: Encoder,
    cipher_time: CipherTime,
}

/// Properties of a blob that are known before its first byte.
struct Shape {
    size: u64,
    stored: u64,
    plan: FooterPlan,
}

impl<'a> BodySealer<'a> {
    pub(super) fn new(
        facts: &'a BodyFacts,
        encryption: &'a Encryption,
        body: &impl VerifiedBody,
        chunk: ChunkSize,
        blob_bytes: u64,
    ) -> Result<Self, WriteError> {
        let algorithm = body.declared_checksum().or(facts.computed);
        Ok(Self {
            facts,
            encryption,
            algorithms: algorithm.and_then(footer_algorithm).into_iter().collect(),
            chunk,
            length: body.length(),
            blob_bytes,
            first: generate_blob_id()?,
        })
    }

    /// The index of the last blob. An empty body has one blob too.
    pub(super) fn last_index(&self) -> u64 {
        self.length.saturating_sub(1) / self.blob_bytes
    }

    /// Starts the blob at `index`. Call it once for each index.
    pub(super) fn blob(&self, index: u64) -> Result<BlobSealer<'a>, WriteError> {
        let blob = if index == 0 {
            self.first
        } else {
            generate_blob_id()?
        };
        let Shape { size, stored, plan } = self.shape(index)?;
        let mut to_come = 0;
        for later in index + 1..=self.last_index() {
            to_come += self.shape(later)?.stored;
        }
        let bucket = node_crypto::BucketId(self.facts.bucket.0);
        let sealer = self
            .encryption
            .sealer(bucket, node_crypto::BlobId(blob.0), self.chunk)
            .inspect_err(|_| SealingOperation::Encrypt.failed(SealingFailure::NoKey))?;
        let encoder = Encoder::new(sealer, size, plan).map_err(|error| internal(blob, &error))?;
        Ok(BlobSealer {
            blob,
            size,
            stored,
            to_come,
            frames: self.facts.frames.as_ref(),
            cipher_time: CipherTime::encrypting(matches!(encoder.protection(), Protection::Encrypted(_))),
            encoder,
        })
    }

    fn shape(&self, index: u64) -> Result<Shape, WriteError> {
        let offset = index * self.blob_bytes;
        let size = (self.length - offset).min(self.blob_bytes);
        let place = Place {
            body: node_crypto::BlobId(self.first.0),
            index: index as u32,
            offset,
        };
        let expected = if index == self.last_index() {
            Expected::Last(&self.algorithms)
        } else {
            Expected::Inner
        };
        let footer = FooterFacts {
            place,
            ..self.facts.footer.clone()
        };
        let plan = match &self.facts.frames {
            Some(frames) => FooterPlan::compressed(footer, expected, frames.clone()),
            None => FooterPlan::new(footer, expected),
        };
        let plan = plan.map_err(|error| internal(self.first, &error))?;
        let layout = Layout::new(self.chunk, size).map_err(|error| internal(self.first, &error))?;
        Ok(Shape {
            size,
            stored: layout.stored_len(plan.footer_len()),
            plan,
        })
    }
}

impl BlobSealer<'_> {
    /// Takes bytes from `plaintext` until a batch of stored bytes is ready. `None` once `plaintext` is empty.
    pub(super) fn push(&mut self, plaintext: &mut Bytes) -> Result<Option<Bytes>, WriteError> {
        self.cipher_time
            .measure(|| self.encoder.push(plaintext))
            .map_err(|error| internal(self.blob, &error))
    }

    /// Returns the blob, which lists no replicas yet, and its last stored bytes with the footer. The last blob needs
    /// the `digests` of the verified body.
    pub(super) fn finish(self, digests: Option<&Digests>) -> Result<(NewBlob, Bytes), WriteError> {
        let Self {
            blob,
            size,
            frames,
            encoder,
            mut cipher_time,
            ..
        } = self;
        let frame = frame(encoder.layout().chunk(), encoder.protection(), frames);
        let size = frames.map_or(size, FrameIndex::content_len);
        let results = FooterResults {
            content_len: size,
            body: digests.map(body_results),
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
        let new = NewBlob {
            blob,
            size,
            stored: stored_len,
            crc: Crc64(crc64_nvme),
            frame,
            replicas: Vec::new(),
        };
        Ok((new, tail))
    }
}

fn body_results(digests: &Digests) -> BodyResults {
    BodyResults {
        len: digests.length,
        etag: hex::encode(digests.md5),
        checksums: digests.checksum.iter().filter_map(footer_checksum).collect(),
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
