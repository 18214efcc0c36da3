//! The end of a read, for which no get has been sent.

use std::collections::VecDeque;
use std::ops::Range;

use super::MOST_CHUNK_LOG2;
use crate::replicas::PieceRead;

/// Blobs are looked up in batches, so only the start of these bytes is known as pieces.
pub(super) struct UnopenedBytes {
    pub(super) pieces: VecDeque<PieceRead>,
    /// The offsets in the object of the bytes after `pieces`.
    pub(super) unresolved: Range<u64>,
}

impl UnopenedBytes {
    pub(super) fn new(range: Range<u64>) -> Self {
        Self {
            pieces: VecDeque::new(),
            unresolved: range,
        }
    }

    pub(super) fn length(&self) -> u64 {
        let in_pieces: u64 = self.pieces.iter().map(PieceRead::length).sum();
        in_pieces + (self.unresolved.end - self.unresolved.start)
    }

    /// The longest chunk of the pieces, or 0 if there are none.
    pub(super) fn longest_chunk(&self) -> u64 {
        let frames = self.pieces.iter().map(|piece| &piece.content.frame);
        frames
            .map(|frame| 1 << frame.chunk_log2.min(MOST_CHUNK_LOG2))
            .max()
            .unwrap_or(0)
    }

    /// Splits the first piece at the offset `end` of its blob, if that is within it.
    pub(super) fn split_first(&mut self, end: u64) {
        let Some(rest) = self.pieces.front_mut().filter(|piece| end < piece.range.end) else {
            return;
        };
        let mut first = rest.clone();
        first.range.end = end;
        rest.range.start = end;
        self.pieces.push_front(first);
    }
}
