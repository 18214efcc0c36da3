//! Loads and validates the TLS files that a configuration names: those of the S3 listener and of the cluster peers.
//!
//! Errors name the file and the reason but never include key material.

pub mod credentials;
pub mod expiry;
mod files;
pub mod identity;
pub mod listener;
mod reload;
pub mod shut_out;
mod verifier;

pub use files::{TlsError, TlsFile};
pub use files::{read_chain, read_key};
pub use reload::{FromFiles, Reloadable};

/// What every peer's certificate bears as a DNS name, and what clients verify it by. Its own name stands in
/// a URI, since a node keeps its name while its addresses change.
pub const PEER_HOST: &str = "peer.holdfast.internal";

/// The ALPN name under which the peer port serves node disks. A Raft connection names no protocol.
pub const DISK_PROTOCOL: &[u8] = b"holdfast-disk/1";

/// The ALPN name under which it renews the caller's certificate.
pub const RENEWAL_PROTOCOL: &[u8] = b"holdfast-renew/1";

/// The ALPN name under which it copies and verifies replicas for the leader.
pub const WORK_PROTOCOL: &[u8] = b"holdfast-work/1";

/// The ALPN name of the streams on which a node asks another about its problems and directories.
pub const INSPECT_PROTOCOL: &[u8] = b"holdfast-inspect/1";

/// The ALPN name under which nodes share their read caches.
pub const CACHE_PROTOCOL: &[u8] = b"holdfast-cache/1";

/// The ALPN name under which nodes fetch new keys.
pub const KEYS_PROTOCOL: &[u8] = b"holdfast-keys/1";
