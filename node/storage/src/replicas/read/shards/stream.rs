//! Reads a range of stored bytes from the data shards that hold it or, failing that, from the same blocks of k others.
//!
//! Reads cannot deadlock over `max_connections`: a segment claims its connections in the order of the backends' names,
//! and every get that is sent before its turn is preemptible.

mod hedging;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_backend::{Error, ErrorKind};
use node_crypto::shard::{BLOCK_LEN, ShardError, ShardLayout, StripeDecoder};
use raft_types::BlobId;

use super::{ShardCursor, ShardFile};
use crate::replicas::BlobReader;
use crate::replicas::StallTimer;

/// After this many failures, a read stops using a shard. Each request is billed.
const MAX_FAILURES: u32 = 8;

/// A data shard is requested early if at most this many bytes precede it. That hides its latency, and its connection
/// is not idle for long.
const PREFETCH_BYTES: u64 = 32 << 20;

/// A prefetch is not hedged, so it leaves a slower response to the read itself.
const PREFETCH_WAIT: Duration = Duration::from_millis(250);

/// Why a range could not be read from shards.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ShardReadError {
    /// Neither the data shard nor k others could be read.
    #[error("fewer than {needed} shards could be read; check the backends with `holdfast admin status`")]
    TooFew {
        needed: usize,
        /// The error of the last shard tried.
        #[source]
        last: Option<Error>,
    },
    /// The blob's row or the range is invalid.
    #[error(transparent)]
    Invalid(#[from] ShardError),
}

impl ShardReadError {
    pub(crate) fn is_over_budget(&self) -> bool {
        matches!(self, Self::TooFew { last: Some(error), .. } if error.is_over_budget())
    }
}

/// A range of a blob's stored bytes being read. At most k gets are open at a time, and k more during a hedge.
#[derive(Debug)]
pub(crate) struct ShardStream {
    layout: ShardLayout,
    candidates: Vec<Candidate>,
    /// The bytes that have not been returned.
    left: Range<u64>,
    /// The requested parts of `left`, in order.
    segments: VecDeque<Segment>,
    is_checked: bool,
    stall: StallTimer,
    /// The owner of the hedge budget; `None` if slow shards are not hedged.
    reader: Option<Arc<BlobReader>>,
    last: Option<Error>,
}

#[derive(Debug)]
struct Candidate {
    file: ShardFile,
    failures: u32,
    /// The block at which it last failed. It remains a last resort for other blocks.
    failed_block: Option<u64>,
}

/// The part of a read that one data shard holds.
#[derive(Debug)]
struct Segment {
    index: usize,
    /// The bytes of the shard's piece that have not been returned.
    left: Range<u64>,
    /// Each with its position among the candidates.
    cursors: Vec<(usize, ShardCursor)>,
    method: Method,
    /// How many of the cursors have their response.
    opened: usize,
    /// Whether its connections may have been idle, which makes providers close them.
    may_have_idled: bool,
}

#[derive(Debug)]
enum Method {
    Unchecked,
    Checked,
    Decoded(StripeDecoder),
}

enum Failure {
    /// The candidate at this position failed.
    Shard(usize, Error),
    Codec(ShardError),
}

impl ShardStream {
    /// Reads `range` of the blob's stored bytes. Earlier `files` are preferred, and an index may occur more than once.
    pub(crate) fn new(layout: ShardLayout, files: Vec<ShardFile>, range: Range<u64>) -> Self {
        let candidates = files.into_iter().map(|file| Candidate {
            file,
            failures: 0,
            failed_block: None,
        });
        Self {
            layout,
            candidates: candidates.collect(),
            left: range,
            segments: VecDeque::new(),
            is_checked: true,
            stall: StallTimer::default(),
            reader: None,
            last: None,
        }
    }

    /// Passes the bytes of data shards on without checking or copying them, for a caller that verifies every chunk.
    pub(crate) fn unchecked(self) -> Self {
        Self {
            is_checked: false,
            ..self
        }
    }

    /// Continues with `range` and checks every block, to find a corrupt shard. Returns `false` if they were checked
    /// already.
    pub(crate) fn restart_checked(&mut self, range: Range<u64>) -> bool {
        self.left = range;
        self.segments.clear();
        !std::mem::replace(&mut self.is_checked, true)
    }

