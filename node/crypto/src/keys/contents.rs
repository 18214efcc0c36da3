//! Keyring contents: the key metadata and wrapped keys that the cluster stores. None of it is secret.

use std::collections::{HashMap, HashSet};

use crate::keys::{KeyCheck, WrappedKey};
use crate::{BucketId, ClusterId, DomainId, KeyRef, MasterVersion};

/// The replicated `keys` and what is needed to read blobs when every node is gone: the contents of
/// a keyring object, and the input from which a node's [`super::Keyring`] is unlocked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyringContents {
    /// The cluster that keeps these keys.
    pub cluster: ClusterId,
    /// Salt of every derivation; generated once.
    pub domain: DomainId,
    /// Incarnation counter, then revision of the keys within it: orders keyrings.
    pub incarnation: u64,
    /// See `incarnation`.
    pub revision: u64,
    /// The version that wraps new bucket keys; `None` while the cluster has never encrypted.
    pub active_master: Option<MasterVersion>,
    /// All master key versions that wrap something.
    pub masters: Vec<MasterEntry>,
    /// All buckets, also those without a key.
    pub buckets: Vec<BucketEntry>,
    /// All bucket key versions that a blob or a footer may name.
    pub keys: Vec<KeyEntry>,
}

/// One version of the master key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterEntry {
    /// Counted from 1.
    pub version: MasterVersion,
    /// The key check value.
    pub check: KeyCheck,
    /// The key's source, for display ([`super::KeyProvider::name`]).
    pub provider: String,
    /// What the provider needs to obtain the key again, such as a key service's ciphertext of it;
    /// empty for providers that hold the key themselves.
    pub sealed: Vec<u8>,
}

/// The fields of a bucket that a rebuild needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BucketEntry {
    /// The bucket.
    pub bucket: BucketId,
    /// Its name.
    pub name: String,
    /// Its versioning state.
    pub versioning: Versioning,
    /// The key version that wraps new data keys; `None` if it has none yet.
    pub active: Option<KeyRef>,
}

/// S3's versioning states.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Versioning {
    /// Never enabled.
    Unversioned,
    /// Every write makes a version.
    Enabled,
    /// Enabled once; writes replace the null version.
    Suspended,
}

/// One version of one bucket key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyEntry {
    /// Key and version.
    pub key: KeyRef,
    /// The bucket it is for.
    pub bucket: BucketId,
    /// The master key version that wraps it.
    pub master: MasterVersion,
    /// The bucket key, wrapped.
    pub wrapped: WrappedKey,
}

/// An inconsistency in the keyring contents.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ContentsError {
    /// Versions count from 1.
    #[error("key version 0 is invalid; versions start at 1")]
    VersionZero,
    /// A master key version is listed twice.
    #[error("duplicate master key version {}", .0.0)]
    DuplicateMaster(MasterVersion),
    /// A referenced master key version is missing.
    #[error("master key version {} is referenced but missing", .0.0)]
    MissingMaster(MasterVersion),
    /// A bucket is listed twice.
    #[error("duplicate bucket {}", .0.0)]
    DuplicateBucket(BucketId),
    /// A bucket key version is listed twice.
    #[error("duplicate bucket key {0}")]
    DuplicateKey(KeyRef),
    /// A bucket's active key is missing or another bucket's.
    #[error("the active key {key} of bucket {} is missing or belongs to another bucket", .bucket.0)]
    ActiveKey {
        /// The bucket.
        bucket: BucketId,
        /// The key that it references.
        key: KeyRef,
    },
}

impl KeyringContents {
    /// Checks that every referenced entry exists exactly once. Keys of deleted buckets may remain.
    pub fn validate(&self) -> Result<(), ContentsError> {
        let mut masters = HashSet::new();
        for MasterEntry { version, .. } in &self.masters {
            if version.0 == 0 {
                return Err(ContentsError::VersionZero);
            }
            if !masters.insert(*version) {
                return Err(ContentsError::DuplicateMaster(*version));
            }
        }
        let named = self
            .active_master
            .into_iter()
            .chain(self.keys.iter().map(|key| key.master));
        if let Some(missing) = named.into_iter().find(|version| !masters.contains(version)) {
            return Err(ContentsError::MissingMaster(missing));
        }
        let mut owners = HashMap::new();
        for entry in &self.keys {
            if entry.key.version.0 == 0 {
                return Err(ContentsError::VersionZero);
            }
            if owners.insert(entry.key, entry.bucket).is_some() {
                return Err(ContentsError::DuplicateKey(entry.key));
            }
        }
        let mut buckets = HashSet::new();
        for BucketEntry { bucket, active, .. } in &self.buckets {
            if !buckets.insert(*bucket) {
                return Err(ContentsError::DuplicateBucket(*bucket));
            }
            match *active {
                Some(key) if owners.get(&key) != Some(bucket) => {
                    return Err(ContentsError::ActiveKey { bucket: *bucket, key });
                }
                _ => {}
            }
        }
        Ok(())
    }
}
