//! Verifies one replica, for scrubbing and `admin object verify`.

use std::sync::Arc;

use node_backend::meter::housekeeping;
use node_common::chain;
use node_common::names::{INTEGRITY_CHECKS, INTEGRITY_ERRORS};
use raft_types::BlobId;
use raft_types::records::{BlobContent, Replica};

use super::checked::CheckedBody;
use super::pieces::PieceRead;
use super::reader::{BlobReader, ReadError, ReplicaError};
use crate::keys::BucketKeys;

/// How much of a replica is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// All stored bytes, checked against the blob's checksum.
    Full,
    /// One random chunk, checked as a client's read is.
    Sample,
}

impl Depth {
    /// About how many bytes it reads.
    pub(crate) fn bytes(self, content: &BlobContent) -> u64 {
        match self {
            Self::Full => content.stored,
            Self::Sample => content.stored.min(1 << content.frame.chunk_log2.min(63)),
        }
    }
}

#[derive(Debug)]
pub enum Verification {
    Sound,
    /// It is missing or corrupt, and has been reported to `repair`.
    Damaged(String),
    /// Nothing is known, for this reason.
    Unreadable(String),
}

impl BlobReader {
    pub async fn verify(
        self: &Arc<Self>,
        keys: &BucketKeys,
        blob: BlobId,
        content: &BlobContent,
        replica: &Replica,
        depth: Depth,
    ) -> Verification {
        let read = match depth {
            Depth::Full => housekeeping(Box::pin(self.read_all(blob, content, replica))).await,
            Depth::Sample => {
                match housekeeping(Box::pin(self.read_sample(keys, blob, content, replica))).await {
                    Err(ReadError::Replicas {
                        last: Some(error), ..
                    }) => Err(error),
                    Err(error) => return Verification::Unreadable(chain(&error)),
                    Ok(()) => Ok(()),
                }
            }
        };
        metrics::counter!(INTEGRITY_CHECKS, "operation" => "scrub").increment(1);
        match read {
            Ok(()) => Verification::Sound,
            Err(error) if error.is_evidence() => {
                metrics::counter!(INTEGRITY_ERRORS, "operation" => "scrub").increment(1);
                // A sample is an ordinary read, which has reported the replica already.
                if depth == Depth::Full {
                    tracing::warn!(%blob, replica = %replica.address(), error = chain(&error), "replica is missing or corrupt");
                    self.suspect(blob, replica.address());
                }
                Verification::Damaged(chain(&error))
            }
            Err(error) => Verification::Unreadable(chain(&error)),
        }
    }

    async fn read_all(
        &self,
        blob: BlobId,
        content: &BlobContent,
        replica: &Replica,
    ) -> Result<(), ReplicaError> {
        let (attached, key) = self.locate(blob, &replica.address())?;
        let mut body = CheckedBody::open(&*attached.backend, key, content).await?;
        while body.next().await?.is_some() {}
        Ok(())
    }

    async fn read_sample(
        self: &Arc<Self>,
        keys: &BucketKeys,
        blob: BlobId,
        content: &BlobContent,
        replica: &Replica,
    ) -> Result<(), ReadError> {
        let offset = getrandom::u64().unwrap_or(0) % content.size.max(1);
        let piece = PieceRead {
            blob,
            content: content.clone(),
            replicas: vec![replica.clone()],
            range: offset..content.size.min(offset + 1),
        };
        let mut stream = self.open(piece, keys.for_reading(content).opener())?;
        while stream.next().await?.is_some() {}
        Ok(())
    }
}
