//! One interface over the hash functions that are too slow to run between two reads.

use std::fmt;

use aws_lc_rs::digest;
use xxhash_rust::xxh3::Xxh3;
use xxhash_rust::xxh64::Xxh64;

use super::md5_stream::Md5;
use crate::port::ChecksumAlgorithm;

/// A hash being computed.
#[derive(Clone)]
pub(super) enum Engine {
    Md5(Md5),
    Sha(digest::Context),
    Xxh64(Xxh64),
    Xxh3(Box<Xxh3>),
    Xxh128(Box<Xxh3>),
}

/// A hash that was computed: at most 64 bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Hash {
    bytes: [u8; 64],
    length: usize,
}

impl Engine {
    pub(super) fn md5() -> Self {
        Self::Md5(Md5::new())
    }

    /// The engine of a checksum; `None` for a CRC.
    pub(super) fn of(algorithm: ChecksumAlgorithm) -> Option<Self> {
        use ChecksumAlgorithm as A;
        Some(match algorithm {
            A::Crc32 | A::Crc32c | A::Crc64Nvme => return None,
            A::Sha1 => Self::Sha(digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY)),
            A::Sha256 => Self::sha256(),
            A::Sha512 => Self::Sha(digest::Context::new(&digest::SHA512)),
            A::Md5 => Self::md5(),
            A::XxHash64 => Self::Xxh64(Xxh64::new(0)),
            A::XxHash3 => Self::Xxh3(Box::default()),
            A::XxHash128 => Self::Xxh128(Box::default()),
        })
    }

    pub(super) fn sha256() -> Self {
        Self::Sha(digest::Context::new(&digest::SHA256))
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Md5(hasher) => hasher.update(bytes),
            Self::Sha(context) => context.update(bytes),
            Self::Xxh64(hasher) => hasher.update(bytes),
            Self::Xxh3(hasher) | Self::Xxh128(hasher) => hasher.update(bytes),
        }
    }

    pub(super) fn finish(self) -> Hash {
        match self {
            Self::Md5(hasher) => Hash::new(hasher.finish().as_flattened()),
            Self::Sha(context) => Hash::new(context.finish().as_ref()),
            Self::Xxh64(hasher) => Hash::new(&hasher.digest().to_be_bytes()),
            Self::Xxh3(hasher) => Hash::new(&hasher.digest().to_be_bytes()),
            Self::Xxh128(hasher) => Hash::new(&hasher.digest128().to_be_bytes()),
        }
    }
}

impl Hash {
    fn new(value: &[u8]) -> Self {
        let mut bytes = [0; 64];
        bytes.iter_mut().zip(value).for_each(|(to, from)| *to = *from);
        Self {
            bytes,
            length: value.len().min(64),
        }
    }

    /// The value.
    pub(super) fn bytes(&self) -> &[u8] {
        self.bytes.get(..self.length).unwrap_or(&self.bytes)
    }

    /// The value, where it has `N` bytes.
    pub(super) fn exactly<const N: usize>(&self) -> Option<[u8; N]> {
        self.bytes().try_into().ok()
    }
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Md5(_) => "Engine::Md5",
            Self::Sha(_) => "Engine::Sha",
            Self::Xxh64(_) | Self::Xxh3(_) | Self::Xxh128(_) => "Engine::Xxh",
        })
    }
}