    /// The next bytes; `None` at the end of the range.
    ///
    /// # Errors
    /// Too few shards can be read. The bytes already returned are valid.
    pub(crate) async fn next(&mut self) -> Result<Option<Bytes>, ShardReadError> {
        while !self.left.is_empty() {
            let mut segment = self.take_segment()?;
            if segment.opened < segment.cursors.len() {
                let opened = Box::pin(self.open(&mut segment)).await;
                if let Err((position, error)) = opened {
                    self.note_failure(&segment, position, error);
                    continue;
                }
            }
            let Some(next) = self.next_unless_slow(&mut segment).await else {
                self.segments.clear();
                continue;
            };
            match next {
                Ok(bytes) => {
                    self.stall.credit(bytes.len());
                    self.left.start += bytes.len() as u64;
                    segment.left.start += bytes.len() as u64;
                    segment.may_have_idled = true;
                    if !segment.left.is_empty() {
                        self.segments.push_front(segment);
                    }
                    return Ok(Some(bytes));
                }
                Err(Failure::Shard(position, error)) => self.note_failure(&segment, position, error),
                Err(Failure::Codec(error)) => return Err(error.into()),
            }
        }
        Ok(None)
    }

    /// Sends the first gets and waits for a response. A failure is reported by [`next`](Self::next).
    pub(crate) async fn prefetch(&mut self) {
        let Ok(mut segment) = self.take_segment() else {
            return;
        };
        let settled = segment.cursors[0].1.send_early();
        let _ = tokio::time::timeout(PREFETCH_WAIT, settled).await;
        segment.may_have_idled = true;
        self.segments.push_front(segment);
    }

    /// The segment at the start of `left`.
    fn take_segment(&mut self) -> Result<Segment, ShardReadError> {
        if let Some(segment) = self.segments.pop_front() {
            return Ok(segment);
        }
        if self.left.is_empty() || self.left.end > self.layout.blob_len() {
            return Err(ShardError::Invalid("range").into());
        }
        let index = (self.left.start / self.layout.piece_len()) as usize;
        let mut best = self.best(self.wanted_of(index).start / BLOCK_LEN);
        best.truncate(self.layout.data());
        let among_best = best
            .iter()
            .copied()
            .find(|&position| self.index_at(position) == index);
        if let Some(position) = self.healthy(index).or(among_best) {
            let segment = self.direct_segment(position);
            self.prefetch_data_shards(index + 1);
            return Ok(segment);
        }
        if best.len() < self.layout.data() {
            return Err(ShardReadError::TooFew {
                needed: self.layout.data(),
                last: self.last.take(),
            });
        }
        Ok(self.decoded_segment(index, best)?)
    }

    fn decoded_segment(&self, index: usize, mut positions: Vec<usize>) -> Result<Segment, ShardError> {
        positions.sort_by_key(|&position| self.candidates[position].file.backend.name());
        let indexes: Vec<usize> = positions
            .iter()
            .map(|&position| self.index_at(position))
            .collect();
        let decoder = StripeDecoder::new(&self.layout, &indexes)?;
        Ok(self.segment(index, &positions, Method::Decoded(decoder)))
    }

    /// Requests the data shards from `first` on, up to one that has to be decoded.
    fn prefetch_data_shards(&mut self, first: usize) {
        let horizon = self.left.end.min(self.left.start + PREFETCH_BYTES);
        let mut index = first;
        while self.layout.piece(index).start < horizon
            && let Some(position) = self.healthy(index)
        {
            let mut segment = self.direct_segment(position);
            drop(segment.cursors[0].1.send_early());
            segment.may_have_idled = true;
            self.segments.push_back(segment);
            index += 1;
        }
    }

    /// The part of `left` in a data shard, as offsets in its piece.
    fn wanted_of(&self, index: usize) -> Range<u64> {
        let piece = self.layout.piece(index);
        self.left.start.saturating_sub(piece.start)..self.left.end.min(piece.end) - piece.start
    }

    fn index_at(&self, position: usize) -> usize {
        self.candidates[position].file.index
    }

    fn healthy(&self, index: usize) -> Option<usize> {
        self.candidates
            .iter()
            .position(|candidate| candidate.file.index == index && !candidate.file.is_avoided)
    }

