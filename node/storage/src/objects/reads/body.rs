//! The body of a GET: verified plaintext, streamed blob by blob.

mod ahead;
mod borrowing;
mod budgets;
mod buffered_range;
mod decrypt_ahead;
mod parallel;

use std::collections::VecDeque;
use std::ops::Range;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use api_s3::port::Error;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, StreamExt};
use futures_util::{FutureExt, Stream};
use node_backend::{Taken, budget};
use raft_machine::{ReadTables, queries};
use raft_trace::requester::Requester;
use raft_types::BlobId;
use raft_types::records::{BlobRecord, Content};

use self::ahead::PrefetchedPiece;
use self::budgets::exceeds_budgets;
use self::parallel::ParallelRanges;
use super::successive::{self, ReadAheadTable};
use crate::keys::{BucketKeys, KeySet};
use crate::metadata::ReadGuard;
use crate::metadata::{Metadata, RequestView};
use crate::objects::errors::{read_failed, read_over_budget, state_fault};
use crate::objects::memory::{SLOW_DOWN, UserBudget, held_by};
use crate::replicas::{BlobReader, PieceRead, PieceStream, ReadError};

/// Blobs of an object that are looked up at a time: a row of each is held in memory.
const PIECES_AHEAD: usize = 16;

/// Bounds of the number of blobs that are opened ahead of a read. Sixteen 8 MiB parts hide 130 ms at 1 GB/s.
const READ_AHEAD: (usize, usize) = (4, 16);

/// A blob is not opened while more than this precedes it, because its connection would be idle for too long.
const READ_AHEAD_BYTES: u64 = 256 << 20;

/// Chunks are not longer than this power of two.
pub(super) const MOST_CHUNK_LOG2: u32 = 20;

/// What a connection takes of an answer before its client does.
const UNSENT: u64 = 128 << 10;

/// The unsent bytes that the listener lets the kernel hold in addition.
const SOCKET: u64 = 128 << 10;

/// Reads up to this length take no loan, because their connection accepts them at once.
const SHORT_READ: u64 = 2 * UNSENT;

/// What it takes to read an object's content.
#[derive(Debug, Clone)]
pub struct ContentSource {
    pub metadata: Metadata,
    pub reader: Arc<BlobReader>,
    pub keys: Arc<BucketKeys>,
    pub budget: UserBudget,
    /// Keeps everything that the content refers to from being deleted.
    pub(crate) guard: Arc<ReadGuard>,
    pub content: Content,
    /// A blob of it that was looked up already, on the view on which the object was found.
    pub known: Option<(BlobId, BlobRecord)>,
    /// The first pieces of the range to be read and where they end, if they were looked up already.
    pub(crate) first: Option<(Vec<PieceRead>, u64)>,
    pub size: u64,
    /// Whether the read cache may be used. Jobs bypass it.
    pub(crate) may_cache: bool,
    pub(super) user: Arc<str>,
    pub(super) read_ahead: Arc<ReadAheadTable>,
}

/// The bytes of one read. An error ends it.
pub struct ObjectBody {
    first: Option<Bytes>,
    rest: Option<BoxStream<'static, Result<Bytes, Error>>>,
    /// Bytes that are still to be handed over.
    left: u64,
    /// The memory of what is read ahead, and then of the last bytes.
    memory: Option<Taken>,
}

/// The pieces still to be read.
struct Reading {
    source: ContentSource,
    /// The keys as this read has them: those of a bucket go with it, and a read that runs then may need
    /// them for blobs that it has not come to.
    keys: Arc<KeySet>,
    pieces: VecDeque<PieceRead>,
    current: Option<PieceStream>,
    /// The ranges after `current` that are read into memory.
    parallel: ParallelRanges,
    /// The pieces between those and `pieces`.
    ahead: VecDeque<PrefetchedPiece>,
    /// How many pieces to open ahead. Grows each time the read waits for a piece after its first, so a client that
    /// disconnects early or is slower than the backend causes few requests.
    window: Option<usize>,
    uses_cache: bool,
    /// Whether nothing may be read ahead.
    is_stepwise: bool,
    /// Whether the read has reserved only its floor.
    has_floor: bool,
    /// Whether the first chunk is out, so that a failure would break the body instead of being a status.
    has_begun: bool,
    /// Bytes of the object that no looked-up piece covers yet.
    left: Range<u64>,
}

