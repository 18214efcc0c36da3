//! Reed-Solomon coding of a blob's stored bytes. Needs no key.
//!
//! The stored bytes are cut into k contiguous, equally padded *pieces*, to which m parity pieces are added. A *shard*
//! stores one piece in checksummed *blocks*. The blocks with the same number in all shards are a *stripe*.
//!
//! ```text
//! block 0 ‖ checksum ‖ … ‖ last block ‖ checksum ‖ the blob's footer ‖ shard trailer
//! ```

mod decoder;
mod encoder;
mod layout;
#[cfg(test)]
mod tests;
mod trailer;

pub use decoder::StripeDecoder;
pub use encoder::{ShardEncoder, ShardEnd, StripeChecksum};
pub use layout::{BLOCK_LEN, MAX_SHARDS, STORED_BLOCK_LEN, ShardLayout};
pub use trailer::{SHARD_MAGIC, SHARD_TRAILER_LEN, ShardTrailer};

/// Why shards cannot be encoded or decoded.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ShardError {
    /// The bytes do not end with [`SHARD_MAGIC`].
    #[error("not a shard")]
    NotAShard,
    /// A later release wrote the shard.
    #[error("unknown shard version {0}; read it with a newer release")]
    Version(u8),
    /// The trailer failed its checksum.
    #[error("the shard trailer is damaged")]
    Trailer,
    /// A block failed its checksum.
    #[error("block {block} of shard {index} failed its integrity check")]
    Block {
        /// The shard.
        index: usize,
        /// The block.
        block: u64,
    },
    /// The encoder's input was not the blob.
    #[error("blob checksum mismatch: found {found:016x}, expected {expected:016x}")]
    Checksum {
        /// CRC of the input.
        found: u64,
        /// CRC of the blob.
        expected: u64,
    },
    /// An argument or a trailer field is out of range.
    #[error("invalid {0} for erasure coding")]
    Invalid(&'static str),
    /// The Reed-Solomon library refused its input.
    #[error("erasure coding failed: {0}")]
    Codec(String),
}

fn codec_error(error: reed_solomon_simd::Error) -> ShardError {
    ShardError::Codec(error.to_string())
}
