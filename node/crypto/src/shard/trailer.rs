//! The last 72 bytes of every shard, which describe it without a database.
//!
//! ```text
//!  0  16  blob id
//! 16   8  stored bytes of the blob
//! 24   8  CRC-64/NVME of the blob
//! 32   8  CRC-64/NVME of the shard before this trailer
//! 40   4  bytes of the blob's footer
//! 44   3  k, m and the shard's index
//! 47   1  shard version, which also identifies the code
//! 48  16  XXH3-128 of bytes 0 to 47
//! 64   8  "HOLDSHD1"
//! ```
//!
//! All numbers are big-endian. The version and the magic keep their distance from the end in every later version.

use bytes::Buf;

use super::{ShardError, ShardLayout};
use crate::chunk::xxh3_128;
use crate::{BlobId, Crc64Nvme};

/// Length in bytes of a shard trailer.
pub const SHARD_TRAILER_LEN: usize = 72;
/// Last bytes of every shard.
pub const SHARD_MAGIC: [u8; 8] = *b"HOLDSHD1";
const VERSION: u8 = 1;

/// A shard's description of itself. Its checksum detects corruption, not tampering.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ShardTrailer {
    pub(super) layout: ShardLayout,
    pub(super) index: usize,
    pub(super) blob_crc: u64,
    pub(super) preceding_crc: u64,
}

impl ShardTrailer {
    /// The layout of the blob's shards.
    pub const fn layout(&self) -> ShardLayout {
        self.layout
    }

    /// The shard's index.
    pub const fn index(&self) -> usize {
        self.index
    }

    /// CRC-64/NVME of the blob's stored bytes.
    pub const fn blob_crc(&self) -> u64 {
        self.blob_crc
    }

    /// CRC-64/NVME of the whole shard as it was written.
    pub fn shard_crc(&self) -> u64 {
        let own = Crc64Nvme::of(&self.encode());
        Crc64Nvme::combine(self.preceding_crc, own, SHARD_TRAILER_LEN as u64)
    }

    pub(super) fn encode(&self) -> [u8; SHARD_TRAILER_LEN] {
        let mut out = [0; SHARD_TRAILER_LEN];
        out[..16].copy_from_slice(self.layout.blob().as_bytes());
        out[16..24].copy_from_slice(&self.layout.blob_len().to_be_bytes());
        out[24..32].copy_from_slice(&self.blob_crc.to_be_bytes());
        out[32..40].copy_from_slice(&self.preceding_crc.to_be_bytes());
        out[40..44].copy_from_slice(&self.layout.footer_len().to_be_bytes());
        out[44] = self.layout.data() as u8;
        out[45] = self.layout.parity() as u8;
        out[46] = self.index as u8;
        out[47] = VERSION;
        let checksum = xxh3_128(&[&out[..48]]);
        out[48..64].copy_from_slice(&checksum);
        out[64..].copy_from_slice(&SHARD_MAGIC);
        out
    }

    /// Parses the trailer at the end of `tail`, the last bytes of a file.
    ///
    /// # Errors
    /// [`ShardError::NotAShard`] for another kind of file. Any other error means a shard that cannot be used.
    pub fn parse(tail: &[u8]) -> Result<Self, ShardError> {
        if !tail.ends_with(&SHARD_MAGIC) {
            return Err(ShardError::NotAShard);
        }
        let raw = tail
            .last_chunk::<SHARD_TRAILER_LEN>()
            .ok_or(ShardError::Trailer)?;
        if raw[47] != VERSION {
            return Err(ShardError::Version(raw[47]));
        }
        if raw[48..64] != xxh3_128(&[&raw[..48]]) {
            return Err(ShardError::Trailer);
        }
        let mut fields = raw.as_slice();
        let blob = BlobId(fields.get_u128().to_be_bytes());
        let blob_len = fields.get_u64();
        let blob_crc = fields.get_u64();
        let preceding_crc = fields.get_u64();
        let footer_len = fields.get_u32();
        let data = usize::from(fields.get_u8());
        let parity = usize::from(fields.get_u8());
        let index = usize::from(fields.get_u8());
        if index >= data + parity {
            return Err(ShardError::Invalid("shard index"));
        }
        let layout = ShardLayout::new(blob, data, parity, blob_len, footer_len)?;
        Ok(Self {
            layout,
            index,
            blob_crc,
            preceding_crc,
        })
    }
}
