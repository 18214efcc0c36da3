//! Reads a piece from shards.
//!
//! The decoder verifies every chunk, so the blocks of data shards are checked only after a chunk has failed.

use std::sync::Arc;

use bytes::Bytes;
use node_backend::Taken;
use node_crypto::shard::ShardError;
use raft_types::records::Replica;

use super::counters::count_damage;
use super::stepwise::reserve_source;
use super::{OpenSource, PieceStream, ReplicaError};
use crate::replicas::read::shards::{ShardReadError, ShardStream};

/// The shards of one coding, being read.
#[derive(Debug)]
pub(super) struct CodedSource {
    stream: ShardStream,
    /// Stored bytes that have been received but not decoded yet.
    buffered: Bytes,
    _memory: Option<Taken>,
}

impl PieceStream {
    /// Whether the next bytes come from shards. A healthy replica on site is preferred, because it takes one request.
    pub(super) fn reads_shards(&self) -> bool {
        if self.candidates.shards.is_empty() || matches!(self.source, OpenSource::Replica(_)) {
            return false;
        }
        matches!(self.source, OpenSource::Shards(_))
            || self
                .candidates
                .best()
                .is_none_or(|best| !self.reader.is_healthy(best) || self.reader.is_offsite(best))
    }

    pub(super) async fn prefetch_shards(&mut self) {
        if let Ok(Some(mut source)) = self.take_or_open_coded().await {
            source.stream.prefetch().await;
            self.source = OpenSource::Shards(source);
        }
    }

    /// The next verified plaintext, from the coding of the best shard.
    pub(super) async fn next_from_shards(&mut self) -> Result<Option<Bytes>, ReplicaError> {
        let Some(mut source) = self.take_or_open_coded().await? else {
            return Ok(None);
        };
        loop {
            // Return a chunk if the received bytes complete one.
            match self.decode(&mut source.buffered) {
                Ok(Some(bytes)) => {
                    self.source = OpenSource::Shards(source);
                    raft::failpoint::reach(&["cp_p10"]).await;
                    return Ok(Some(bytes));
                }
                Ok(None) => {}
                Err(error) => {
                    // Read the chunk again with the blocks checked, which finds the corrupt shard.
                    count_damage(&self.piece);
                    if !self
                        .resume_range()
                        .is_some_and(|range| source.stream.restart_checked(range))
                    {
                        return Err(error.into());
                    }
                }
            }

            // Wait for more bytes.
            let Some(bytes) = source.stream.next().await? else {
                self.decoder.finish()?;
                return Ok(None);
            };
            self.record(&bytes);
            source.buffered = bytes;
        }
    }

    /// Sets aside the coding that has failed.
    pub(super) fn note_shard_failure(&mut self, error: ReplicaError) {
        let failed = self.candidates.shards.first().and_then(Replica::coding);
        for shard in std::mem::take(&mut self.candidates.shards) {
            if shard.coding() == failed {
                self.set_aside(shard);
            } else {
                self.candidates.shards.push(shard);
            }
        }
        self.last_error = Some(error);
    }

    /// The open source, or a new one where the last source left off; `None` when nothing is left to read.
    async fn take_or_open_coded(&mut self) -> Result<Option<Box<CodedSource>>, ReplicaError> {
        if let Some(source) = self.source.take_shards() {
            return Ok(Some(source));
        }
        let Some(range) = self.resume_range() else {
            return Ok(None);
        };
        self.candidates
            .tried
            .extend(self.candidates.shards.iter().map(Replica::address));
        let coding = self
            .candidates
            .shards
            .first()
            .and_then(Replica::coding)
            .ok_or(ShardReadError::Invalid(ShardError::NotAShard))?;
        let memory = reserve_source(self.stepwise.share.clone(), self.piece.decoding_memory()).await?;
        let stream = self
            .reader
            .open_shards(
                self.piece.blob,
                &self.piece.content,
                coding,
                &self.candidates.shards,
                range,
            )
            .map_err(ShardReadError::from)?;
        Ok(Some(Box::new(CodedSource {
            stream: stream.unchecked().hedged(Arc::clone(&self.reader)),
            buffered: Bytes::new(),
            _memory: memory,
        })))
    }
}
