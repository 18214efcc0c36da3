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
use super::{PieceStream, ReplicaError};
use crate::replicas::shards::{ShardReadError, ShardStream};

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
        if self.shards.is_empty() || self.source.is_some() {
            return false;
        }
        self.coded.is_some()
            || self
                .untried
                .last()
                .is_none_or(|best| !self.reader.is_healthy(best) || self.reader.is_offsite(best))
    }

    pub(super) async fn prefetch_shards(&mut self) {
        if let Ok(Some(mut source)) = self.take_coded().await {
            source.stream.prefetch().await;
            self.coded = Some(source);
        }
    }

    /// The next verified plaintext, from the coding of the best shard.
    pub(super) async fn next_from_shards(&mut self) -> Result<Option<Bytes>, ReplicaError> {
        let Some(mut source) = self.take_coded().await? else {
            return Ok(None);
        };
        loop {
            match self
                .cipher_time
                .measure(|| self.decoder.push(&mut source.buffered))
            {
                Ok(Some(bytes)) => {
                    self.coded = Some(source);
                    raft::failpoint::reach(&["cp_p10"]).await;
                    return Ok(Some(bytes));
                }
                Ok(None) => {}
                Err(error) => {
                    count_damage(&self.piece);
                    if !self
                        .resume()
                        .is_some_and(|range| source.stream.restart_checked(range))
                    {
                        return Err(error.into());
                    }
                }
            }
            let Some(bytes) = source.stream.next().await? else {
                self.decoder.finish()?;
                return Ok(None);
            };
            if let Some(recording) = &mut self.recording {
                recording.extend_from_slice(&bytes);
            }
            source.buffered = bytes;
        }
    }

    /// Sets aside the coding that has failed.
    pub(super) fn note_shard_failure(&mut self, error: ReplicaError) {
        let failed = self.shards.first().and_then(Replica::coding);
        for shard in std::mem::take(&mut self.shards) {
            if shard.coding() == failed {
                self.set_aside(shard);
            } else {
                self.shards.push(shard);
            }
        }
        self.last = Some(error);
    }

    /// The open source, or a new one where the last source left off; `None` when nothing is left to read.
    async fn take_coded(&mut self) -> Result<Option<Box<CodedSource>>, ReplicaError> {
        if self.coded.is_some() {
            return Ok(self.coded.take());
        }
        let Some(range) = self.resume() else {
            return Ok(None);
        };
        self.tried.extend(self.shards.iter().map(Replica::address));
        let coding = self
            .shards
            .first()
            .and_then(Replica::coding)
            .ok_or(ShardReadError::Invalid(ShardError::NotAShard))?;
        let memory = reserve_source(self.share.clone(), self.piece.decoding_memory()).await?;
        let stream = self
            .reader
            .open_shards(self.piece.blob, &self.piece.content, coding, &self.shards, range)
            .map_err(ShardReadError::from)?;
        Ok(Some(Box::new(CodedSource {
            stream: stream.unchecked().hedged(Arc::clone(&self.reader)),
            buffered: Bytes::new(),
            _memory: memory,
        })))
    }
}
