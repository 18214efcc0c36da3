//! Maps a blob's stored bytes to shards and blocks.

use std::ops::Range;

use bytes::Bytes;

use super::{SHARD_TRAILER_LEN, ShardError};
use crate::BlobId;
use crate::chunk::xxh3_128;
use crate::footer::MAX_FOOTER_LEN;

/// Length of every block of a shard but the last.
pub const BLOCK_LEN: u64 = 64 << 10;
/// Length of a full block with its checksum.
pub const STORED_BLOCK_LEN: u64 = BLOCK_LEN + CHECKSUM_LEN as u64;
/// Maximum number of data and parity shards together.
pub const MAX_SHARDS: usize = 12;

pub(super) const CHECKSUM_LEN: usize = 16;
/// The library keeps its output stable across versions only for multiples of this length.
pub(super) const GROUP_LEN: usize = 64;
/// Keeps offsets from overflowing.
const MAX_BLOB_LEN: u64 = 1 << 60;

/// The geometry of one blob's shards. Data shards have the lowest indexes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct ShardLayout {
    blob: BlobId,
    data: usize,
    parity: usize,
    blob_len: u64,
    footer_len: u32,
}

impl ShardLayout {
    /// The layout for a blob of `blob_len` stored bytes, of which the last `footer_len` are its footer.
    ///
    /// # Errors
    /// A count or a length is out of range.
    pub fn new(
        blob: BlobId,
        data: usize,
        parity: usize,
        blob_len: u64,
        footer_len: u32,
    ) -> Result<Self, ShardError> {
        if data < 2 || parity == 0 || data.saturating_add(parity) > MAX_SHARDS {
            return Err(ShardError::Invalid("number of shards"));
        }
        if footer_len > MAX_FOOTER_LEN || blob_len <= u64::from(footer_len) || blob_len > MAX_BLOB_LEN {
            return Err(ShardError::Invalid("blob or footer length"));
        }
        Ok(Self {
            blob,
            data,
            parity,
            blob_len,
            footer_len,
        })
    }

    /// The blob.
    pub const fn blob(&self) -> BlobId {
        self.blob
    }

    /// The number of data shards, k.
    pub const fn data(&self) -> usize {
        self.data
    }

    /// The number of parity shards, m.
    pub const fn parity(&self) -> usize {
        self.parity
    }

    /// The blob's stored length.
    pub const fn blob_len(&self) -> u64 {
        self.blob_len
    }

    /// The length of the blob's footer.
    pub const fn footer_len(&self) -> u32 {
        self.footer_len
    }

    /// The length of each piece, with padding.
    pub const fn piece_len(&self) -> u64 {
        self.blob_len
            .div_ceil(self.data as u64)
            .next_multiple_of(GROUP_LEN as u64)
    }

    /// The number of blocks in each shard.
    pub const fn blocks(&self) -> u64 {
        self.piece_len().div_ceil(BLOCK_LEN)
    }

    /// The length of a block, with padding and without its checksum. Zero after the last block.
    pub fn block_len(&self, block: u64) -> usize {
        self.piece_len().saturating_sub(block * BLOCK_LEN).min(BLOCK_LEN) as usize
    }

    /// The stored length of each shard.
    pub const fn shard_len(&self) -> u64 {
        self.body_len() + self.footer_len as u64 + SHARD_TRAILER_LEN as u64
    }

    const fn body_len(&self) -> u64 {
        self.piece_len() + self.blocks() * CHECKSUM_LEN as u64
    }

    /// The bytes of the blob that a data shard holds. Empty if it holds only padding.
    pub fn piece(&self, index: usize) -> Range<u64> {
        let start = index as u64 * self.piece_len();
        start.min(self.blob_len)..(start + self.piece_len()).min(self.blob_len)
    }

    /// The bytes of the blob that a block of a data shard holds. Empty if it holds only padding.
    pub fn block_in_blob(&self, index: usize, block: u64) -> Range<u64> {
        let piece = self.piece(index);
        let start = piece.start + block * BLOCK_LEN;
        start.min(piece.end)..(start + BLOCK_LEN).min(piece.end)
    }

    /// The bytes of a shard that hold `blocks` and their checksums.
    pub fn stored_blocks(&self, blocks: Range<u64>) -> Range<u64> {
        let offset = |block: u64| (block * STORED_BLOCK_LEN).min(self.body_len());
        offset(blocks.start)..offset(blocks.end)
    }

    /// Verifies a stored block and returns it without its checksum.
    ///
    /// # Errors
    /// It is corrupt, or belongs to another blob, coding, shard or position.
    pub fn check_block(&self, index: usize, block: u64, mut stored: Bytes) -> Result<Bytes, ShardError> {
        let len = self.block_len(block);
        if stored.len() != len + CHECKSUM_LEN || stored[len..] != self.checksum(index, block, &stored[..len])
        {
            return Err(ShardError::Block { index, block });
        }
        stored.truncate(len);
        Ok(stored)
    }

    pub(super) fn checksum(&self, index: usize, block: u64, bytes: &[u8]) -> [u8; CHECKSUM_LEN] {
        let shard = [self.data as u8, self.parity as u8, index as u8];
        xxh3_128(&[self.blob.as_bytes(), &shard, &block.to_be_bytes(), bytes])
    }
}
