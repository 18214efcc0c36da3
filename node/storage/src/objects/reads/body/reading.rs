//! Reads the pieces of one range of an object in order. A piece is a range of one blob.
//!
//! # States of a piece
//! 1. Unopened: no get has been sent. The piece can still be split (`unopened`).
//! 2. Started: a task has sent its get before its turn. The task either reads a *parallel range* into memory
//!    (`parallel`), or only waits for the response, which is a *prefetch* (`prefetch`). A piece may skip this state.
//! 3. Current: its turn has come, and `next_chunk` returns its chunks. An unopened piece is first read from the chunk
//!    store, and becomes unopened again at the first miss (`cached`).
//!
//! # Invariant
//! The bytes that have not been returned are those of `current`, `started` and `unopened`, in that order. Each byte is
//! in exactly one of them, and pieces move only between the adjacent ends. `started` never has ranges and prefetches
//! together: a range starts only while no piece is prefetched, and a prefetch only once every range was claimed.
//!
//! A caller that has a loan may take the current stream for a batch (`decrypt_pipeline`). It puts the stream back
//! before it asks for the next chunk.
//!
//! # Failures
//! - A started piece never fails the read before its turn. If it was preempted, or has failed or given up its memory,
//!   its missing bytes are requested in its turn.
//! - The current stream fails over between replicas. When none is left, the blob is looked up again, and a client's
//!   download that has begun retries after a pause. Only then does the read end with an error.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use api_s3::port::Error;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use raft_machine::queries;

use super::buffered_range::{BufferedChunks, BufferedRange};
use super::parallel::ParallelRanges;
use super::prefetch::{PrefetchWindow, PrefetchedPiece};
use super::slow_start::SlowStart;
use super::unopened::UnopenedBytes;
use crate::keys::KeySet;
use crate::metadata::RequestView;
use crate::objects::errors::{read_failed, state_fault};
use crate::objects::reads::source::ContentSource;
use crate::replicas::{CachedPrefix, ChunkAccess, PieceRead, PieceStream, ReadError};

/// The most pieces that are started before their turn. Sixteen 8 MiB parts hide 130 ms at 1 GB/s.
pub(super) const MAX_STARTED: usize = 16;

/// One read in progress.
pub(super) struct Reading {
    pub(super) source: ContentSource,
    /// A bucket's keys are deleted with it, and a running read may still need them for its later blobs.
    keys: Arc<KeySet>,

    // The unread bytes, in order.
    pub(super) current: CurrentPiece,
    pub(super) started: VecDeque<StartedPiece>,
    pub(super) unopened: UnopenedBytes,

    // These decide when pieces are started, and hold none.
    pub(super) parallel: ParallelRanges,
    pub(super) prefetch_window: PrefetchWindow,
    /// Set until an open-ended read has opened its last short get.
    pub(super) slow_start: Option<SlowStart>,

    /// Whether the read uses the memory tier of the cache.
    pub(super) uses_cache: bool,
    /// Set if the read uses the chunk store.
    pub(super) chunks: Option<ChunkAccess>,
    /// Whether the chunk store lacks the start of the first unopened piece.
    pub(super) has_missed: bool,
    /// Whether each get from a disk fetches one chunk, and nothing is prefetched.
    pub(super) is_stepwise: bool,
    /// Whether the read has reserved only its floor.
    pub(super) has_floor: bool,
    /// Whether the first chunk is out, so that a failure would break the body instead of being a status.
    has_begun: bool,
}

/// The piece whose turn it is. All fields are empty between two pieces.
#[derive(Default)]
pub(super) struct CurrentPiece {
    /// The chunks that a parallel range has read before its turn.
    pub(super) buffered: BufferedChunks,
    /// Continues after those chunks.
    pub(super) stream: Option<PieceStream>,
    /// Set instead of the others while the chunk store serves the piece. No piece is started meanwhile.
    pub(super) cached: Option<CachedPrefix>,
}

/// A piece whose get was sent before its turn.
pub(super) enum StartedPiece {
    Range(BufferedRange),
    Prefetched(PrefetchedPiece),
}

impl StartedPiece {
    pub(super) fn piece(&self) -> &PieceRead {
        match self {
            Self::Range(range) => &range.piece,
            Self::Prefetched(prefetched) => &prefetched.piece,
        }
    }
}

impl Reading {
    /// A read of `range` of the object. No blob is looked up yet.
    pub(super) fn new(source: ContentSource, range: Range<u64>) -> Self {
        Self {
            keys: source.keys.current(),
            uses_cache: source.may_cache && source.reader.caches(range.end - range.start),
            chunks: source.may_cache.then(|| source.reader.chunk_access()).flatten(),
            has_missed: false,
            source,
            current: CurrentPiece::default(),
            started: VecDeque::new(),
            unopened: UnopenedBytes::new(range),
            parallel: ParallelRanges::default(),
            prefetch_window: PrefetchWindow::default(),
            slow_start: None,
            is_stepwise: false,
            has_floor: false,
            has_begun: false,
        }
    }

