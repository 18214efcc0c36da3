//! Reads a piece from the chunk store, up to the first chunk that is missing or damaged.
//!
//! Chunks are looked up in aligned batches. Once a batch has hit, tasks look up the next ones while it is decoded, so
//! a miss costs one lookup. The batches use the memory that the read has reserved for the buffers of a get.
//!
//! A damaged entry is removed. It is no evidence about any replica, and a hit is none about any backend.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use node_backend::{Taken, budget};
use raft_types::BlobId;
use raft_types::records::Counts;
use tokio::task::JoinSet;

use super::counters::count_saved;
use super::{OpenSource, PieceStream};
use crate::replicas::read::chunks::ChunkStore;
use crate::usage::Account;

/// The bytes in a batch. Three fit the buffers of a get.
const BATCH: u64 = 256 << 10;

/// The bytes in a batch of a read that has spare memory.
const LARGE_BATCH: u64 = 1 << 20;

/// The memory for all batches of such a read.
pub(super) const LARGE_BUFFERS: u64 = 4 * LARGE_BATCH;

/// The lookups of one piece.
#[derive(Debug)]
pub(super) struct ChunkSource {
    store: Arc<dyn ChunkStore>,
    blob: BlobId,
    /// The plaintext bytes in a full chunk.
    chunk_bytes: u64,
    /// The decoder's next chunks.
    ready: VecDeque<Bytes>,
    /// Consecutive lookups of later chunks. A gap precedes them if the store has returned less than a batch.
    lookups: VecDeque<Lookup>,
    /// The end of the chunks that have been requested.
    requested: u64,
    pub(super) large_buffers: Option<Taken>,
    /// `None` if no client gets the bytes.
    savings: Option<Savings>,
}

/// Dropping it cancels the lookup.
#[derive(Debug)]
struct Lookup {
    numbers: Range<u64>,
    task: JoinSet<Vec<Bytes>>,
}

/// What the chunks of one piece have saved. It is counted when it is dropped, so also after a miss or a disconnect.
#[derive(Debug)]
pub(super) struct Savings {
    account: Option<Arc<Account>>,
    saved: Counts,
}

impl Savings {
    pub(super) fn new(account: Option<Arc<Account>>) -> Self {
        Self {
            account,
            saved: Counts::default(),
        }
    }
}

impl Drop for Savings {
    fn drop(&mut self) {
        if self.saved.egress > 0 {
            count_saved(self.account.as_deref(), self.saved);
        }
    }
}

impl ChunkSource {
    pub(super) fn new(
        store: Arc<dyn ChunkStore>,
        blob: BlobId,
        chunk_bytes: u64,
        savings: Option<Savings>,
    ) -> Self {
        Self {
            store,
            blob,
            chunk_bytes,
            ready: VecDeque::new(),
            lookups: VecDeque::new(),
            requested: 0,
            large_buffers: None,
            savings,
        }
    }

    /// Waits until the first of the `remaining` chunks is ready, and returns `false` if it is missing.
    async fn fetch(&mut self, remaining: Range<u32>) -> bool {
        if !self.ready.is_empty() || remaining.is_empty() {
            return !self.ready.is_empty();
        }
        let first = u64::from(remaining.start);
        let end = u64::from(remaining.end);
        let (batch, buffers) = match self.large_buffers {
            Some(_) => (LARGE_BATCH, LARGE_BUFFERS),
            None => (BATCH, budget::streamed_get()),
        };
        let chunk = self.chunk_bytes;
        let per_batch = (batch / chunk).max(1);
        let batch_from = |start: u64| start..(start + 1).next_multiple_of(per_batch).min(end);

        // Take the lookup that starts at this chunk, or make one.
        let started = self.lookups.pop_front_if(|lookup| lookup.numbers.start == first);
        let (numbers, mut found) = match started {
            Some(mut lookup) => {
                let found = lookup.task.join_next().await.and_then(Result::ok);
                (lookup.numbers, found.unwrap_or_default())
            }
            None => {
                let numbers = match self.lookups.front() {
                    Some(later) => first..later.numbers.start,
                    None => {
                        self.requested = batch_from(first).end;
                        first..self.requested
                    }
                };
                (numbers.clone(), self.store.get(self.blob, numbers).await)
            }
        };
        found.truncate((numbers.end - numbers.start) as usize);
        if found.is_empty() {
            return false;
        }
        self.ready = found.into();

        // Look up the next batches while this one is decoded.
        let ahead = (buffers / batch.max(chunk)).saturating_sub(1).max(1);
        while self.requested < end && (self.lookups.len() as u64) < ahead {
            self.start_lookup(batch_from(self.requested));
        }
        true
    }

    fn start_lookup(&mut self, numbers: Range<u64>) {
        let store = Arc::clone(&self.store);
        let blob = self.blob;
        let wanted = numbers.clone();
        let mut task = JoinSet::new();
        task.spawn(async move { store.get(blob, wanted).await });
        self.requested = numbers.end;
        self.lookups.push_back(Lookup { numbers, task });
    }

    /// Counts `stored` verified bytes, and the get if they complete the piece.
    fn note_served(&mut self, stored: u64, is_complete: bool) {
        if let Some(savings) = &mut self.savings {
            savings.saved.egress += stored;
            savings.saved.get = is_complete.into();
        }
        if is_complete {
            // The caller may keep the stream for as long as its client takes the last bytes.
            self.savings = None;
            self.large_buffers = None;
        }
    }
}

impl PieceStream {
    /// Whether the stream is on the chunk store, which has an entry for the next chunk.
    pub(super) async fn has_next_chunk(&mut self) -> bool {
        match &mut self.source {
            OpenSource::Chunks(source) => source.fetch(self.decoder.remaining_chunks()).await,
            _ => false,
        }
    }

    /// The next verified plaintext from the chunk store; `None` at the end of the piece, or at a missing or damaged
    /// chunk.
    pub(super) async fn next_from_chunks(&mut self) -> Option<Bytes> {
        let OpenSource::Chunks(source) = &mut self.source else {
            return None;
        };
        self.decoder.skip_header();

        // The previous chunk may hold further compressed frames.
        let mut next = self.decoder.push(&mut Bytes::new()).ok()?;
        let mut served = 0;
        while next.is_none() && source.fetch(self.decoder.remaining_chunks()).await {
            let number = self.decoder.remaining_chunks().start;
            let stored = self.decoder.map().layout().stored_chunk(number);
            let mut chunk = source.ready.pop_front()?;
            // The decoder would join an entry of another length with its neighbour.
            let decoded = (chunk.len() as u64 == stored.end - stored.start)
                .then(|| self.cipher_time.measure(|| self.decoder.push(&mut chunk)));
            let Some(Ok(plaintext)) = decoded else {
                tracing::debug!(blob = %source.blob, chunk = number, "removing a damaged chunk from the cache");
                source.store.remove(source.blob, number.into());
                return None;
            };
            served += stored.end - stored.start;
            next = plaintext;
        }
        if next.is_some() {
            source.note_served(served, self.decoder.is_complete());
        }
        next
    }
}
