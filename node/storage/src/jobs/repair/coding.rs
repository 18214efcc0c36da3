//! Streams a blob between whole replicas and shards. No put completes unless the data had the blob's checksum.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::join_all;
use node_backend::{Body, BodyWriter};
use node_common::chain;
use node_crypto::Crc64Nvme;
use node_crypto::shard::{ShardEncoder, ShardError};
use raft::ExecuteError;
use raft_types::checksum::Crc64;
use raft_types::commands::{AddShards, NewShard};
use raft_types::records::{BlobContent, Coding, Replica, Shard};
use raft_types::{AttemptAddress, BackendId, Command, Outcome};

use super::stripes::StripeReader;
use super::transfer::{BlobTransfer, CopyError};
use crate::jobs::JobError;
use crate::replicas::{UnsentAttempt, VerifiedReplica, commit};

/// Why nothing was encoded or decoded.
#[derive(Debug)]
pub(super) enum CodingError {
    /// This source failed or is damaged.
    Source(Box<AttemptAddress>, JobError),
    /// Reading failed, and no single source is the cause.
    Read(JobError),
    /// This target did not take a file of this length.
    Target(BackendId, u64, CopyError),
    /// The sources were read, but do not give the blob.
    Undecodable(String),
}

impl From<ShardError> for CodingError {
    fn from(error: ShardError) -> Self {
        Self::Undecodable(chain(&error))
    }
}

/// A shard that is stored, but not recorded yet.
pub(super) type WrittenShard = (VerifiedReplica, Shard);

/// The sending side of one shard's put.
struct Output {
    index: usize,
    writer: BodyWriter,
    checksum: Arc<OnceLock<Crc64>>,
}

