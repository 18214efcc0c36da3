//! The key hierarchy, from master key providers to wrapped data keys.
//!
//! Every HKDF call is salted with the encryption domain id and bound to its purpose, versions and ids, so a key
//! wrapped in one context cannot be unwrapped in another.

mod contents;
pub mod held;
mod key_file;
mod keyring;
mod master;
mod object;
mod provider;
mod wire;

pub use contents::{BucketEntry, ContentsError, KeyEntry, KeyringContents, MasterEntry, Versioning};
pub use key_file::{KeyFileError, create_key_file, read_key_file};
pub use keyring::{KeyState, Keyring};
pub(crate) use keyring::{open, unwrap_data_key, wrapping};
pub(crate) use master::mac;
pub use master::{CheckFailed, KeyCheck, MasterKey, MasterProof};
pub use object::{Authority, KEYRING_MAGIC, KeyringError, MAX_KEYRING_LEN, StoredKeyring};
pub use provider::{InlineKey, KeyFileProvider, KeyProvider, LoadRequest, LoadedKey, ProviderError, SeedKey};

pub use crate::kdf::{WRAPPED_KEY_LEN, WrappedKey};
use crate::{BlobId, BucketId, DomainId, KeyId, KeyRef, MasterVersion, NoEntropy, aead};

/// A key error while sealing or opening a blob. It never makes a replica suspect: it does not indicate corrupt
/// bytes, and another replica would fail too.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The bucket has no active key in this keyring; encrypted writes into it must wait.
    #[error("bucket {} has no active key", .0.0)]
    NoActiveKey(BucketId),
    /// The bucket key is unknown.
    #[error("bucket key {0} is unknown")]
    UnknownKey(KeyId),
    /// The bucket key is known, but not in this version.
    #[error("bucket key {0} is unknown")]
    UnknownVersion(KeyRef),
    /// The bucket key is wrapped by a master key that this node does not have.
    #[error("bucket key {key} is locked: master key version {} is not configured on this node", .master.0)]
    Locked {
        /// The bucket key.
        key: KeyRef,
        /// The required master key version.
        master: MasterVersion,
    },
    /// The right master key does not unwrap the bucket key.
    #[error("bucket key {0} is corrupt: it cannot be unwrapped with its master key")]
    Damaged(KeyRef),
    /// The blob was sealed in another encryption domain.
    #[error("blob {blob} belongs to encryption domain {found}, expected {ours}")]
    OtherDomain {
        /// The blob.
        blob: BlobId,
        /// The domain that its descriptor names.
        found: DomainId,
        /// The keyring's domain.
        ours: DomainId,
    },
    /// The bucket key does not unwrap the data key: descriptor and blob do not belong together.
    #[error("failed to unwrap the data key of blob {blob} with bucket key {key}")]
    DataKey {
        /// The blob.
        blob: BlobId,
        /// The bucket key that its descriptor names.
        key: KeyRef,
    },
    /// The data key unwraps but is not the one that the blob was sealed with.
    #[error("the data key of blob {blob} does not match the blob's commitment")]
    Commitment {
        /// The blob.
        blob: BlobId,
    },
    /// The system's random number generator failed.
    #[error(transparent)]
    NoEntropy(#[from] NoEntropy),
    /// The cipher failed.
    #[error(transparent)]
    Cipher(#[from] aead::Error),
}
