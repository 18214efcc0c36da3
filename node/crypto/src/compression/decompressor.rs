//! Turns verified plaintext into a range of client bytes, one frame at a time.

use std::ops::Range;

use bytes::{Buf, Bytes, BytesMut};

use super::{FRAME_LEN, FrameIndex};

/// Checked first, because the library also accepts skippable frames and its legacy formats.
const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// A frame does not decompress to exactly its client length.
#[derive(Debug)]
pub(crate) struct InvalidFrame;

#[derive(Debug)]
pub(crate) struct Decompressor {
    index: FrameIndex,
    /// Client bytes still to be returned.
    wanted: Range<u64>,
    /// Plaintext from the start of the next frame.
    pending: BytesMut,
}

impl Decompressor {
    /// Expects the plaintext of [`FrameIndex::covering`]. `wanted` must be within the content.
    pub(crate) fn new(index: FrameIndex, wanted: Range<u64>) -> Self {
        Self {
            index,
            wanted,
            pending: BytesMut::new(),
        }
    }

    pub(crate) const fn position(&self) -> u64 {
        self.wanted.start
    }

    pub(crate) const fn is_complete(&self) -> bool {
        self.wanted.start == self.wanted.end
    }

    pub(crate) fn push(&mut self, plaintext: &[u8]) {
        self.pending.extend_from_slice(plaintext);
    }

    /// The wanted bytes of the next frame, if all of it has arrived. An invalid frame stays next, so it fails again.
    pub(crate) fn pop(&mut self) -> Result<Option<Bytes>, InvalidFrame> {
        if self.is_complete() {
            return Ok(None);
        }
        let frame = (self.wanted.start / FRAME_LEN) as usize;
        let frame_len = self.index.lengths()[frame] as usize;
        if self.pending.len() < frame_len {
            return Ok(None);
        }
        let content_len = self.index.content_in(frame);
        let mut content = if frame_len == content_len {
            self.pending.split_to(frame_len).freeze()
        } else {
            let content = decompress(&self.pending[..frame_len], content_len)?;
            self.pending.advance(frame_len);
            content
        };
        content.advance((self.wanted.start % FRAME_LEN) as usize);
        content.truncate((self.wanted.end - self.wanted.start) as usize);
        self.wanted.start += content.len() as u64;
        // A small range that waits for its client must not keep the whole frame in memory.
        if content.len() < content_len / 4 {
            content = Bytes::copy_from_slice(&content);
        }
        Ok(Some(content))
    }
}

/// Allocates at most `content_len` bytes of output, whatever the frame declares.
fn decompress(frame: &[u8], content_len: usize) -> Result<Bytes, InvalidFrame> {
    if !frame.starts_with(&ZSTD_MAGIC) {
        return Err(InvalidFrame);
    }
    match zstd::bulk::decompress(frame, content_len) {
        Ok(content) if content.len() == content_len => Ok(content.into()),
        _ => Err(InvalidFrame),
    }
}
