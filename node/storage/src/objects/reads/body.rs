//! The body of a GET: verified plaintext, streamed blob by blob.
//!
//! `ObjectBody::open` reserves the memory of a read, and chooses one of three ways to serve it:
//! - From the blocks that earlier requests have fetched, if they cover a short range (`read_ahead`).
//! - From disks, with a small reservation and a loan for speed (`borrowing`). The loan also pays for decrypting in
//!   another task (`decrypt_pipeline`).
//! - From any source, with a reservation for the worst case. A long read from a provider may use `parallel` ranges,
//!   and an open-ended one may begin with short gets (`slow_start`).
//!
//! The last two take their chunks from a `Reading` (`reading`), which serves what is `cached`, and may `prefetch` the
//! next blobs.

mod borrowing;
mod budgets;
mod buffered_range;
mod cached;
mod decrypt_pipeline;
mod parallel;
mod prefetch;
mod reading;
mod slow_start;
mod unopened;

use std::ops::Range;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use api_s3::port::Error;
use bytes::Bytes;
use futures_util::Stream;
use futures_util::stream::{self, BoxStream, StreamExt};
use node_backend::{Taken, budget};
use raft_trace::requester::Requester;

use self::reading::Reading;
use super::read_ahead;
use super::source::ContentSource;
use crate::metadata::RequestView;
use crate::objects::memory::{SLOW_DOWN, held_by};
use crate::replicas::PieceRead;

/// Chunks are not longer than this power of two.
pub(super) const MOST_CHUNK_LOG2: u32 = 20;

/// What a connection takes of an answer before its client does.
const UNSENT: u64 = 128 << 10;

/// The unsent bytes that the listener lets the kernel hold in addition.
const SOCKET: u64 = 128 << 10;

/// Reads up to this length take no loan, because their connection accepts them at once.
const SHORT_READ: u64 = 2 * UNSENT;

/// The bytes of one read. An error ends it.
pub struct ObjectBody {
    first: Option<Bytes>,
    rest: Option<BoxStream<'static, Result<Bytes, Error>>>,
    /// Bytes that are still to be handed over.
    left: u64,
    /// The read's reservation, which finally passes to the last bytes.
    memory: Option<Taken>,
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

        // Look up the first blobs, and reserve the memory that they need.
        let mut reading = Reading::new(source, range.clone());
        reading.look_up(view).await?;
        let needed = reading.memory_for(length);
        let floor = reading.floor(length);
        let is_download = length > SHORT_READ && reading.source.is_for_client();
        let socket = if is_download { SOCKET } else { 0 };
        let reserved = floor.unwrap_or(needed).min(needed) + socket;
        let memory = reading.source.budget.take(reserved).await?;

        // Serve a short range from the blocks that were read ahead.
        if floor.is_none() && read_ahead::admit(&reading.source, &reading.unopened.pieces, &range) {
            let read = read_ahead::read(&mut reading.source, view, &reading.unopened.pieces, range);
            if let Some(chunks) = Box::pin(read).await {
                return Ok(Self::streamed(
                    stream::iter(chunks).map(Ok).boxed(),
                    length,
                    memory,
                ));
            }
        }

        // Refuse now what the budgets would break in mid-body.
        if floor.is_none() {
            reading.allow_slow_start(length);
        } else {
            // The floor does not cover batches of chunks.
            reading.chunks = None;
        }
        if reading.needs_budget_check() {
            Box::pin(reading.check_budgets(view)).await?;
        }
        if reading.chunks.is_some() {
            Box::pin(reading.avoid_partial_hit_in_outage(view)).await?;
        }

        // Stream from disks, with a loan for everything beyond the floor.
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

        // Stream within the reservation.
        reading.allow_parallel(length);
        let first = reading.next().await?;
        if let Some(slow_start) = &mut reading.slow_start {
            slow_start.note_first_byte();
        }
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

/// The memory of a read, which is known once its first pieces have been looked up.
impl Reading {
    /// The memory with which a client's read can finish stepwise; `None` if it must reserve its worst case.
    fn floor(&self, length: u64) -> Option<u64> {
        // `can_step` also holds for a provider that is not attached, whose data only the chunk store can serve.
        if self.may_find_chunks() {
            return None;
        }
        let can_step = |piece: &PieceRead| self.source.reader.can_step(piece);
        let applies =
            length > SHORT_READ && self.source.is_for_client() && self.unopened.pieces.iter().all(can_step);
        applies.then(|| UNSENT.max(2 * self.unopened.longest_chunk()))
    }

    /// What reading `length` bytes of the pieces that were looked up may hold.
    fn memory_for(&self, length: u64) -> u64 {
        let pieces = &self.unopened.pieces;
        let chunk = self.unopened.longest_chunk();
        let all: u64 = pieces.iter().map(|piece| piece.content.size).sum();
        // Whole chunks are read, and opened beside what was read.
        let small = 2 * all.min(length + 2 * chunk);
        decoding_memory(pieces) + small.min(budget::streamed_get() + 2 * chunk + UNSENT)
    }
}

/// An upper bound on the memory for reading `length` bytes. A copy reserves it together with the memory of its write,
/// because copies that hold one half and wait for the other would block each other.
pub(crate) fn source_memory(length: u64) -> u64 {
    length.saturating_mul(2).min(budget::streamed_get() + UNSENT) + (2 << MOST_CHUNK_LOG2)
}

/// Like [`source_memory`], for a plain object at a store, which has no chunks to open. Never 0, which means no copy.
pub(crate) fn plain_source_memory(length: u64) -> u64 {
    source_memory(length).min(length.saturating_mul(2)).max(1)
}

/// The memory that reading `pieces` one after the other needs in addition to [`source_memory`].
pub(crate) fn decoding_memory<'a>(pieces: impl IntoIterator<Item = &'a PieceRead>) -> u64 {
    pieces
        .into_iter()
        .map(PieceRead::decoding_memory)
        .max()
        .unwrap_or(0)
}
