//! The stored blob format and its key hierarchy.
//!
//! A *blob* is the byte sequence stored on a backend: a header, independently sealed chunks, and a footer that
//! describes the blob without a database. This crate encodes and decodes blobs, maps plaintext ranges to stored
//! ranges, and manages keys. The byte layout is specified in `docs/reference/blob-format.md`, next to an independent
//! Python reader.
//!
//! ```text
//!  master key (provider) ── wraps ──► bucket key (random, versioned) ── wraps ──► data key (one per blob)
//!                                                                                    │ HKDF
//!   header ‖ chunk 0 ‖ tag ‖ chunk 1 ‖ tag ‖ … ‖ last chunk ‖ tag ‖ footer ◄── chunk key, nonces, commitment
//! ```
//!
//! Entry points:
//! - writing: [`Encryption::sealer`] → [`frame::Encoder`];
//! - reading: [`keys::Keyring::opener`] (or [`frame::Opener::clear`]) → [`frame::Decoder`] over a
//!   [`frame::RangeMap`], [`frame::Verifier`] over all stored bytes;
//! - a stored blob's own metadata: [`footer::Trailer`] → [`footer::Footer`];
//! - erasure coding: [`shard::ShardEncoder`] and [`shard::StripeDecoder`];
//! - keys: [`keys::KeyProvider`] → [`keys::MasterKey`] → [`keys::Keyring`], stored as [`keys::KeyringContents`];
//! - operations keyed by the cluster secret: [`ClusterSecret`].
//!
//! The crate has no async runtime, network, clock, configuration, logging or placement logic. No function takes a
//! suite as an argument: the key type determines the suite, so a caller cannot request encryption and store
//! plaintext.

pub mod aead;
mod checksum;
mod chunk;
mod cluster_secret;
pub mod compression;
mod encryption;
pub mod envelope;
pub mod footer;
pub mod frame;
mod ids;
mod kdf;
pub mod keys;
mod keystream;
mod secret;
pub mod shard;
#[cfg(test)]
mod tests;

pub use checksum::Crc64Nvme;
pub use chunk::EncryptionDisabled;
pub use cluster_secret::{ClusterSecret, MAC_LEN, Purpose, SEALED_OVERHEAD, SealError};
pub use encryption::Encryption;
pub use ids::{BlobId, BucketId, ClusterId, DomainId, KeyId, KeyRef, KeyVersion, MasterVersion};
pub use keystream::Keystream;
pub use secret::{NoEntropy, SecretKey, WeakKey};
