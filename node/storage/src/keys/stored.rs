//! Encoding of the wrapped key in a `keys` row. It is opaque to the state machine.

use node_crypto::keys::{KeyCheck, MasterEntry, WRAPPED_KEY_LEN, WrappedKey};
use node_crypto::{KeyId, KeyRef, KeyVersion, MasterVersion};
use prost::Message;
use raft_types::BucketId;
use raft_types::commands::PutBucketKey;

/// The value of `KeyRecord::wrapped`: a wrapped bucket key and the master key version that wraps it.
#[derive(Clone, PartialEq, Eq, Message)]
pub(crate) struct StoredKey {
    /// Names the bucket key through all its versions, 16 bytes.
    #[prost(bytes = "vec", tag = "1")]
    key_id: Vec<u8>,
    /// The bucket key, wrapped, 40 bytes.
    #[prost(bytes = "vec", tag = "2")]
    wrapped: Vec<u8>,
    /// Version of the master key, from 1.
    #[prost(uint32, tag = "3")]
    master: u32,
    /// Recognises that master key, 40 bytes.
    #[prost(bytes = "vec", tag = "4")]
    check: Vec<u8>,
    /// Where the master key came from, for people.
    #[prost(string, tag = "5")]
    provider: String,
    /// What the provider needs to obtain it again.
    #[prost(bytes = "vec", tag = "6")]
    sealed: Vec<u8>,
}

/// A row of `keys` that cannot be understood.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the wrapped key is corrupt: its {0} has an invalid length or format")]
pub struct StoredKeyError(&'static str);

/// A row of `keys`, understood.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WrappedBucketKey {
    /// Key and version.
    pub key: KeyRef,
    /// The bucket key, wrapped.
    pub wrapped: WrappedKey,
    /// What wraps it.
    pub master: MasterEntry,
}

impl WrappedBucketKey {
    /// What enters it as a key of `bucket`.
    pub fn command(&self, bucket: BucketId) -> PutBucketKey {
        let MasterEntry {
            provider, version, ..
        } = &self.master;
        PutBucketKey {
            bucket,
            version: raft_types::KeyVersion(self.key.version.0),
            wrapped: self.encode().into(),
            master: if version.is_named() {
                provider.clone()
            } else {
                format!("{provider}-{}", version.0)
            },
        }
    }

    pub fn encode(&self) -> Vec<u8> {
        StoredKey {
            key_id: self.key.id.as_bytes().to_vec(),
            wrapped: self.wrapped.0.to_vec(),
            master: self.master.version.0,
            check: self.master.check.0.0.to_vec(),
            provider: self.master.provider.clone(),
            // A named key's share must not outlive its record.
            sealed: if self.master.version.is_named() {
                Vec::new()
            } else {
                self.master.sealed.clone()
            },
        }
        .encode_to_vec()
    }

    /// Reads the row of version `version`.
    pub fn decode(bytes: &[u8], version: u32) -> Result<Self, StoredKeyError> {
        let stored = StoredKey::decode(bytes).map_err(|_| StoredKeyError("encoding"))?;
        let wrapped = |bytes: &[u8], field| {
            <[u8; WRAPPED_KEY_LEN]>::try_from(bytes)
                .map(WrappedKey)
                .map_err(|_| StoredKeyError(field))
        };
        let id = <[u8; 16]>::try_from(stored.key_id.as_slice()).map_err(|_| StoredKeyError("key id"))?;
        Ok(Self {
            key: KeyRef {
                id: KeyId(id),
                version: KeyVersion(version),
            },
            wrapped: wrapped(&stored.wrapped, "wrapped key")?,
            master: MasterEntry {
                version: MasterVersion(stored.master),
                check: KeyCheck(wrapped(&stored.check, "check value")?),
                provider: stored.provider,
                sealed: stored.sealed,
            },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> WrappedBucketKey {
        WrappedBucketKey {
            key: KeyRef {
                id: KeyId([3; 16]),
                version: KeyVersion(2),
            },
            wrapped: WrappedKey([4; WRAPPED_KEY_LEN]),
            master: MasterEntry {
                version: MasterVersion(1),
                check: KeyCheck(WrappedKey([5; WRAPPED_KEY_LEN])),
                provider: "file-0".to_owned(),
                sealed: vec![6],
            },
        }
    }

    #[test]
    fn a_stored_key_reads_back() {
        assert_eq!(WrappedBucketKey::decode(&sample().encode(), 2).unwrap(), sample());
    }

    #[test]
    fn a_truncated_stored_key_is_refused() {
        let encoded = sample().encode();
        for cut in 0..encoded.len() {
            let read = WrappedBucketKey::decode(&encoded[..cut], 2);
            assert!(read.is_err() || read.as_ref() != Ok(&sample()), "{cut}");
        }
        assert!(WrappedBucketKey::decode(&[], 2).is_err());
    }
}
