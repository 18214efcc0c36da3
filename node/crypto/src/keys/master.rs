//! The master key: wraps bucket keys, provides a key check value and authenticates keyrings.

use std::sync::Arc;

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;
use subtle::ConstantTimeEq;

use crate::kdf::{Prk, UnwrapFailed, WRAPPED_KEY_LEN, WrappedKey, WrappingKey, label};
use crate::secret::{NoEntropy, SecretKey, WeakKey};
use crate::{BucketId, DomainId, KeyRef, MasterVersion};

/// One version of the cluster's master key, in memory.
///
/// The cluster assigns version numbers; a key does not contain one. Configured keys are matched to versions by
/// [`KeyCheck`], never by position or by a hash of the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MasterKey(Arc<SecretKey>);

/// A key check value: random bytes wrapped under a master key version, used only to test unwrapping. Not secret.
///
/// Stored per version, so that a node can distinguish a wrong master key from a corrupt bucket key, and can prove
/// to the cluster that it holds the version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyCheck(pub WrappedKey);

impl KeyCheck {
    /// Marks a named key that has no share.
    pub const NONE: Self = Self(WrappedKey([0; WRAPPED_KEY_LEN]));
}

/// The key does not match the check value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the key does not match master key version {}", .0.0)]
pub struct CheckFailed(pub MasterVersion);

/// Proof of possession of a master key version, bound to a context. Not secret.
#[derive(Debug, Clone, Copy)]
pub struct MasterProof(pub [u8; 32]);

impl MasterProof {
    /// Compares this proof with a locally computed one, in constant time.
    pub fn matches(&self, own: &Self) -> bool {
        self.0.ct_eq(&own.0).into()
    }
}

impl MasterKey {
    /// Creates a master key from raw key material.
    ///
    /// # Errors
    /// The bytes are clearly not random.
    pub fn new(bytes: &[u8; 32]) -> Result<Self, WeakKey> {
        SecretKey::from_operator(bytes).map(Self::from)
    }

    /// Generates a master key, for a provider whose key service then wraps it.
    pub fn generate() -> Result<Self, NoEntropy> {
        SecretKey::generate().map(Self::from)
    }

    /// The raw key, for a provider that must hand it to its key service once.
    pub fn expose(&self) -> &[u8; 32] {
        self.0.expose()
    }

    /// A fingerprint for operators to tell keys apart. It differs between encryption domains.
    pub fn id(&self, domain: DomainId) -> String {
        format!(
            "{:016x}",
            u64::from_be_bytes(*self.prk(domain).expand(&[label::MASTER_ID]))
        )
    }

    /// Makes the check value of this key as version `version`.
    pub fn new_check(&self, domain: DomainId, version: MasterVersion) -> Result<KeyCheck, NoEntropy> {
        Ok(KeyCheck(
            self.check_wrapping(domain, version).wrap(&SecretKey::generate()?),
        ))
    }

    /// Proves possession of `version` for one `context` (session, nonce), so that the proof cannot be replayed.
    ///
    /// # Errors
    /// The key does not match the check value.
    pub fn prove(
        &self,
        domain: DomainId,
        version: MasterVersion,
        check: &KeyCheck,
        context: &[u8],
    ) -> Result<MasterProof, CheckFailed> {
        let value = self.open_check(domain, version, check)?;
        let key =
            Prk::extract(domain.as_bytes(), &value).expand(&[label::MASTER_PROOF, &version.0.to_be_bytes()]);
        Ok(MasterProof(mac(&key, &[context])))
    }

    /// Whether this key is `version`.
    pub fn is(&self, domain: DomainId, version: MasterVersion, check: &KeyCheck) -> bool {
        self.open_check(domain, version, check).is_ok()
    }

    /// Generates a bucket key and wraps it; the key itself is never seen by the caller.
    pub fn new_bucket_key(
        &self,
        domain: DomainId,
        version: MasterVersion,
        bucket: BucketId,
        key: KeyRef,
    ) -> Result<WrappedKey, NoEntropy> {
        Ok(self.wrap_bucket_key(domain, version, bucket, key, &SecretKey::generate()?))
    }

    pub(crate) fn wrap_bucket_key(
        &self,
        domain: DomainId,
        version: MasterVersion,
        bucket: BucketId,
        key: KeyRef,
        bucket_key: &SecretKey,
    ) -> WrappedKey {
        self.bucket_wrapping(domain, version, bucket, key)
            .wrap(bucket_key)
    }

    pub(crate) fn unwrap_bucket_key(
        &self,
        domain: DomainId,
        version: MasterVersion,
        bucket: BucketId,
        key: KeyRef,
        wrapped: &WrappedKey,
    ) -> Result<SecretKey, UnwrapFailed> {
        self.bucket_wrapping(domain, version, bucket, key).unwrap(wrapped)
    }

    /// HMAC-SHA256 over a keyring object.
    pub(crate) fn keyring_mac(&self, domain: DomainId, version: MasterVersion, object: &[u8]) -> [u8; 32] {
        let key = self
            .prk(domain)
            .expand(&[label::KEYRING, &version.0.to_be_bytes()]);
        mac(&key, &[object])
    }

    fn open_check(
        &self,
        domain: DomainId,
        version: MasterVersion,
        check: &KeyCheck,
    ) -> Result<SecretKey, CheckFailed> {
        self.check_wrapping(domain, version)
            .unwrap(&check.0)
            .map_err(|UnwrapFailed| CheckFailed(version))
    }

    pub(crate) fn check_wrapping(&self, domain: DomainId, version: MasterVersion) -> WrappingKey {
        WrappingKey::derive(&self.prk(domain), &[label::WRAP_CHECK, &version.0.to_be_bytes()])
    }

    fn bucket_wrapping(
        &self,
        domain: DomainId,
        version: MasterVersion,
        bucket: BucketId,
        key: KeyRef,
    ) -> WrappingKey {
        WrappingKey::derive(
            &self.prk(domain),
            &[
                label::WRAP_BUCKET_KEY,
                &version.0.to_be_bytes(),
                &bucket.0.to_be_bytes(),
                key.id.as_bytes(),
                &key.version.0.to_be_bytes(),
            ],
        )
    }

    fn prk(&self, domain: DomainId) -> Prk {
        Prk::extract(domain.as_bytes(), &self.0)
    }
}

impl From<SecretKey> for MasterKey {
    fn from(key: SecretKey) -> Self {
        Self(Arc::new(key))
    }
}

/// HMAC-SHA256 over the concatenation of `parts`.
pub(crate) fn mac(key: &[u8; 32], parts: &[&[u8]]) -> [u8; 32] {
    #[expect(clippy::expect_used, reason = "HMAC takes keys of every length")]
    let mut mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC takes keys of every length");
    for part in parts {
        mac.update(part);
    }
    mac.finalize().into_bytes().into()
}