    /// The best candidate of each index for reading `block`, best first.
    fn best(&self, block: u64) -> Vec<usize> {
        let mut ranked: Vec<_> = self.candidates.iter().enumerate().collect();
        ranked.sort_by_key(|(_, candidate)| (candidate.file.is_avoided, candidate.failed_block.is_some()));
        let mut best: Vec<usize> = Vec::new();
        for (position, candidate) in ranked {
            let is_usable = candidate.failures < MAX_FAILURES && candidate.failed_block != Some(block);
            if is_usable
                && best
                    .iter()
                    .all(|&other| self.index_at(other) != candidate.file.index)
            {
                best.push(position);
            }
        }
        best
    }

    fn direct_segment(&self, position: usize) -> Segment {
        let method = if self.is_checked {
            Method::Checked
        } else {
            Method::Unchecked
        };
        self.segment(self.index_at(position), &[position], method)
    }

    /// Sends all gets but the first, which is sent when the segment is opened.
    fn segment(&self, index: usize, positions: &[usize], method: Method) -> Segment {
        let left = self.wanted_of(index);
        let blocks = left.start / BLOCK_LEN..left.end.div_ceil(BLOCK_LEN);
        let mut cursors = Vec::with_capacity(positions.len());
        for &position in positions {
            let file = self.candidates[position].file.clone();
            let mut cursor = match method {
                Method::Unchecked => ShardCursor::unchecked(self.layout, file, left.clone()),
                Method::Checked | Method::Decoded(_) => {
                    ShardCursor::blocks(self.layout, file, blocks.clone())
                }
            };
            if !cursors.is_empty() {
                drop(cursor.send_early());
            }
            cursors.push((position, cursor));
        }
        Segment {
            index,
            left,
            cursors,
            method,
            opened: 0,
            may_have_idled: false,
        }
    }

    /// Decoding reads k times the bytes, so a shard is requested again after its first server error and after a break
    /// of an idle connection. Any other failure, a timeout included, makes it a last resort.
    fn note_failure(&mut self, segment: &Segment, position: usize, error: Error) {
        self.segments.clear();
        let candidate = &mut self.candidates[position];
        candidate.failures += 1;
        let is_transient = error.is_transient() && matches!(error.kind(), ErrorKind::Unavailable);
        let may_pass = is_transient && (segment.may_have_idled || candidate.failures == 1);
        if !may_pass || candidate.failures >= MAX_FAILURES {
            candidate.file.is_avoided = true;
            candidate.failed_block = Some(segment.left.start / BLOCK_LEN);
        }
        if error.is_over_budget() {
            // Expected for the rest of the month, so not logged.
            self.last.get_or_insert(error);
            return;
        }
        candidate.file.report(BlobId(self.layout.blob().0), &error);
        self.last = Some(error);
    }
}

impl Segment {
    /// Waits for the response of the next cursor. Cancel safe.
    async fn open_next(&mut self) -> Result<(), (usize, Error)> {
        let (position, cursor) = &mut self.cursors[self.opened];
        cursor.ready().await.map_err(|error| (*position, error))?;
        self.opened += 1;
        Ok(())
    }

    async fn open_all(&mut self) -> Result<(), (usize, Error)> {
        while self.opened < self.cursors.len() {
            self.open_next().await?;
        }
        Ok(())
    }

    /// The first bytes of `left`.
    async fn next(&mut self) -> Result<Bytes, Failure> {
        if matches!(self.method, Method::Unchecked) {
            let (position, cursor) = &mut self.cursors[0];
            return cursor
                .next_unchecked()
                .await
                .map_err(|error| Failure::Shard(*position, error));
        }
        let mut blocks = Vec::with_capacity(self.cursors.len());
        for (position, cursor) in &mut self.cursors {
            let block = cursor.next_block().await;
            blocks.push(block.map_err(|error| Failure::Shard(*position, error))?);
        }
        let block = match &self.method {
            Method::Decoded(decoder) => decoder.block(self.index, &blocks).map_err(Failure::Codec)?,
            Method::Unchecked | Method::Checked => blocks.swap_remove(0),
        };
        let skip = (self.left.start % BLOCK_LEN) as usize;
        let wanted = (self.left.end - self.left.start).min(BLOCK_LEN) as usize;
        Ok(block.slice(skip..block.len().min(skip + wanted)))
    }
}
