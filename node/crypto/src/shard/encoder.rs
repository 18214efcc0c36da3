//! Streaming encoder from a blob's stored bytes to its shards.

use std::fmt;

use bytes::Bytes;
use reed_solomon_simd::ReedSolomonEncoder;

use super::layout::CHECKSUM_LEN;
use super::{ShardError, ShardLayout, ShardTrailer, codec_error};
use crate::Crc64Nvme;

/// Computes a blob's CRC-64/NVME from its data blocks, stripe by stripe.
#[derive(Debug)]
pub struct StripeChecksum {
    layout: ShardLayout,
    next_block: u64,
    pieces: Vec<Crc64Nvme>,
}

impl StripeChecksum {
    /// Starts at the first stripe.
    pub fn new(layout: ShardLayout) -> Self {
        Self {
            layout,
            next_block: 0,
            pieces: vec![Crc64Nvme::new(); layout.data()],
        }
    }

    /// Adds the next block of each data shard, with or without its padding.
    ///
    /// # Errors
    /// The number or the lengths of the blocks do not match the layout.
    pub fn update(&mut self, blocks: &[Bytes]) -> Result<(), ShardError> {
        if blocks.len() != self.layout.data() || self.next_block == self.layout.blocks() {
            return Err(ShardError::Invalid("number of blocks"));
        }
        for (index, bytes) in blocks.iter().enumerate() {
            let range = self.layout.block_in_blob(index, self.next_block);
            let len = (range.end - range.start) as usize;
            if bytes.len() != len && bytes.len() != self.layout.block_len(self.next_block) {
                return Err(ShardError::Invalid("block length"));
            }
            self.pieces[index].update(&bytes[..len]);
        }
        self.next_block += 1;
        Ok(())
    }

    /// The blob's checksum, once every stripe has been added.
    pub fn value(&self) -> u64 {
        let mut crc = self.pieces[0].value();
        for (index, piece) in self.pieces.iter().enumerate().skip(1) {
            let range = self.layout.piece(index);
            crc = Crc64Nvme::combine(crc, piece.value(), range.end - range.start);
        }
        crc
    }
}

/// The end of one shard.
#[derive(Debug, Clone)]
pub struct ShardEnd {
    /// The bytes after its last block.
    pub tail: Bytes,
    /// CRC-64/NVME of the whole shard.
    pub crc: u64,
}

/// Encodes all shards of a blob, holding one stripe at a time. A shard is complete only with its tail, which is
/// returned only if the input had the blob's checksum.
pub struct ShardEncoder {
    layout: ShardLayout,
    blob_crc: u64,
    input: StripeChecksum,
    outputs: Vec<Crc64Nvme>,
    footer: Vec<u8>,
    codec: ReedSolomonEncoder,
}

impl ShardEncoder {
    /// Encodes the blob whose stored bytes have the checksum `blob_crc`.
    ///
    /// # Errors
    /// The library does not support the layout.
    pub fn new(layout: ShardLayout, blob_crc: u64) -> Result<Self, ShardError> {
        let codec = ReedSolomonEncoder::new(layout.data(), layout.parity(), layout.block_len(0))
            .map_err(codec_error)?;
        Ok(Self {
            layout,
            blob_crc,
            input: StripeChecksum::new(layout),
            outputs: vec![Crc64Nvme::new(); layout.data() + layout.parity()],
            footer: vec![0; layout.footer_len() as usize],
            codec,
        })
    }

    /// Takes the next [`ShardLayout::block_in_blob`] of each data shard, with or without its padding. Returns the next
    /// stored bytes of every shard, by index.
    ///
    /// # Errors
    /// The number or the lengths of the blocks do not match the layout.
    pub fn push(&mut self, blocks: &[Bytes]) -> Result<Vec<Bytes>, ShardError> {
        let layout = self.layout;
        let block = self.input.next_block;
        let len = layout.block_len(block);
        self.input.update(blocks)?;
        self.codec
            .reset(layout.data(), layout.parity(), len)
            .map_err(codec_error)?;
        let mut stripe = Vec::with_capacity(self.outputs.len());
        for (index, bytes) in blocks.iter().enumerate() {
            let range = layout.block_in_blob(index, block);
            let bytes = &bytes[..(range.end - range.start) as usize];
            self.collect_footer(range.start, bytes);
            let stored = stored_block(&layout, index, block, bytes);
            self.codec
                .add_original_shard(&stored[..len])
                .map_err(codec_error)?;
            stripe.push(stored);
        }
        let parity = self.codec.encode().map_err(codec_error)?;
        for bytes in parity.recovery_iter() {
            stripe.push(stored_block(&layout, stripe.len(), block, bytes));
        }
        for (crc, stored) in self.outputs.iter_mut().zip(&stripe) {
            crc.update(stored);
        }
        Ok(stripe)
    }

    /// Keeps the part of `bytes`, which start at `offset` in the blob, that belongs to the footer.
    fn collect_footer(&mut self, offset: u64, bytes: &[u8]) {
        let footer_start = self.layout.blob_len() - self.footer.len() as u64;
        let skip = footer_start.saturating_sub(offset).min(bytes.len() as u64);
        let part = &bytes[skip as usize..];
        let at = offset.saturating_sub(footer_start) as usize;
        self.footer[at..at + part.len()].copy_from_slice(part);
    }

    /// Returns the end of every shard, by index.
    ///
    /// # Errors
    /// The input was incomplete or corrupt.
    pub fn finish(self) -> Result<Vec<ShardEnd>, ShardError> {
        if self.input.next_block != self.layout.blocks() {
            return Err(ShardError::Invalid("number of blocks"));
        }
        let found = self.input.value();
        if found != self.blob_crc {
            return Err(ShardError::Checksum {
                found,
                expected: self.blob_crc,
            });
        }
        let mut ends = Vec::with_capacity(self.outputs.len());
        for (index, mut crc) in self.outputs.into_iter().enumerate() {
            crc.update(&self.footer);
            let trailer = ShardTrailer {
                layout: self.layout,
                index,
                blob_crc: self.blob_crc,
                preceding_crc: crc.value(),
            };
            let trailer = trailer.encode();
            crc.update(&trailer);
            let tail = [self.footer.as_slice(), trailer.as_slice()].concat();
            ends.push(ShardEnd {
                tail: tail.into(),
                crc: crc.value(),
            });
        }
        Ok(ends)
    }
}

impl fmt::Debug for ShardEncoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShardEncoder")
            .field("layout", &self.layout)
            .finish_non_exhaustive()
    }
}

/// Pads a block and appends its checksum.
fn stored_block(layout: &ShardLayout, index: usize, block: u64, bytes: &[u8]) -> Bytes {
    let len = layout.block_len(block);
    let mut stored = Vec::with_capacity(len + CHECKSUM_LEN);
    stored.extend_from_slice(bytes);
    stored.resize(len, 0);
    let checksum = layout.checksum(index, block, &stored);
    stored.extend_from_slice(&checksum);
    stored.into()
}
