//! What a backend reports about a stored body.

use raft_types::checksum::Crc64;

use crate::listing::ProviderVersion;

/// The metadata of a stored body.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Head {
    /// Its size in bytes.
    pub size: u64,
    /// The checksum of the stored data, if the backend keeps one.
    pub evidence: Evidence,
    /// The version, on a versioned backend.
    pub version: Option<ProviderVersion>,
}

/// The checksum that a backend reports for a stored body.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Evidence {
    /// The CRC64-NVME of the bytes that the backend received.
    Crc64(Crc64),
    /// The MD5 of the bytes that the backend received.
    Md5([u8; 16]),
    /// No checksum.
    None,
}
