//! Streaming decoder from stored bytes to verified plaintext.

use std::ops::Range;

use bytes::{Buf, Bytes, BytesMut};

use crate::BlobId;
use crate::chunk::{HEADER_LEN, Layout, LayoutError, Opener, Position, RangeMap, TAG_LEN, Version};
use crate::compression::{Decompressor, FrameIndex};

/// A mismatch between the bytes read and the bytes written. The replica is corrupt or was tampered with, or the
/// backend returned the wrong data.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The stored header is not that of the blob.
    #[error("blob {blob}: the stored header does not match the expected header")]
    Header {
        /// The blob being read.
        blob: BlobId,
    },
    /// A chunk failed verification. None of its bytes were returned.
    #[error("blob {blob}: chunk {index} failed its integrity check")]
    Chunk {
        /// The blob being read.
        blob: BlobId,
        /// The chunk.
        index: u32,
    },
    /// The input ended early.
    #[error("blob {blob}: the stored data is truncated at or before chunk {index}")]
    Truncated {
        /// The blob being read.
        blob: BlobId,
        /// The first chunk that was not complete.
        index: u32,
    },
    /// The input is longer than the range.
    #[error("blob {blob}: received more stored bytes than requested")]
    Trailing {
        /// The blob being read.
        blob: BlobId,
    },
    /// The decoder failed earlier and was not resumed from another source.
    #[error("blob {blob}: decoder used after an error")]
    AfterFailure {
        /// The blob being read.
        blob: BlobId,
    },
}

/// Reads one range of one blob.
///
/// Feed it the bytes of [`RangeMap::stored`] in pieces of any size. A chunk is returned only after it is verified.
/// If a source fails, [`Decoder::resume`] returns the stored range to read from another replica. Earlier output
/// stays valid.
#[derive(Debug)]
pub struct Decoder {
    opener: Opener,
    map: RangeMap,
    /// The next chunk to return, or one past the map's last chunk when done.
    next: u32,
    /// Header bytes still to be compared.
    header_left: usize,
    /// Part of chunk `next`, when a piece ended within it.
    partial: BytesMut,
    failed: bool,
    decompressor: Option<Decompressor>,
}

impl Decoder {
    /// Reads the range `map` of the blob that `opener` opens.
    pub fn new(opener: Opener, map: RangeMap) -> Self {
        debug_assert_eq!(opener.header.chunk, map.layout().chunk());
        let next = map.first_chunk();
        let header_left = if next == 0 { HEADER_LEN } else { 0 };
        Self {
            opener,
            map,
            next,
            header_left,
            partial: BytesMut::new(),
            failed: false,
            decompressor: None,
        }
    }

    /// Reads the client bytes `range` of a compressed blob. [`Decoder::map`] covers the frames that hold them.
    ///
    /// # Errors
    /// The range is empty or not within the content.
    pub fn decompressing(
        mut opener: Opener,
        index: FrameIndex,
        range: Range<u64>,
    ) -> Result<Self, LayoutError> {
        if range.is_empty() || range.end > index.content_len() {
            return Err(LayoutError::Range {
                start: range.start,
                end: range.end,
                len: index.content_len(),
            });
        }
        let layout = Layout::new(opener.header.chunk, index.compressed_len())?;
        let map = layout.range(index.covering(&range))?;
        opener.codec.set_version(Version::Compressed);
        Ok(Self {
            decompressor: Some(Decompressor::new(index, range)),
            ..Self::new(opener, map)
        })
    }

    /// The range that is read.
    pub const fn map(&self) -> &RangeMap {
        &self.map
    }

    pub(crate) const fn opener(&self) -> &Opener {
        &self.opener
    }

    /// Plaintext offset of the next byte that will be returned.
    pub fn position(&self) -> u64 {
        if let Some(decompressor) = &self.decompressor {
            return decompressor.position();
        }
        let Range { start, end } = self.map.plaintext();
        (u64::from(self.next) << self.map.layout().chunk().log2()).clamp(start, end)
    }

    /// Takes stored bytes from `input` until it is empty (`None`) or a verified piece of plaintext
    /// is ready. Call again with the rest, even if that is empty: one chunk can hold several compressed frames.
    ///
    /// # Errors
    /// The replica is corrupt. No byte of the affected chunk is ever returned.
    pub fn push(&mut self, input: &mut Bytes) -> Result<Option<Bytes>, DecodeError> {
        let blob = self.opener.header.blob;
        if self.failed {
            return Err(DecodeError::AfterFailure { blob });
        }
        let pushed = self.next_content(input);
        if pushed.is_err() {
            self.failed = true;
            self.partial.clear();
        }
        pushed
    }

    /// Confirms that the whole range was returned.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`] if it was not.
    pub fn finish(&self) -> Result<(), DecodeError> {
        let blob = self.opener.header.blob;
        if self.failed {
            return Err(DecodeError::AfterFailure { blob });
        }
        if self.is_complete() {
            Ok(())
        } else {
            Err(DecodeError::Truncated {
                blob,
                index: self.next,
            })
        }
    }

    /// Whether the whole range was returned.
    pub const fn is_complete(&self) -> bool {
        match &self.decompressor {
            Some(decompressor) => decompressor.is_complete(),
            None => self.has_all_chunks(),
        }
    }

    const fn has_all_chunks(&self) -> bool {
        self.next > self.map.last_chunk()
    }

    /// The start of the range that [`resume`](Self::resume) would return. All bytes before it are verified.
    pub fn resume_offset(&self) -> u64 {
        self.map.stored_from(self.next.min(self.map.last_chunk())).start
    }

    /// The stored offset at which the chunk at [`resume_offset`](Self::resume_offset) ends.
    pub fn chunk_end(&self) -> u64 {
        let index = self.next.min(self.map.last_chunk());
        self.map.layout().chunk_offset(index) + self.map.layout().stored_in_chunk(index) as u64
    }

