//! Assembles an intact replica from several that are corrupt in different chunks.

use std::ops::Range;

use bytes::Bytes;
use node_backend::{BodyWriter, ByteRange, GetOptions};
use node_crypto::Crc64Nvme;
use raft_types::BackendId;
use raft_types::records::Replica;

use super::coding::{CodingError, read_failed};
use super::transfer::BlobTransfer;
use crate::jobs::JobError;
use crate::replicas::{PieceRead, VerifiedReplica};

impl BlobTransfer<'_> {
    /// Reads the blob once before the put, so that retries for a lost blob leave no failed attempts.
    pub(super) async fn merge(
        &self,
        sources: &[Replica],
        target: BackendId,
    ) -> Result<VerifiedReplica, CodingError> {
        Box::pin(self.feed_merged(sources, None)).await?;
        self.write_replica(target, |writer| self.feed_merged(sources, Some(writer)))
            .await
    }

    /// Chunks are verified as for a client. The footer comes from a replica with which the blob's checksum matches.
    async fn feed_merged(
        &self,
        sources: &[Replica],
        mut writer: Option<BodyWriter>,
    ) -> Result<(), CodingError> {
        let piece = PieceRead {
            blob: self.blob,
            content: self.content.clone(),
            replicas: sources.to_vec(),
            range: 0..self.content.size,
        };
        let keys = self.shared.keys.for_reading(self.content);
        let mut chunks = self
            .shared
            .reader
            .open(piece, keys.opener())
            .map_err(read_failed)?;
        let mut crc = Crc64Nvme::new();
        let mut length = 0;
        while let Some(bytes) = chunks.next_stored().await.map_err(read_failed)? {
            crc.update(&bytes);
            length += bytes.len() as u64;
            self.admit(bytes.len()).await?;
            // A put that stops reading returns its own error.
            if let Some(writer) = &mut writer
                && writer.write(bytes).await.is_err()
            {
                return Ok(());
            }
        }
        for source in sources {
            let Ok(footer) = self.read_range(source, length..self.content.stored).await else {
                continue;
            };
            let mut whole = crc.clone();
            whole.update(&footer);
            if whole.value() == self.content.crc.0 {
                if let Some(writer) = &mut writer {
                    let _ = writer.write(footer).await;
                }
                return Ok(());
            }
        }
        Err(CodingError::Undecodable(
            "no replica has an intact footer".to_owned(),
        ))
    }

    async fn read_range(&self, source: &Replica, range: Range<u64>) -> Result<Bytes, JobError> {
        let (attached, key) = self.locate(source.address())?;
        let range = ByteRange::new(range.start, range.end - range.start);
        let download = attached.backend.get(&key, GetOptions { range }).await?;
        Ok(download.body.collect().await?)
    }
}