impl ObjectBody {
    /// `length` bytes that do not come from blobs.
    pub(crate) fn streamed(
        pieces: BoxStream<'static, Result<Bytes, Error>>,
        length: u64,
        memory: Taken,
    ) -> Self {
        Self {
            first: None,
            rest: Some(pieces),
            left: length,
            memory: Some(memory),
        }
    }

    /// Passes each piece through a function that keeps its length.
    pub(crate) fn transformed(
        mut self,
        mut transform: impl FnMut(Bytes) -> Result<Bytes, Error> + Send + 'static,
    ) -> Self {
        let left = self.left;
        let memory = self.memory.take();
        Self {
            first: None,
            rest: Some(self.map(move |piece| transform(piece?)).boxed()),
            left,
            memory,
        }
    }

    /// Opens `range` of the content; `view` is the one on which the object was found. Waits for the
    /// first bytes, so that a failure of every replica is an error and not a broken body.
    pub async fn open(source: ContentSource, view: &RequestView, range: Range<u64>) -> Result<Self, Error> {
        if range.is_empty() {
            return Ok(Self {
                first: None,
                rest: None,
                left: 0,
                memory: None,
            });
        }
        let length = range.end - range.start;
        // Before any wait for memory or a provider, during which the request would hold its connection.
        if source.is_for_client() && !Requester::current().admit_body(length) {
            return Err(SLOW_DOWN);
        }
        let mut reading = Reading {
            keys: source.keys.current(),
            uses_cache: source.may_cache && source.reader.caches(length),
            source,
            pieces: VecDeque::new(),
            parallel: ParallelRanges::default(),
            ahead: VecDeque::new(),
            window: None,
            is_stepwise: false,
            has_floor: false,
            has_begun: false,
            current: None,
            left: range.clone(),
        };
        reading.look_up(view).await?;
        let needed = reading.memory_for(length);
        let floor = reading.floor(length);
        let is_download = length > SHORT_READ && reading.source.is_for_client();
        let socket = if is_download { SOCKET } else { 0 };
        let reserved = floor.unwrap_or(needed).min(needed) + socket;
        let memory = reading.source.budget.take(reserved).await?;
        if floor.is_none() && successive::applies(&reading.source, &reading.pieces, &range) {
            let read = successive::read(&mut reading.source, view, &reading.pieces, range);
            if let Some(chunks) = Box::pin(read).await {
                return Ok(Self::streamed(
                    stream::iter(chunks).map(Ok).boxed(),
                    length,
                    memory,
                ));
            }
        }
        if reading.source.is_for_client()
            && !reading.uses_cache
            && exceeds_budgets(&reading.source.reader.backends, &reading.pieces)
        {
            return Err(read_over_budget());
        }
        let memory = Some(memory);
        if let Some(floor) = floor {
            reading.has_floor = true;
            let loan = reading.source.budget.loan(needed.saturating_sub(floor));
            let mut rest = borrowing::start(reading, loan, length);
            let first = rest.next().await.transpose()?;
            return Ok(Self {
                first,
                rest: Some(rest),
                left: length,
                memory,
            });
        }
        reading.allow_parallel(length);
        let first = reading.next().await?;
        if first.as_ref().is_some_and(|first| first.len() as u64 == length) {
            return Ok(Self {
                first,
                rest: None,
                left: length,
                memory,
            });
        }
        let rest = stream::try_unfold(reading, |mut reading| async move {
            Ok(reading.next().await?.map(|bytes| (bytes, reading)))
        });
        Ok(Self {
            first,
            rest: Some(rest.boxed()),
            left: length,
            memory,
        })
    }
}

impl Stream for ObjectBody {
    type Item = Result<Bytes, Error>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let next = match (self.first.take(), &mut self.rest) {
            (Some(first), _) => Some(Ok(first)),
            (None, Some(rest)) => ready!(rest.poll_next_unpin(cx)),
            (None, None) => None,
        };
        let Some(Ok(bytes)) = next else {
            return Poll::Ready(next);
        };
        self.left = self.left.saturating_sub(bytes.len() as u64);
        if self.left > 0 {
            return Poll::Ready(Some(Ok(bytes)));
        }
        Poll::Ready(Some(Ok(held_by(bytes, self.memory.take()))))
    }
}

impl std::fmt::Debug for ObjectBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ObjectBody").finish_non_exhaustive()
    }
}

impl Reading {
    /// The longest chunk of the pieces that were looked up.
    fn chunk(&self) -> u64 {
        let frames = self.pieces.iter().map(|piece| &piece.content.frame);
        frames
            .map(|frame| 1 << frame.chunk_log2.min(MOST_CHUNK_LOG2))
            .max()
            .unwrap_or(0)
    }