    /// The chunks of the range that have not been verified yet.
    pub const fn remaining_chunks(&self) -> Range<u32> {
        self.next..self.map.last_chunk() + 1
    }

    /// Expects the first chunk without the header before it. Each chunk's tag still covers the expected header.
    pub const fn skip_header(&mut self) {
        self.header_left = 0;
    }

    /// Takes back the last `chunks` chunks of an uncompressed blob. Call [`resume`](Self::resume) next.
    pub fn rewind(&mut self, chunks: u32) {
        self.next = self.next.saturating_sub(chunks).max(self.map.first_chunk());
    }

    /// Discards the partial chunk and any error. Returns the stored range to read from the next source, or `None`
    /// if the read is complete.
    pub fn resume(&mut self) -> Option<Range<u64>> {
        self.partial.clear();
        self.failed = false;
        if self.is_complete() {
            return None;
        }
        // Frames can be outstanding after the last chunk. It is then read again, so that the range is not empty.
        self.next = self.next.min(self.map.last_chunk());
        self.header_left = if self.next == 0 { HEADER_LEN } else { 0 };
        Some(self.map.stored_from(self.next))
    }

    fn next_content(&mut self, input: &mut Bytes) -> Result<Option<Bytes>, DecodeError> {
        loop {
            if let Some(decompressor) = &mut self.decompressor {
                let content = decompressor.pop().map_err(|_| DecodeError::Chunk {
                    blob: self.opener.header.blob,
                    index: self.next.saturating_sub(1),
                })?;
                if content.is_some() {
                    return Ok(content);
                }
            }
            match (self.try_push(input)?, &mut self.decompressor) {
                (Some(plaintext), Some(decompressor)) => decompressor.push(&plaintext),
                (plaintext, _) => return Ok(plaintext),
            }
        }
    }

    fn try_push(&mut self, input: &mut Bytes) -> Result<Option<Bytes>, DecodeError> {
        self.compare_header(input)?;
        while !input.is_empty() {
            if self.has_all_chunks() {
                return Err(DecodeError::Trailing {
                    blob: self.opener.header.blob,
                });
            }
            let Some(chunk) = self.next_chunk(input) else {
                return Ok(None);
            };
            let plaintext = self.open(chunk)?;
            // An empty blob's only chunk is checked like any other but yields nothing.
            if !plaintext.is_empty() {
                return Ok(Some(plaintext));
            }
        }
        Ok(None)
    }

    fn compare_header(&mut self, input: &mut Bytes) -> Result<(), DecodeError> {
        let arrived = input.split_to(self.header_left.min(input.len()));
        let expected = &self.opener.codec.header()[HEADER_LEN - self.header_left..];
        if !expected.starts_with(&arrived) {
            return Err(DecodeError::Header {
                blob: self.opener.header.blob,
            });
        }
        self.header_left -= arrived.len();
        Ok(())
    }

    /// Returns the next chunk and its tag as one buffer, once it is complete.
    fn next_chunk(&mut self, input: &mut Bytes) -> Option<Chunk> {
        let stored = self.map.layout().stored_in_chunk(self.next);
        let missing = stored - self.partial.len();
        let arrived = input.split_to(missing.min(input.len()));
        if arrived.len() == stored {
            return Some(Chunk::Borrowed(arrived));
        }
        if self.partial.is_empty() {
            self.partial.reserve(stored);
        }
        self.partial.extend_from_slice(&arrived);
        (self.partial.len() == stored).then(|| Chunk::Owned(self.partial.split()))
    }

    fn open(&mut self, chunk: Chunk) -> Result<Bytes, DecodeError> {
        let index = self.next;
        let position = if index == self.map.layout().last_chunk() {
            Position::Last
        } else {
            Position::Inner
        };
        let opened = match chunk {
            Chunk::Borrowed(chunk) if self.opener.codec.is_clear() => self.check(index, position, chunk),
            Chunk::Borrowed(chunk) => {
                // Decrypt in place if the buffer is not shared; otherwise copy it.
                let owned = chunk.try_into_mut().unwrap_or_else(|shared| self.copy(&shared));
                self.open_in_place(index, position, owned)
            }
            Chunk::Owned(chunk) => self.open_in_place(index, position, chunk),
        };
        let plaintext = opened.ok_or(DecodeError::Chunk {
            blob: self.opener.header.blob,
            index,
        })?;
        self.next += 1;
        Ok(plaintext.slice(self.map.wanted_in_chunk(index)))
    }

    fn copy(&mut self, shared: &[u8]) -> BytesMut {
        self.partial.reserve(shared.len());
        self.partial.extend_from_slice(shared);
        self.partial.split()
    }

    fn open_in_place(&self, index: u32, position: Position, mut chunk: BytesMut) -> Option<Bytes> {
        let (data, tag) = chunk.split_last_chunk_mut::<TAG_LEN>()?;
        self.opener.codec.open_chunk(index, position, data, tag).ok()?;
        chunk.truncate(chunk.len() - TAG_LEN);
        Some(chunk.freeze())
    }

    /// Suite 0 needs no copy: the bytes that were checked are returned.
    fn check(&self, index: u32, position: Position, mut chunk: Bytes) -> Option<Bytes> {
        let (data, tag) = chunk.split_last_chunk::<TAG_LEN>()?;
        self.opener
            .codec
            .check_clear_chunk(index, position, data, tag)
            .ok()?;
        chunk.truncate(chunk.remaining() - TAG_LEN);
        Some(chunk)
    }
}

/// One stored chunk with its tag, in memory that may or may not be shared.
enum Chunk {
    Borrowed(Bytes),
    Owned(BytesMut),
}
