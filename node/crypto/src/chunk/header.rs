//! The 32-byte blob header.

use crate::BlobId;
use crate::chunk::ChunkSize;

/// Length in bytes of a header.
pub(crate) const HEADER_LEN: usize = 32;
/// First bytes of every blob.
pub const MAGIC: [u8; 8] = *b"HOLDFST1";
/// The version that [`Header`] encodes and decodes.
const VERSION: u8 = Version::Plain as u8;

/// The header's version byte, which says what the chunks hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Version {
    /// The client's bytes.
    Plain = 1,
    /// The frames of [`crate::compression`].
    Compressed = 2,
}

impl Version {
    /// The stored `header` with this version.
    pub(crate) const fn apply(self, mut header: [u8; HEADER_LEN]) -> [u8; HEADER_LEN] {
        header[8] = self as u8;
        header
    }
}

/// How the chunks of a blob are protected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Suite {
    /// 0: plaintext chunks, each with its XXH3-128. Detects corruption but not tampering.
    Clear,
    /// 1: AES-256-GCM per chunk.
    Aes256Gcm,
}

impl Suite {
    /// The suite's number in the header.
    pub const fn number(self) -> u8 {
        match self {
            Self::Clear => 0,
            Self::Aes256Gcm => 1,
        }
    }

    /// The suite with this number, if there is one.
    pub(crate) const fn from_number(number: u8) -> Option<Self> {
        match number {
            0 => Some(Self::Clear),
            1 => Some(Self::Aes256Gcm),
            _ => None,
        }
    }
}

/// A blob's header. It is part of the associated data of every chunk and the footer, and of every key derivation.
/// So it contains no key version, which rewrapping changes, and no length, which the last-chunk flag and the
/// metadata provide.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct Header {
    /// Protection of the chunks.
    pub suite: Suite,
    /// Plaintext bytes per chunk.
    pub chunk: ChunkSize,
    /// The blob that the chunks belong to.
    pub blob: BlobId,
}

/// An error parsing a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// The magic is missing.
    #[error("not a blob header")]
    Magic,
    /// Written by a later release.
    #[error("frame version {0} is not supported by this release")]
    Version(u8),
    /// No such suite.
    #[error("suite {0} is not supported by this release")]
    Suite(u8),
    /// Outside the permitted chunk sizes.
    #[error("chunk size 2^{0} is outside 2^12 to 2^20")]
    ChunkSize(u8),
    /// Reserved bytes are not zero.
    #[error("reserved header bytes are not zero")]
    Reserved,
}

impl Header {
    /// The stored form.
    pub fn encode(&self) -> [u8; HEADER_LEN] {
        let mut out = [0; HEADER_LEN];
        out[..8].copy_from_slice(&MAGIC);
        out[8] = VERSION;
        out[9] = self.suite.number();
        out[10] = self.chunk.log2();
        out[16..].copy_from_slice(self.blob.as_bytes());
        out
    }

    /// Parses the stored form of any supported version.
    pub(crate) fn decode_versioned(bytes: &[u8; HEADER_LEN]) -> Result<(Self, Version), HeaderError> {
        if bytes[8] == Version::Compressed as u8 {
            return Ok((Self::decode(&Version::Plain.apply(*bytes))?, Version::Compressed));
        }
        Ok((Self::decode(bytes)?, Version::Plain))
    }

    /// Parses the stored form of an uncompressed blob's header, which is canonical.
    pub fn decode(bytes: &[u8; HEADER_LEN]) -> Result<Self, HeaderError> {
        let [magic @ .., _, _, _, _, _, _, _, _] = bytes.first_chunk::<16>().ok_or(HeaderError::Magic)?;
        if *magic != MAGIC {
            return Err(HeaderError::Magic);
        }
        if bytes[8] != VERSION {
            return Err(HeaderError::Version(bytes[8]));
        }
        let suite = Suite::from_number(bytes[9]).ok_or(HeaderError::Suite(bytes[9]))?;
        let chunk = ChunkSize::from_log2(bytes[10]).ok_or(HeaderError::ChunkSize(bytes[10]))?;
        if bytes[11..16] != [0; 5] {
            return Err(HeaderError::Reserved);
        }
        let blob = BlobId(*bytes.last_chunk::<16>().ok_or(HeaderError::Magic)?);
        Ok(Self { suite, chunk, blob })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn every_changed_byte_gives_an_error_or_another_header() {
        let header = Header {
            suite: Suite::Aes256Gcm,
            chunk: ChunkSize::DEFAULT,
            blob: BlobId([7; 16]),
        };
        let good = header.encode();
        assert_eq!(Header::decode(&good), Ok(header));
        for at in 0..HEADER_LEN {
            for flip in 1..=255 {
                let mut bad = good;
                bad[at] ^= flip;
                assert_ne!(Header::decode(&bad), Ok(header), "byte {at} xor {flip}");
            }
        }
    }

    proptest! {
        #[test]
        fn header_encoding_is_canonical(mut bytes: [u8; 32], suite in 0..3_u8, log2 in 10..22_u8) {
            bytes[..8].copy_from_slice(&MAGIC);
            bytes[8] = VERSION;
            bytes[9] = suite;
            bytes[10] = log2;
            bytes[11..16].fill(0);
            let parsed = Header::decode(&bytes);
            prop_assert_eq!(parsed.is_ok(), suite < 2 && (12..=20).contains(&log2));
            if let Ok(header) = parsed {
                prop_assert_eq!(header.encode(), bytes);
            }
        }
    }
}