    /// The memory with which a client's read can finish stepwise; `None` if it must reserve its worst case.
    fn floor(&self, length: u64) -> Option<u64> {
        let can_step = |piece: &PieceRead| self.source.reader.can_step(piece);
        let applies = length > SHORT_READ && self.source.is_for_client() && self.pieces.iter().all(can_step);
        applies.then(|| UNSENT.max(2 * self.chunk()))
    }

    /// What reading `length` bytes of the pieces that were looked up may hold.
    fn memory_for(&self, length: u64) -> u64 {
        let chunk = self.chunk();
        let all: u64 = self.pieces.iter().map(|piece| piece.content.size).sum();
        // Whole chunks are read, and opened beside what was read.
        let small = 2 * all.min(length + 2 * chunk);
        decoding_memory(&self.pieces) + small.min(budget::streamed_get() + 2 * chunk + UNSENT)
    }

    async fn next(&mut self) -> Result<Option<Bytes>, Error> {
        if self.parallel.is_on() {
            Box::pin(self.next_in_parallel()).await
        } else {
            self.next_chunk().await
        }
    }

    async fn next_chunk(&mut self) -> Result<Option<Bytes>, Error> {
        loop {
            if let Some(chunk) = self.parallel.buffered.pop() {
                return Ok(Some(chunk));
            }
            if let Some(current) = &mut self.current {
                current.set_stepwise(self.is_stepwise);
                match current.next().await {
                    Ok(Some(bytes)) => {
                        self.has_begun = true;
                        return Ok(Some(bytes));
                    }
                    Ok(None) => self.current = None,
                    Err(error) if self.find_again(&error).await? => {}
                    Err(_) if Box::pin(self.retry_in_mid_body()).await => {}
                    Err(error) => return Err(read_failed(&error)),
                }
                continue;
            }
            if self.claim_range().await? {
                continue;
            }
            let next = self.ahead.pop_front();
            let was_held_back = std::mem::take(&mut self.parallel.holds_back_piece);
            if !was_held_back && next.as_ref().is_none_or(PrefetchedPiece::is_in_flight) {
                self.window = Some(
                    self.window
                        .map_or(0, |window| (window * 4).clamp(READ_AHEAD.0, READ_AHEAD.1)),
                );
            }
            let opened = if let Some(next) = next {
                self.read_ahead(next.length()).await?;
                let opening = match next.claim().await? {
                    (_, Some(opened)) => std::future::ready(opened).boxed(),
                    (piece, None) => self.begin(piece),
                };
                opening.await
            } else {
                self.refill().await?;
                self.cut_for_probe();
                let Some(piece) = self.pieces.pop_front() else {
                    return Ok(None);
                };
                let length = piece.range.end - piece.range.start;
                let opening = self.begin(piece);
                self.read_ahead(length).await?;
                opening.await
            };
            self.current = Some(opened.map_err(|error| read_failed(&error))?);
        }
    }

    async fn retry_in_mid_body(&mut self) -> bool {
        match &mut self.current {
            Some(current) if self.has_begun && self.source.is_for_client() => {
                current.retry_after_pause().await
            }
            _ => false,
        }
    }

    /// Opens pieces up to the window, as far as memory is plentiful. `current` is the length of the piece before them.
    async fn read_ahead(&mut self, current: u64) -> Result<(), Error> {
        while !self.is_stepwise
            && self.ahead.len() < self.window.unwrap_or(0)
            && current + self.ahead.iter().map(PrefetchedPiece::length).sum::<u64>() <= READ_AHEAD_BYTES
        {
            self.refill().await?;
            if self.expects_ranges() {
                self.parallel.holds_back_piece = true;
                break;
            }
            let needed = self
                .pieces
                .front()
                .map(|piece| piece.shard_memory().max(budget::streamed_get()));
            let Some(memory) = needed.and_then(|bytes| self.source.budget.take_spare(bytes)) else {
                break;
            };
            let Some(piece) = self.pieces.pop_front() else {
                break;
            };
            let opening = self.begin(piece.clone());
            self.ahead
                .push_back(PrefetchedPiece::start(piece, opening, memory));
        }
        Ok(())
    }

