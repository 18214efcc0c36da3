//! Decides which reads use the chunk store, and opens their pieces on it.
//!
//! A stream uses the store only if its caller passes a `ChunkAccess`, which jobs never have. Every lookup is made by an
//! open stream, and so after the blob's data key was unwrapped.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use node_backend::Taken;
use raft_types::BlobId;
use raft_types::records::{Replica, ReplicaState, Suite};

use super::chunk_recorder::ChunkRecorder;
use super::chunk_source::{ChunkSource, LARGE_BUFFERS, Savings};
use super::counters::{count_miss, count_opened};
use super::{BlobReader, OpenSource, PieceStream};
use crate::replicas::read::chunks::ChunkStore;
use crate::replicas::read::pieces::{OpenError, PieceOpener, PieceRead};

/// One read fills at most the capacity divided by this, so that one large object does not evict all others.
const FILL_DIVISOR: u64 = 8;

/// One read's use of the chunk store. Its pieces hold clones.
#[derive(Debug, Clone)]
pub(crate) struct ChunkAccess {
    store: Arc<dyn ChunkStore>,
    /// The bytes that the read may still put.
    fill_left: Arc<AtomicU64>,
}

impl ChunkAccess {
    /// Offers a verified chunk. `None` if the read has used up its share of the store.
    pub(super) fn put(&self, blob: BlobId, number: u32, chunk: Bytes) -> Option<()> {
        let debit = |left: u64| left.checked_sub(chunk.len() as u64);
        self.fill_left.try_update(Relaxed, Relaxed, debit).ok()?;
        self.store.put(blob, number.into(), chunk);
        Some(())
    }
}

/// The start of a piece, as far as the chunk store has it. It never reads a backend.
#[derive(Debug)]
pub(crate) struct CachedPrefix(Box<PieceStream>);

impl CachedPrefix {
    /// The memory that [`use_large_buffers`](Self::use_large_buffers) needs.
    pub(crate) const LARGE_BUFFERS: u64 = LARGE_BUFFERS;

    /// Looks up larger batches further ahead, within `memory`.
    pub(crate) fn use_large_buffers(&mut self, memory: Taken) {
        if let OpenSource::Chunks(source) = &mut self.0.source {
            source.large_buffers = Some(memory);
        }
    }

    /// The next verified plaintext; `None` at the end of the piece, or at a missing or damaged chunk.
    pub(crate) async fn next(&mut self) -> Option<Bytes> {
        self.0.next_from_chunks().await
    }

    /// The part of the piece that has not been returned, if there is one.
    pub(crate) fn into_rest(self) -> Option<PieceRead> {
        let position = self.0.decoder.position();
        let mut rest = self.0.piece;
        rest.range.start = position;
        (!rest.range.is_empty()).then_some(rest)
    }
}

impl BlobReader {
    /// The access of one client's read or copy source; `None` while the store is off.
    pub(crate) fn chunk_access(&self) -> Option<ChunkAccess> {
        let store = self.chunks.as_ref()?;
        let capacity = store.capacity();
        (capacity > 0).then(|| ChunkAccess {
            store: Arc::clone(store),
            fill_left: Arc::new(AtomicU64::new(capacity / FILL_DIVISOR)),
        })
    }

    /// Whether the piece may be in the chunk store. Only ciphertext may reach a disk or a peer.
    pub(crate) fn stores_chunks_of(&self, piece: &PieceRead) -> bool {
        piece.content.frame.suite == Suite::Aes256Gcm
            && !piece.range.is_empty()
            && self.is_only_at_providers(piece)
    }

    /// Whether no attached disk keeps a replica or shard. A backend that is not attached may be a provider that has been
    /// down since this node started.
    pub(super) fn is_only_at_providers(&self, piece: &PieceRead) -> bool {
        let is_on_disk = |replica: &Replica| {
            let attached = self.backends.get(replica.backend);
            replica.state != ReplicaState::Removing
                && attached.is_some_and(|attached| !self.backends.is_provider(&attached))
        };
        !piece.replicas.iter().any(is_on_disk)
    }

    /// Opens the piece on the chunk store alone. `None` if its first chunk is not there.
    pub(crate) async fn open_cached_prefix(
        self: &Arc<Self>,
        piece: PieceRead,
        opener: PieceOpener<'_>,
        chunks: &ChunkAccess,
    ) -> Result<Option<CachedPrefix>, OpenError> {
        let mut stream = Box::new(self.open_uncounted(piece, opener)?);
        let savings = Savings::new(stream.best_account());
        stream.start_on_chunks(chunks, Some(savings));
        if !stream.has_next_chunk().await {
            return Ok(None);
        }
        count_opened(&stream.piece);
        Ok(Some(CachedPrefix(stream)))
    }

    /// Whether the chunk store has the whole piece intact. This reads and verifies it, and counts no hit.
    pub(crate) async fn has_all_chunks(
        self: &Arc<Self>,
        piece: PieceRead,
        opener: PieceOpener<'_>,
        chunks: &ChunkAccess,
    ) -> Result<bool, OpenError> {
        let mut stream = Box::new(self.open_uncounted(piece, opener)?);
        stream.start_on_chunks(chunks, None);
        while stream.next_from_chunks().await.is_some() {
            tokio::task::coop::consume_budget().await;
        }
        Ok(stream.decoder.is_complete())
    }
}

impl PieceStream {
    /// Starts on the chunk store if the piece may be there, and records the chunks that come from elsewhere.
    pub(crate) fn through_chunks(mut self, chunks: Option<ChunkAccess>) -> Self {
        if let Some(chunks) = chunks {
            self.start_on_chunks(&chunks, Some(Savings::new(self.best_account())));
            if matches!(self.source, OpenSource::Chunks(_)) {
                self.recorder = Some(Box::new(ChunkRecorder::new(chunks, self.piece.blob)));
            }
        }
        self
    }

    /// Like [`through_chunks`](Self::through_chunks), for a piece whose first chunk is known to be missing.
    pub(crate) fn after_chunk_miss(mut self, chunks: Option<ChunkAccess>) -> Self {
        if let Some(chunks) = chunks.filter(|_| self.reader.stores_chunks_of(&self.piece)) {
            count_miss();
            self.recorder = Some(Box::new(ChunkRecorder::new(chunks, self.piece.blob)));
        }
        self
    }

    /// Whether the chunk store has served the whole piece.
    pub(crate) fn was_served_from_chunks(&self) -> bool {
        matches!(self.source, OpenSource::Chunks(_)) && self.decoder.is_complete()
    }

    fn start_on_chunks(&mut self, chunks: &ChunkAccess, savings: Option<Savings>) {
        if self.reader.stores_chunks_of(&self.piece) {
            let chunk_bytes = self.decoder.map().layout().chunk().bytes() as u64;
            let source = ChunkSource::new(Arc::clone(&chunks.store), self.piece.blob, chunk_bytes, savings);
            self.source = OpenSource::Chunks(Box::new(source));
        }
    }
}