impl BlobTransfer<'_> {
    /// Checks that exactly `shards` decode to the blob, and that encoding it gives the recorded checksum of each of
    /// `siblings`. A sibling that matches its checksum is then known to be a shard of this blob.
    pub(super) async fn trial_decode(
        &self,
        shards: &[Replica],
        siblings: &[Replica],
    ) -> Result<(), CodingError> {
        let mut stripes = StripeReader::of_shards(self, shards).await?;
        let mut encoder = ShardEncoder::new(stripes.layout, self.content.crc.0)?;
        for stripe in 0..stripes.layout.blocks() {
            let data = self.read_paced(&mut stripes, stripe).await?;
            encoder.push(&data)?;
        }
        stripes.finish(self).await?;
        let ends = encoder.finish()?;
        self.pacer.finish().await;
        for Shard { index, crc, .. } in siblings.iter().filter_map(|replica| replica.shard) {
            if ends.get(usize::from(index)).is_none_or(|end| end.crc != crc.0) {
                return Err(CodingError::Undecodable(format!(
                    "shard {index} has other content"
                )));
            }
        }
        Ok(())
    }

    /// Writes all of the shards or, after a failure, discards all.
    pub(super) async fn write_shards(
        &self,
        stripes: StripeReader,
        coding: Coding,
        targets: &[(u8, BackendId)],
    ) -> Result<Vec<WrittenShard>, CodingError> {
        let stored = stripes.layout.shard_len();
        let destinations = self.begin_all(targets, stored).await?;
        let mut outputs = Vec::new();
        let mut puts = Vec::new();
        for (destination, &(index, target)) in destinations.into_iter().zip(targets) {
            let (writer, body) = Body::channel(stored);
            let checksum = Arc::new(OnceLock::new());
            outputs.push(Output {
                index: index.into(),
                writer,
                checksum: Arc::clone(&checksum),
            });
            puts.push(async move {
                let put = self.put_shard(destination, body, &checksum).await;
                put.map(|(copy, crc)| {
                    (
                        copy,
                        Shard {
                            coding,
                            index,
                            stored,
                            crc,
                        },
                    )
                })
                .map_err(|error| CodingError::Target(target, stored, CopyError::Target(error)))
            });
        }
        let (fed, mut written) = tokio::join!(self.feed_shards(stripes, outputs), join_all(puts));
        // The other puts failed only because their bodies were cut off.
        if let Some(closed) = fed? {
            written.swap(0, closed);
        }
        self.pacer.finish().await;
        written.into_iter().collect()
    }

    /// Records shards in one command. If it is rejected, they become garbage.
    pub(super) async fn add_shards(&self, written: Vec<WrittenShard>) -> Result<Outcome, ExecuteError> {
        let mut shards = Vec::new();
        let mut tickets = Vec::new();
        for (copy, shard) in written {
            shards.push(NewShard {
                replica: copy.replica,
                shard,
            });
            tickets.push(copy.ticket);
        }
        let command = Command::AddShards(AddShards {
            blob: self.blob,
            shards,
        });
        commit(&self.shared.metadata, command, tickets).await
    }

    /// Writes a whole replica from shards.
    pub(super) async fn decode(
        &self,
        shards: Vec<Replica>,
        target: BackendId,
    ) -> Result<VerifiedReplica, CodingError> {
        self.write_replica(target, |writer| self.feed_replica(shards, Some(writer)))
            .await
    }

    /// Writes a whole replica from the bytes that `feed` produces.
    pub(super) async fn write_replica<F: Future<Output = Result<(), CodingError>>>(
        &self,
        target: BackendId,
        feed: impl FnOnce(BodyWriter) -> F,
    ) -> Result<VerifiedReplica, CodingError> {
        let BlobContent { stored, crc, .. } = *self.content;
        let refused = |error| CodingError::Target(target, stored, error);
        let destination = self.begin(target, stored).await.map_err(refused)?;
        let (writer, body) = Body::channel(stored);
        let (fed, put) = tokio::join!(Box::pin(feed(writer)), destination.put(body, crc));
        fed?;
        let copy = put.map_err(|failed| refused(CopyError::Target(failed.cause.into())))?;
        let confirmed = self.confirm(copy.replica.address()).await;
        confirmed.map_err(|error| refused(CopyError::Target(error)))?;
        self.pacer.finish().await;
        Ok(copy)
    }

    /// Reserves capacity on every target before any put begins.
    async fn begin_all(
        &self,
        targets: &[(u8, BackendId)],
        stored: u64,
    ) -> Result<Vec<UnsentAttempt>, CodingError> {
        let mut destinations = Vec::new();
        for &(_, target) in targets {
            match self.begin(target, stored).await {
                Ok(destination) => destinations.push(destination),
                Err(error) => {
                    destinations.into_iter().for_each(UnsentAttempt::withdraw);
                    return Err(CodingError::Target(target, stored, error));
                }
            }
        }
        Ok(destinations)
    }

    async fn put_shard(
        &self,
        destination: UnsentAttempt,
        body: Body,
        checksum: &OnceLock<Crc64>,
    ) -> Result<(VerifiedReplica, Crc64), JobError> {
        let put = destination.put_checked_by(body, checksum).await;
        let copy = put.map_err(|failed| failed.withdraw_if_unsent().cause)?;
        let address = copy.replica.address();
        let Some(&crc) = checksum.get() else {
            let why = "the backend acknowledged the shard before all its bytes were sent";
            return Err(self.corrupt(address, why.to_owned()));
        };
        let file = BlobContent {
            stored: copy.stored,
            crc,
            ..self.content.clone()
        };
        self.confirm_file(address, &file).await?;
        Ok((copy, crc))
    }

    /// Stops early if a put stops reading, and then returns its position.
    async fn feed_shards(
        &self,
        mut stripes: StripeReader,
        mut outputs: Vec<Output>,
    ) -> Result<Option<usize>, CodingError> {
        let mut encoder = ShardEncoder::new(stripes.layout, self.content.crc.0)?;
        for stripe in 0..stripes.layout.blocks() {
            let data = self.read_paced(&mut stripes, stripe).await?;
            let blocks = encoder.push(&data)?;
            for (position, output) in outputs.iter_mut().enumerate() {
                let block = blocks[output.index].clone();
                if output.writer.write(block).await.is_err() {
                    return Ok(Some(position));
                }
            }
        }
        stripes.finish(self).await?;
        let ends = encoder.finish()?;
        for (position, mut output) in outputs.into_iter().enumerate() {
            let end = &ends[output.index];
            output.checksum.get_or_init(|| Crc64(end.crc));
            if output.writer.write(end.tail.clone()).await.is_err() {
                return Ok(Some(position));
            }
        }
        Ok(None)
    }

    /// The reader reports damaged shards itself. A put that stops reading returns its own error.
    /// Without a `writer`, only checks that the shards give the blob.
    pub(super) async fn feed_replica(
        &self,
        shards: Vec<Replica>,
        mut writer: Option<BodyWriter>,
    ) -> Result<(), CodingError> {
        let stored = self.content.stored;
        let mut left = stored;
        let mut crc = Crc64Nvme::new();
        let coding = shards
            .iter()
            .find_map(Replica::coding)
            .ok_or(ShardError::NotAShard)?;
        let reader = &self.shared.reader;
        let open = |start: u64| reader.open_shards(self.blob, self.content, coding, &shards, start..stored);
        let mut source = open(0)?;
        let mut has_advanced = false;
        loop {
            let piece = match source.next().await {
                Ok(Some(piece)) => piece,
                Ok(None) => break,
                // A stream stops using a shard after a few corrupt blocks. Resume as a client would.
                Err(_) if has_advanced => {
                    source = open(stored - left)?;
                    has_advanced = false;
                    continue;
                }
                Err(error) => return Err(read_failed(error)),
            };
            has_advanced = true;
            crc.update(&piece);
            left = left.saturating_sub(piece.len() as u64);
            if left == 0 && crc.value() != self.content.crc.0 {
                return Err(CodingError::Undecodable("checksum mismatch".to_owned()));
            }
            self.admit(piece.len()).await?;
            if let Some(writer) = &mut writer
                && writer.write(piece).await.is_err()
            {
                break;
            }
        }
        Ok(())
    }

    async fn read_paced(&self, stripes: &mut StripeReader, stripe: u64) -> Result<Vec<Bytes>, CodingError> {
        let data = stripes.read(self, stripe).await?;
        let length = data.iter().map(Bytes::len).sum();
        self.admit(length).await?;
        // A source in memory never yields.
        tokio::task::yield_now().await;
        Ok(data)
    }

    pub(super) async fn admit(&self, bytes: usize) -> Result<(), CodingError> {
        self.pacer.admit(bytes as u64).await.map_err(read_failed)
    }
}

pub(super) fn read_failed(error: impl std::error::Error + Send + Sync + 'static) -> CodingError {
    CodingError::Read(std::io::Error::other(error).into())
}
