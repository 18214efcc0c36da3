//! Reads a piece through the memory tier of the read cache.

use std::sync::Arc;

use node_backend::Operation;
use node_backend::meter::{charged_as_caller, cost};
use node_common::names;
use tokio::sync::oneshot;

use super::counters::{count_miss, count_saved};
use super::{BlobReader, ChunkAccess, OpenSource, PieceStream, ReadError};
use crate::replicas::read::cache::{CacheKey, CachedRange, ReadCache};
use crate::replicas::read::pieces::{OpenError, PieceOpener, PieceRead};
use crate::usage::Account;

/// The cache holds whole chunks, or whole frames of a compressed blob, so the range is widened to those.
fn cache_key(piece: &PieceRead) -> CacheKey {
    let unit = piece.unit();
    let start = piece.range.start / unit * unit;
    let end = piece.range.end.next_multiple_of(unit).min(piece.content.size);
    CacheKey {
        blob: piece.blob,
        range: start..end,
    }
}

impl BlobReader {
    /// Replaces the memory tier, or turns it off. Reads in progress keep the entries that they have.
    pub fn set_cache(&self, cache: Option<ReadCache>) {
        let old = std::mem::replace(&mut *self.cache.write(), cache.map(Arc::new));
        if old.is_some() {
            metrics::gauge!(names::CACHE_SIZE).set(0.0);
            metrics::gauge!(names::CACHE_ENTRIES).set(0.0);
        }
    }

    /// Whether a client's read of `length` bytes uses the memory tier.
    pub(crate) fn caches(&self, length: u64) -> bool {
        let cache = self.cache.read();
        cache.as_ref().is_some_and(|cache| cache.admits(length))
    }

    /// The memory tier, if it caches the piece's blob.
    fn cache_for(&self, piece: &PieceRead) -> Option<Arc<ReadCache>> {
        let cache = self.cache.read().clone()?;
        (cache.includes_disks || self.is_only_at_providers(piece)).then_some(cache)
    }

    /// Whether the memory tier has the piece.
    pub(crate) fn is_cached(&self, piece: &PieceRead) -> bool {
        self.cache_for(piece).is_some_and(|cache| {
            cache.has_in_memory(&cache_key(piece), piece.content.size)
                || self.in_blocks(&cache, piece).is_some()
        })
    }

    fn in_blocks(&self, cache: &ReadCache, piece: &PieceRead) -> Option<CachedRange> {
        let block = self.backends.extra_requests().sizes().read_ahead_block;
        cache.in_blocks(&cache_key(piece), piece.content.size, block)
    }

    /// Like [`open`](Self::open), through the memory tier and then `chunks`. A piece that the memory tier cannot hold
    /// now is streamed.
    pub(crate) async fn open_cached(
        self: &Arc<Self>,
        piece: PieceRead,
        opener: PieceOpener<'_>,
        chunks: Option<ChunkAccess>,
    ) -> Result<PieceStream, OpenError> {
        // This unwraps the data key, so nothing is looked up for a read whose key is unavailable.
        let mut stream = self.open(piece, opener)?;
        let Some(cache) = self.cache_for(&stream.piece) else {
            return Ok(stream.through_chunks(chunks));
        };

        // Look in memory, and otherwise let the cache load the range through a second stream.
        let key = cache_key(&stream.piece);
        let mut cached = cache
            .in_memory(&key, stream.piece.content.size)
            .or_else(|| self.in_blocks(&cache, &stream.piece));
        if cached.is_none() {
            let widened = PieceRead {
                range: key.range.clone(),
                ..stream.piece.clone()
            };
            let (on_failure, mut failure) = oneshot::channel();
            let fill = Box::pin(
                self.open_uncounted(widened, opener)?
                    .fill(chunks.clone(), on_failure),
            );
            let fill = charged_as_caller(fill);
            cached = Box::pin(cache.load(&key, fill)).await;
            if let Ok(failed) = failure.try_recv() {
                // Trying the same replicas again would double the requests and the time until the error.
                stream.candidates = failed.candidates;
                stream.retries = failed.retries;
                stream.last_error = failed.last_error;
                return Ok(stream);
            }
        }
        let Some(cached) = cached else {
            return Ok(stream.after_memory_miss(chunks));
        };

        if cached.is_hit {
            let stored = stream.decoder.map().stored();
            let saved = cost(Operation::Get, stored.end - stored.start);
            count_saved(stream.best_account().as_deref(), saved);
        }

        // Serve the requested part of the widened range.
        let skip = (stream.piece.range.start - key.range.start) as usize;
        let wanted = skip..skip + stream.piece.length() as usize;
        stream.source = OpenSource::Cache(cached.bytes.slice(wanted));
        Ok(stream)
    }
}

impl PieceStream {
    /// The account of the backend that the next get would go to.
    pub(super) fn best_account(&self) -> Option<Arc<Account>> {
        let best = self.candidates.best().or(self.candidates.shards.first())?;
        self.reader.backends.account(best.backend)
    }

    /// Continues with the chunk store, or counts the miss if the piece cannot be there.
    fn after_memory_miss(self, chunks: Option<ChunkAccess>) -> Self {
        let stream = self.through_chunks(chunks);
        if !matches!(stream.source, OpenSource::Chunks(_)) {
            count_miss();
        }
        stream
    }

    /// Reads the whole piece for the memory tier. If that fails, sends itself to `on_failure`.
    async fn fill(
        self,
        chunks: Option<ChunkAccess>,
        on_failure: oneshot::Sender<Box<Self>>,
    ) -> Option<Vec<u8>> {
        let mut stream = Box::new(self.after_memory_miss(chunks));
        let mut plaintext = Vec::with_capacity(stream.piece.length() as usize);
        loop {
            match stream.next().await {
                Ok(Some(bytes)) => plaintext.extend_from_slice(&bytes),
                Ok(None) => return Some(plaintext),
                Err(ReadError::Replicas { last, .. }) => {
                    stream.last_error = last;
                    let _ = on_failure.send(stream);
                    return None;
                }
                Err(ReadError::Open(_)) => return None,
            }
        }
    }
}