    /// The next verified chunk; `None` at the end of the read.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.parallel.is_on() {
            Box::pin(self.next_in_parallel()).await
        } else {
            self.next_chunk().await
        }
    }

    /// Returns the next chunk of the current piece, and moves on to the next piece when that one ends. It may prefetch,
    /// but starts no parallel range.
    pub(super) async fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            // First the chunks that the current piece already has in memory.
            if let Some(chunk) = self.current.buffered.pop() {
                return Ok(Some(chunk));
            }

            // Or the chunk store, up to the first miss.
            if let Some(cached) = &mut self.current.cached {
                if let Some(bytes) = Box::pin(cached.next()).await {
                    self.has_begun = true;
                    return Ok(Some(bytes));
                }
                self.close_cached_prefix();
            }

            // Then its stream. An error means that every known replica has failed.
            if let Some(stream) = &mut self.current.stream {
                stream.set_stepwise(self.is_stepwise);
                match stream.next().await {
                    Ok(Some(bytes)) => {
                        self.has_begun = true;
                        return Ok(Some(bytes));
                    }
                    Ok(None) => self.current.stream = None,
                    Err(error) if self.find_new_replicas(&error).await? => {}
                    Err(_) if Box::pin(self.retry_in_mid_body()).await => {}
                    Err(error) => return Err(read_failed(&error)),
                }
                continue;
            }

            // The piece has ended, so the first started piece becomes current, or else the first unopened one.
            match self.started.pop_front() {
                Some(StartedPiece::Range(range)) => self.claim_range(range).await?,
                Some(StartedPiece::Prefetched(piece)) => self.claim_prefetched(piece).await?,
                None => {
                    if !self.open_next().await? {
                        return Ok(None);
                    }
                }
            }
        }
    }

    /// Makes the first unopened piece the current one. Returns `false` at the end of the read.
    async fn open_next(&mut self) -> Result<bool, Error> {
        self.refill().await?;
        if self.chunks.is_some() && Box::pin(self.open_cached_prefix()).await? {
            return Ok(true);
        }

        // Its get has not been sent, so the client waits for a round trip.
        self.prefetch_window.note_turn(true);
        if self.slow_start.is_some() {
            self.cut_for_slow_start().await;
        } else {
            self.cut_for_probe();
        }
        let Some(piece) = self.unopened.pieces.pop_front() else {
            return Ok(false);
        };
        let length = piece.length();
        let opening = self.open_piece(piece);
        self.prefetch(length).await?;
        self.current.stream = Some(opening.await.map_err(|error| read_failed(&error))?);
        Ok(true)
    }

    /// Opens a piece, through the cache if this read uses it. The future does not borrow the read, so a task can run it.
    pub(super) fn open_piece(
        &mut self,
        piece: PieceRead,
    ) -> BoxFuture<'static, Result<PieceStream, ReadError>> {
        let reader = Arc::clone(&self.source.reader);
        let keys = self.keys_for(&piece);
        let uses_cache = self.uses_cache;
        let chunks = self.chunks.clone();
        let has_missed = std::mem::take(&mut self.has_missed);
        let share = self.has_floor.then(|| self.source.budget.share.clone());
        async move {
            let opener = keys.of(piece.content.bucket).opener();
            let stream = if uses_cache {
                reader.open_cached(piece, opener, chunks).await?
            } else if has_missed {
                reader.open(piece, opener)?.after_chunk_miss(chunks)
            } else {
                reader.open(piece, opener)?.through_chunks(chunks)
            };
            Ok(stream.reserving_from(share))
        }
        .boxed()
    }

    /// A set with the key of the piece, if this node has it.
    pub(super) fn keys_for(&mut self, piece: &PieceRead) -> Arc<KeySet> {
        if !self.keys.knows(&piece.content) {
            self.keys = self.source.keys.set_for_reading(&piece.content);
        }
        Arc::clone(&self.keys)
    }

    /// Looks up the next batch of blobs if no unopened piece is left.
    pub(super) async fn refill(&mut self) -> Result<(), Error> {
        if self.unopened.pieces.is_empty() && !self.unopened.unresolved.is_empty() {
            let view = self.source.local_view();
            self.look_up(&view).await?;
        }
        Ok(())
    }

    /// Looks up the next batch of blobs.
    pub(super) async fn look_up(&mut self, view: &RequestView) -> Result<(), Error> {
        let (pieces, end) = self
            .source
            .look_up(view, self.unopened.unresolved.clone())
            .await?;
        self.unopened.pieces.extend(pieces);
        self.unopened.unresolved.start = end;
        Ok(())
    }

    /// Gives the current stream the replicas that it has not tried, and returns whether there are any. During a long read,
    /// the replicas known at the start may have been moved and deleted.
    async fn find_new_replicas(&mut self, error: &ReadError) -> Result<bool, Error> {
        let ReadError::Replicas { blob, .. } = error else {
            return Ok(false);
        };
        let view = self.source.local_view();
        let (_, record) = view
            .query(*blob, |view, blob| {
                queries::blob(view.tables(), *blob).map_err(state_fault)
            })
            .await?;
        let replicas = record.map(|record| record.replicas).unwrap_or_default();
        let stream = self.current.stream.as_mut();
        Ok(stream.is_some_and(|stream| stream.add_replicas(replicas)))
    }

    /// Pauses instead of breaking a client's body. Returns whether the current stream may be read again.
    async fn retry_in_mid_body(&mut self) -> bool {
        match &mut self.current.stream {
            Some(stream) if self.has_begun && self.source.is_for_client() => stream.retry_after_pause().await,
            _ => false,
        }
    }
}
