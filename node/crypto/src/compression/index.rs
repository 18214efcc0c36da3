//! Maps client bytes to the frames that hold them.

use std::ops::Range;

/// Client bytes in every frame but the last.
pub const FRAME_LEN: u64 = 256 << 10;

/// The most client bytes in a compressed blob: 64 frames.
pub const MAX_CONTENT_LEN: u64 = 64 * FRAME_LEN;

/// The frame lengths of a compressed blob. A frame that is as long as its client bytes holds them unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FrameIndex {
    content_len: u64,
    lengths: Vec<u32>,
}

impl FrameIndex {
    /// `None` unless `content_len` is 1 to [`MAX_CONTENT_LEN`], and each of its frames has a length from 1 to the number
    /// of its client bytes.
    pub fn new(content_len: u64, lengths: Vec<u32>) -> Option<Self> {
        let index = Self { content_len, lengths };
        let count = index.lengths.len();
        let is_valid = (1..=MAX_CONTENT_LEN).contains(&content_len)
            && count as u64 == content_len.div_ceil(FRAME_LEN)
            && (0..count)
                .all(|frame| (1..=index.content_in(frame)).contains(&(index.lengths[frame] as usize)));
        is_valid.then_some(index)
    }

    /// Client bytes in the blob.
    pub const fn content_len(&self) -> u64 {
        self.content_len
    }

    /// The length of each frame.
    pub fn lengths(&self) -> &[u32] {
        &self.lengths
    }

    /// The length of all frames, which is the blob's plaintext length.
    pub(crate) fn compressed_len(&self) -> u64 {
        self.offset(self.lengths.len())
    }

    /// The plaintext range of the frames that hold the client bytes `range`.
    pub(crate) fn covering(&self, range: &Range<u64>) -> Range<u64> {
        let first = range.start / FRAME_LEN;
        let end = range.end.div_ceil(FRAME_LEN);
        self.offset(first as usize)..self.offset(end as usize)
    }

    /// Client bytes in a frame, which must exist.
    pub(super) fn content_in(&self, frame: usize) -> usize {
        (self.content_len - frame as u64 * FRAME_LEN).min(FRAME_LEN) as usize
    }

    fn offset(&self, frame: usize) -> u64 {
        self.lengths.iter().take(frame).copied().map(u64::from).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lengths_must_fit_the_content() {
        assert!(FrameIndex::new(FRAME_LEN + 1, vec![9, 1]).is_some());
        assert!(FrameIndex::new(MAX_CONTENT_LEN, vec![9; 64]).is_some());
        for (content_len, lengths) in [
            (0, vec![]),
            (10, vec![0]),
            (10, vec![5, 5]),
            (FRAME_LEN + 1, vec![9]),
            (FRAME_LEN + 1, vec![9, 2]),
            (MAX_CONTENT_LEN + 1, vec![1; 65]),
        ] {
            assert_eq!(FrameIndex::new(content_len, lengths), None);
        }
    }

    #[test]
    fn a_range_needs_only_its_frames() {
        let index = FrameIndex::new(3 * FRAME_LEN, vec![10, 20, 40]).unwrap();
        assert_eq!(index.covering(&(FRAME_LEN..2 * FRAME_LEN)), 10..30);
        assert_eq!(index.covering(&(FRAME_LEN - 1..2 * FRAME_LEN + 1)), 0..70);
    }
}
