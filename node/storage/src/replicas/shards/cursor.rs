//! One get of one shard.

use std::ops::Range;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use node_backend::meter::charged_as_caller;
use node_backend::{ByteRange, Download, Error, ErrorKind, GetOptions, Operation, ReadBody, Result};
use node_crypto::shard::{BLOCK_LEN, STORED_BLOCK_LEN, ShardLayout};
use tokio::task::JoinHandle;
use tracing::Instrument;

use super::ShardFile;

/// Reads consecutive blocks of a shard. The get runs in its own task, so several cursors wait for their responses
/// concurrently.
#[derive(Debug)]
pub struct ShardCursor {
    layout: ShardLayout,
    file: ShardFile,
    response: Option<JoinHandle<Result<Download>>>,
    body: ReadBody,
    buffered: Bytes,
    /// The offset of `buffered` in the shard.
    offset: u64,
    requested: u64,
}

impl ShardCursor {
    /// Sends a get for `blocks`, which must not be empty.
    pub fn blocks(layout: ShardLayout, file: ShardFile, blocks: Range<u64>) -> Self {
        Self::send(layout, file, layout.stored_blocks(blocks))
    }

    /// Sends a get for exactly `range` of the shard's piece, for [`next_unchecked`](Self::next_unchecked).
    pub(super) fn unchecked(layout: ShardLayout, file: ShardFile, range: Range<u64>) -> Self {
        let stored = |offset: u64| offset / BLOCK_LEN * STORED_BLOCK_LEN + offset % BLOCK_LEN;
        Self::send(layout, file, stored(range.start)..stored(range.end - 1) + 1)
    }

    fn send(layout: ShardLayout, file: ShardFile, stored: Range<u64>) -> Self {
        let backend = Arc::clone(&file.backend);
        let key = file.key.clone();
        let range = ByteRange::new(stored.start, stored.end - stored.start);
        let get = async move { backend.get(&key, GetOptions { range }).await };
        Self {
            layout,
            file,
            response: Some(tokio::spawn(charged_as_caller(get.in_current_span()))),
            body: ReadBody::from_bytes(Bytes::new()),
            buffered: Bytes::new(),
            offset: stored.start,
            requested: stored.end - stored.start,
        }
    }

    /// Waits for the response.
    pub(super) async fn ready(&mut self) -> Result<()> {
        if let Some(response) = self.response.take() {
            let download = response.await.map_err(|_| self.interrupted())??;
            let length = download.body.length();
            if length != self.requested {
                return Err(self
                    .file
                    .corrupt(format!("received {length} bytes, requested {}", self.requested)));
            }
            self.body = download.body;
        }
        Ok(())
    }

    /// The next block, verified and without its checksum.
    ///
    /// # Errors
    /// The backend failed, or the block is corrupt.
    pub async fn next_block(&mut self) -> Result<Bytes> {
        let block = self.offset / STORED_BLOCK_LEN;
        let end = self.layout.stored_blocks(block..block + 1).end;
        let mut stored = self.take(end - self.offset).await?;
        if self.offset < end {
            let mut joined = BytesMut::with_capacity(stored.len() + (end - self.offset) as usize);
            joined.extend_from_slice(&stored);
            while self.offset < end {
                let part = self.take(end - self.offset).await?;
                joined.extend_from_slice(&part);
            }
            stored = joined.freeze();
        }
        let checked = self.layout.check_block(self.file.index, block, stored);
        checked.map_err(|error| self.file.corrupt(error.to_string()))
    }

    /// The next bytes of the piece. Skips the checksums.
    pub(super) async fn next_unchecked(&mut self) -> Result<Bytes> {
        loop {
            let within = self.offset % STORED_BLOCK_LEN;
            if within < BLOCK_LEN {
                return self.take(BLOCK_LEN - within).await;
            }
            self.take(STORED_BLOCK_LEN - within).await?;
        }
    }

    /// Up to `limit` bytes, without copying.
    async fn take(&mut self, limit: u64) -> Result<Bytes> {
        if self.buffered.is_empty() {
            self.ready().await?;
            let next = self.body.next().await;
            self.buffered = next.ok_or_else(|| self.file.corrupt("the shard is truncated".to_owned()))??;
        }
        let len = self.buffered.len().min(limit as usize);
        self.offset += len as u64;
        Ok(self.buffered.split_to(len))
    }

    fn interrupted(&self) -> Error {
        Error::new(ErrorKind::Unavailable, Operation::Get, self.file.backend.name()).with_key(&self.file.key)
    }
}