    fn begin(&mut self, piece: PieceRead) -> BoxFuture<'static, Result<PieceStream, ReadError>> {
        if !self.keys.knows(&piece.content) {
            self.keys = self.source.keys.set_for_reading(&piece.content);
        }
        let reader = Arc::clone(&self.source.reader);
        let keys = Arc::clone(self.keys.of(piece.content.bucket));
        let uses_cache = self.uses_cache;
        let share = self.has_floor.then(|| self.source.budget.share.clone());
        async move {
            let stream = if uses_cache {
                reader.open_cached(piece, keys.opener()).await?
            } else {
                reader.open(piece, keys.opener())?
            };
            Ok(stream.reserving_from(share))
        }
        .boxed()
    }

    /// Looks the next blobs up if none is left.
    async fn refill(&mut self) -> Result<(), Error> {
        if self.pieces.is_empty() && !self.left.is_empty() {
            let view = self.source.local_view();
            self.look_up(&view).await?;
        }
        Ok(())
    }

    /// Looks the next blobs up.
    async fn look_up(&mut self, view: &RequestView) -> Result<(), Error> {
        let (pieces, end) = self.source.look_up(view, self.left.clone()).await?;
        self.pieces.extend(pieces);
        self.left.start = end;
        Ok(())
    }

    /// Looks for replicas of the blob that have not been tried. During a long read, the replicas known at the start may
    /// have been moved and deleted.
    async fn find_again(&mut self, error: &ReadError) -> Result<bool, Error> {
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
        Ok(self
            .current
            .as_mut()
            .is_some_and(|current| current.add_replicas(replicas)))
    }
}

impl ContentSource {
    /// Whether a client sets the pace of the read, unlike that of a job or a copy.
    pub(super) fn is_for_client(&self) -> bool {
        self.may_cache && !self.budget.is_prepaid
    }

    /// The first pieces of `left`, and where they end.
    pub(crate) async fn look_up(
        &mut self,
        view: &RequestView,
        left: Range<u64>,
    ) -> Result<(Vec<PieceRead>, u64), Error> {
        if let Some(first) = self.first.take() {
            return Ok(first);
        }
        let wanted = Wanted {
            content: self.content.clone(),
            known: self.known.take(),
            size: self.size,
            left,
        };
        let (_, found) = view
            .query(wanted, |view, wanted| wanted.pieces(view.tables()))
            .await?;
        Ok(found)
    }

    /// The state as it is now, under the registration of the read that is running.
    fn local_view(&self) -> RequestView {
        self.metadata.view_now(Arc::clone(&self.guard))
    }
}

/// A range of a content whose blobs are to be looked up.
struct Wanted {
    content: Content,
    known: Option<(BlobId, BlobRecord)>,
    size: u64,
    left: Range<u64>,
}

impl Wanted {
    /// The next blobs, and where the bytes begin that lie beyond them.
    fn pieces(&self, tables: &impl ReadTables) -> Result<(Vec<PieceRead>, u64), Error> {
        let Self {
            content,
            known,
            size,
            left,
        } = self;
        let spans =
            queries::resolve(tables, content, *size, left.clone(), PIECES_AHEAD).map_err(state_fault)?;
        let Some(last) = spans.last() else {
            tracing::error!(?content, ?left, "an object has no blob for a range of its bytes");
            return Err(Error::Internal);
        };
        let end = last.end().min(left.end);
        let mut pieces = Vec::with_capacity(spans.len());
        for span in spans {
            let record = match known {
                Some((blob, record)) if *blob == span.blob => Some(record.clone()),
                _ => queries::blob(tables, span.blob).map_err(state_fault)?,
            };
            let Some((blob_content, replicas)) = record.and_then(|r| Some((r.content?, r.replicas))) else {
                tracing::error!(blob = %span.blob, "an object refers to a blob that does not exist");
                return Err(Error::Internal);
            };
            let from = left.start.max(span.start) - span.start;
            let to = left.end.min(span.end()) - span.start;
            pieces.push(PieceRead {
                blob: span.blob,
                content: blob_content,
                replicas,
                range: from..to,
            });
        }
        Ok((pieces, end))
    }
}

/// An upper bound on the memory for reading `length` bytes. A copy reserves it together with the memory of its write,
/// because copies that hold one half and wait for the other would block each other.
pub(crate) fn source_memory(length: u64) -> u64 {
    length.saturating_mul(2).min(budget::streamed_get() + UNSENT) + (2 << MOST_CHUNK_LOG2)
}

/// The memory that reading `pieces` one after the other needs in addition to [`source_memory`].
pub(crate) fn decoding_memory<'a>(pieces: impl IntoIterator<Item = &'a PieceRead>) -> u64 {
    pieces
        .into_iter()
        .map(PieceRead::decoding_memory)
        .max()
        .unwrap_or(0)
}
