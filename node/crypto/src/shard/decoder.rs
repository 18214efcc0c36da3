//! Restores data blocks from the same blocks of any k shards.
//!
//! Each call of the library's decoder transforms a table of the whole field, which costs far more than decoding one
//! block. The code is linear, so the decoder runs once, on unit vectors. That yields the coefficients with which every
//! missing block is a weighted sum of the blocks that were read. They do not depend on the blob, so they are cached.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use reed_solomon_simd::ReedSolomonDecoder;
use reed_solomon_simd::engine::{DefaultEngine, Engine, GF_MODULUS, tables};

use super::layout::GROUP_LEN;
use super::{ShardError, ShardLayout, codec_error};

/// Matrices that one thread keeps. Each takes under 1 KiB.
const CACHED_MATRICES: usize = 512;

type Matrix = Arc<[Row]>;

thread_local! {
    /// By the number of parity shards and the indexes of the inputs.
    static MATRICES: RefCell<HashMap<(usize, Vec<usize>), Matrix>> = RefCell::default();
}

/// Decodes stripes from one choice of k shards. It detects no corruption, so its input must have passed
/// [`ShardLayout::check_block`].
pub struct StripeDecoder {
    /// One for each data shard.
    rows: Matrix,
    engine: DefaultEngine,
}

/// A row of the decoding matrix.
enum Row {
    /// The block is the input at this position.
    Input(usize),
    /// The logarithm of each input's coefficient. In a maximum distance separable code, no coefficient is zero.
    Sum(Vec<u16>),
}

impl StripeDecoder {
    /// Decodes from the shards `indexes`, whose blocks must be passed in this order.
    ///
    /// # Errors
    /// They are not k distinct shards of the layout.
    pub fn new(layout: &ShardLayout, indexes: &[usize]) -> Result<Self, ShardError> {
        if indexes.len() != layout.data() {
            return Err(ShardError::Invalid("number of shards"));
        }
        let key = (layout.parity(), indexes.to_vec());
        let rows = MATRICES.with_borrow_mut(|matrices| {
            if let Some(rows) = matrices.get(&key) {
                return Ok(Arc::clone(rows));
            }
            if matrices.len() == CACHED_MATRICES {
                matrices.clear();
            }
            matrix(layout, indexes).inspect(|rows| {
                matrices.insert(key, Arc::clone(rows));
            })
        })?;
        Ok(Self {
            rows,
            engine: DefaultEngine::new(),
        })
    }

    /// The padded block of data shard `index` in the stripe of `blocks`.
    ///
    /// # Errors
    /// `index` is not a data shard, or `blocks` are not k blocks of one length.
    pub fn block(&self, index: usize, blocks: &[Bytes]) -> Result<Bytes, ShardError> {
        if blocks.len() != self.rows.len() {
            return Err(ShardError::Invalid("number of blocks"));
        }
        let len = blocks[0].len();
        if !len.is_multiple_of(GROUP_LEN) || blocks.iter().any(|block| block.len() != len) {
            return Err(ShardError::Invalid("block length"));
        }
        match self.rows.get(index) {
            Some(Row::Input(position)) => Ok(blocks[*position].clone()),
            Some(Row::Sum(logs)) => Ok(self.weighted_sum(logs, blocks)),
            None => Err(ShardError::Invalid("shard index")),
        }
    }

    /// The padded blocks of all data shards in the stripe of `blocks`.
    ///
    /// # Errors
    /// `blocks` are not k blocks of one length.
    pub fn stripe(&self, blocks: &[Bytes]) -> Result<Vec<Bytes>, ShardError> {
        (0..self.rows.len())
            .map(|index| self.block(index, blocks))
            .collect()
    }

    /// Works in one buffer, by Horner's method: `ax + by = (x * a/b + y) * b`.
    fn weighted_sum(&self, logs: &[u16], blocks: &[Bytes]) -> Bytes {
        let modulus = u32::from(GF_MODULUS);
        let mut sum = blocks[0].to_vec();
        for (position, &log) in logs.iter().enumerate() {
            let next_log = logs.get(position + 1).copied().unwrap_or(0);
            let ratio = (u32::from(log) + modulus - u32::from(next_log)) % modulus;
            if ratio != 0 {
                self.engine.mul(sum.as_chunks_mut::<GROUP_LEN>().0, ratio as u16);
            }
            if let Some(next) = blocks.get(position + 1) {
                xor(&mut sum, next);
            }
        }
        sum.into()
    }
}

impl fmt::Debug for StripeDecoder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StripeDecoder").finish_non_exhaustive()
    }
}

fn matrix(layout: &ShardLayout, indexes: &[usize]) -> Result<Matrix, ShardError> {
    let mut codec =
        ReedSolomonDecoder::new(layout.data(), layout.parity(), GROUP_LEN).map_err(codec_error)?;
    for (position, &index) in indexes.iter().enumerate() {
        let mut unit = [0_u8; GROUP_LEN];
        unit[position] = 1;
        let added = match index.checked_sub(layout.data()) {
            Some(parity) => codec.add_recovery_shard(parity, unit),
            None => codec.add_original_shard(index, unit),
        };
        added.map_err(codec_error)?;
    }
    let decoded = codec.decode().map_err(codec_error)?;
    let mut rows = Vec::with_capacity(layout.data());
    for wanted in 0..layout.data() {
        let row = match decoded.restored_original(wanted) {
            Some(group) => Some(Row::Sum(logarithms(group, indexes.len()))),
            None => indexes.iter().position(|&index| index == wanted).map(Row::Input),
        };
        rows.push(row.ok_or(ShardError::Invalid("shard index"))?);
    }
    Ok(rows.into())
}

/// The logarithms of the first `count` symbols of a group, which stores all low bytes before all high bytes.
fn logarithms(group: &[u8], count: usize) -> Vec<u16> {
    let log = &tables::get_exp_log().log;
    (0..count)
        .map(|at| u16::from_le_bytes([group[at], group[at + GROUP_LEN / 2]]))
        .map(|symbol| log[usize::from(symbol)])
        .collect()
}

/// Uses wide words, so that unoptimized builds are usable too.
fn xor(sum: &mut [u8], block: &[u8]) {
    let words = block.as_chunks::<16>().0;
    for (target, word) in sum.as_chunks_mut::<16>().0.iter_mut().zip(words) {
        *target = (u128::from_ne_bytes(*target) ^ u128::from_ne_bytes(*word)).to_ne_bytes();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::BlobId;

    fn rows(blob: u8, parity: usize, indexes: &[usize]) -> Matrix {
        let layout = ShardLayout::new(BlobId([blob; 16]), 2, parity, 1000, 200).unwrap();
        StripeDecoder::new(&layout, indexes).unwrap().rows
    }

    #[test]
    fn blobs_share_a_matrix() {
        let first = rows(1, 1, &[1, 2]);
        assert!(Arc::ptr_eq(&first, &rows(2, 1, &[1, 2])));
        assert!(!Arc::ptr_eq(&first, &rows(1, 2, &[1, 2])));
        assert!(!Arc::ptr_eq(&first, &rows(1, 1, &[2, 1])));
    }
}
