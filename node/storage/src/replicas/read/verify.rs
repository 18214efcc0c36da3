//! Verifies one replica, for scrubbing and `admin buckets object verify`.

use std::sync::Arc;

use node_backend::meter::housekeeping;
use node_common::chain;
use node_common::names::{INTEGRITY_CHECKS, INTEGRITY_ERRORS};
use node_crypto::compression::FRAME_LEN;
use raft_types::BlobId;
use raft_types::named_key::base_of;
use raft_types::records::{BlobContent, Replica, Shard};

use super::checked::CheckedBody;
use super::key_table::KeySource;
use super::pieces::PieceRead;
use super::reader::{BlobReader, ReadError, ReplicaError};
use super::shards::{ShardCursor, ShardFile, ShardReadError, shard_layout};

/// How much of a replica is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Depth {
    /// All stored bytes, checked against the checksum of the blob or shard.
    Full,
    /// One random chunk, checked as a client's read is, or one random block of a shard.
    Sample,
}

impl Depth {
    /// About how many bytes it reads.
    pub(crate) fn bytes(self, content: &BlobContent) -> u64 {
        match self {
            Self::Full => content.stored,
            Self::Sample if content.frame.compression.is_some() => {
                let frame = content.stored / content.size.div_ceil(FRAME_LEN).max(1);
                content
                    .stored
                    .min(frame + (1 << content.frame.chunk_log2.min(63)))
            }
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
        keys: &Arc<impl KeySource>,
        blob: BlobId,
        content: &BlobContent,
        replica: &Replica,
        depth: Depth,
    ) -> Verification {
        // A sample of a whole replica needs the key, but its checksum does not.
        let lacks_named_key = content.frame.sealing.as_ref().is_some_and(|sealing| {
            let version = sealing.key_version;
            base_of(version).is_some() && !keys.keys_for(content).can_use(content.bucket, version)
        });
        let depth = if lacks_named_key && replica.shard.is_none() {
            Depth::Full
        } else {
            depth
        };
        let read = match (depth, &replica.shard) {
            (Depth::Full, _) => housekeeping(Box::pin(self.read_all(blob, content, replica))).await,
            (Depth::Sample, Some(shard)) => {
                housekeeping(Box::pin(self.read_block(blob, content, replica, shard))).await
            }
            (Depth::Sample, None) => {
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
                // A sample of a whole replica is an ordinary read, which has reported it already.
                if depth == Depth::Full || replica.shard.is_some() {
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
        let file = BlobContent {
            stored: replica.stored(content),
            crc: replica.crc(content),
            ..content.clone()
        };
        let mut body = CheckedBody::open(&*attached.backend, key, &file).await?;
        while body.next().await?.is_some() {}
        Ok(())
    }

    async fn read_block(
        &self,
        blob: BlobId,
        content: &BlobContent,
        replica: &Replica,
        shard: &Shard,
    ) -> Result<(), ReplicaError> {
        let layout = shard_layout(blob, content, shard.coding).map_err(ShardReadError::from)?;
        let (attached, key) = self.locate(blob, &replica.address())?;
        let file = ShardFile::new(shard.index.into(), Arc::clone(&attached.backend), key);
        let block = getrandom::u64().unwrap_or(0) % layout.blocks();
        ShardCursor::blocks(layout, file, block..block + 1)
            .next_block()
            .await?;
        Ok(())
    }

    async fn read_sample(
        self: &Arc<Self>,
        keys: &Arc<impl KeySource>,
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
        let mut stream = self.open(piece, keys.keys_for(content).opener())?;
        while stream.next().await?.is_some() {}
        Ok(())
    }
}
