//! The unwrapped bucket keys of one metadata revision.

use std::collections::HashMap;
use std::sync::Arc;

use node_crypto::keys::{ContentsError as InvalidContents, KeyState, Keyring, KeyringContents, MasterKey};
use node_crypto::{Encryption, KeyId, KeyRef};
use raft_types::records::BlobContent;
use raft_types::{BucketId, KeyVersion};

use super::pieces::{KeyIds, PieceOpener};

/// Supplies keys on demand. Key management implements it, because it depends on this module to store keyrings.
pub trait KeySource: Send + Sync {
    /// The keys for reading a blob.
    fn keys_for(&self, content: &BlobContent) -> Arc<KeyTable>;
}

/// The keys of a set of buckets. Immutable; replaced when their keys change.
#[derive(Debug)]
pub struct KeyTable {
    keyring: Arc<Keyring>,
    ids: HashMap<(BucketId, KeyVersion), KeyId>,
}

impl KeyTable {
    /// Unwraps what the master keys unwrap.
    pub(crate) fn unlock(contents: &KeyringContents, masters: &[MasterKey]) -> Result<Self, InvalidContents> {
        let ids = contents
            .keys
            .iter()
            .map(|entry| {
                (
                    (BucketId(entry.bucket.0), KeyVersion(entry.key.version.0)),
                    entry.key.id,
                )
            })
            .collect();
        let keyring = Arc::new(Keyring::unlock(contents, masters)?);
        Ok(Self { keyring, ids })
    }

    /// The keys.
    pub(crate) fn keyring(&self) -> &Arc<Keyring> {
        &self.keyring
    }

    /// Whether the key is here that wraps a blob's data key, if any does.
    pub(crate) fn knows(&self, content: &BlobContent) -> bool {
        let Some(sealing) = &content.frame.sealing else {
            return true;
        };
        self.key_id(content.bucket, sealing.key_version).is_some()
    }

    /// Whether a key version was unwrapped.
    pub(crate) fn can_use(&self, bucket: BucketId, version: KeyVersion) -> bool {
        self.key_ref(bucket, version)
            .and_then(|key| self.keyring.state(key))
            == Some(KeyState::Ready)
    }

    pub(crate) fn key_ref(&self, bucket: BucketId, version: KeyVersion) -> Option<KeyRef> {
        Some(KeyRef {
            id: self.key_id(bucket, version)?,
            version: node_crypto::KeyVersion(version.0),
        })
    }

    /// Seals new blobs with this key version, if it was unwrapped.
    pub(crate) fn encryption(&self, bucket: BucketId, version: KeyVersion) -> Option<Encryption> {
        let keyring = self.keyring.with_only(self.key_ref(bucket, version)?)?;
        Some(Encryption::Enabled(Arc::new(keyring)))
    }

    pub(crate) fn count(&self) -> usize {
        self.ids.len()
    }

    /// Opens blobs.
    pub(crate) fn opener(&self) -> PieceOpener<'_> {
        PieceOpener {
            keyring: &self.keyring,
            ids: self,
        }
    }
}

impl KeyIds for KeyTable {
    fn key_id(&self, bucket: BucketId, version: KeyVersion) -> Option<KeyId> {
        self.ids.get(&(bucket, version)).copied()
    }
}
