//! Encryption and key derivation under the cluster secret. Independent of whether bodies are encrypted.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard};

use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::aead::{self, Aead, AwsLc, NONCE_LEN, TAG_LEN};
use crate::chunk::{ChunkSize, EncryptionDescriptor, Opener, Sealer};
use crate::kdf::{Prk, label};
use crate::keys::{self, KeyFileError, held, read_key_file};
use crate::secret::{NoEntropy, SecretKey, WeakKey, fill_random};
use crate::{BlobId, DomainId, KeyId, KeyRef, KeyVersion};

/// Length in bytes of a message authentication code.
pub const MAC_LEN: usize = 32;
/// Bytes that sealing adds.
pub const SEALED_OVERHEAD: usize = 1 + SALT_LEN + TAG_LEN;

const VERSION: u8 = 1;
/// Length of the random salt from which each message's key is derived. At 192 bits, collisions are negligible for
/// any number of messages, unlike with random 96-bit nonces under one key.
const SALT_LEN: usize = 24;

/// The purpose of a sealed message or MAC. Each purpose has its own keys, for domain separation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum Purpose {
    /// Secret access keys at rest; the associated data is the access key id.
    UserSecrets,
    /// Continuation tokens of listings.
    ListTokens,
    /// Keyed fingerprints, where a plain hash would let outsiders test guesses.
    Fingerprints,
    /// Metadata backups.
    Backups,
    /// Session tokens of temporary credentials.
    SessionTokens,
    /// Tokens that let a node join.
    JoinTokens,
    /// The cluster-wide settings at rest; the associated data is their fingerprint.
    Settings,
}

impl Purpose {
    /// All purposes.
    pub const ALL: [Self; 7] = [
        Self::UserSecrets,
        Self::ListTokens,
        Self::Fingerprints,
        Self::Backups,
        Self::SessionTokens,
        Self::JoinTokens,
        Self::Settings,
    ];

    pub(crate) const fn label(self) -> &'static [u8] {
        match self {
            Self::UserSecrets => b"holdfast/secret/user-secrets/v1\0",
            Self::ListTokens => b"holdfast/secret/list-tokens/v1\0",
            Self::Fingerprints => b"holdfast/secret/fingerprints/v1\0",
            Self::Backups => b"holdfast/secret/backups/v1\0",
            Self::SessionTokens => b"holdfast/secret/session-tokens/v1\0",
            Self::JoinTokens => b"holdfast/secret/join-tokens/v1\0",
            Self::Settings => b"holdfast/secret/settings/v1\0",
        }
    }
}

/// Why sealing or opening failed.
#[derive(Debug, thiserror::Error)]
pub enum SealError {
    /// Not sealed by this cluster for this purpose with this associated data, or altered.
    #[error("the sealed message failed authentication")]
    NotAuthentic,
    /// Written by a later release.
    #[error("sealed message version {0} is not supported by this release")]
    Version(u8),
    /// The system's random number generator failed.
    #[error(transparent)]
    NoEntropy(#[from] NoEntropy),
    /// The cipher failed.
    #[error(transparent)]
    Cipher(#[from] aead::Error),
}

/// `cluster.secret_file`: 32 random bytes, the same on every node.
pub struct ClusterSecret(RwLock<Generations>);

/// The earlier, current and pending secrets, oldest first.
#[derive(Clone)]
struct Generations {
    all: Vec<Arc<Prk>>,
    current: usize,
}

impl Generations {
    fn writing(&self, purpose: Purpose) -> &Arc<Prk> {
        match purpose {
            // These must stay comparable, and give no access.
            Purpose::Fingerprints | Purpose::ListTokens => &self.all[0],
            _ => &self.all[self.current],
        }
    }

    fn accepted(&self, purpose: Purpose) -> &[Arc<Prk>] {
        match purpose {
            Purpose::Settings | Purpose::UserSecrets | Purpose::Backups => &self.all,
            _ => std::slice::from_ref(self.writing(purpose)),
        }
    }
}

fn mac_with(secret: &Prk, purpose: Purpose, message: &[u8]) -> [u8; MAC_LEN] {
    keys::mac(&secret.expand(&[purpose.label(), b"mac\0"]), &[message])
}

fn is_same(one: &Prk, other: &Prk) -> bool {
    mac_with(one, Purpose::Fingerprints, b"") == mac_with(other, Purpose::Fingerprints, b"")
}

impl ClusterSecret {
    /// Creates the secret from its bytes.
    ///
    /// # Errors
    /// The bytes are clearly not random.
    pub fn new(bytes: &[u8; 32]) -> Result<Self, WeakKey> {
        SecretKey::from_operator(bytes).map(|secret| Self::from(&secret))
    }

    /// Reads the secret's file, under the same rules as a master key's, and its other generations in `held/` beside it.
    pub fn from_file(path: &Path) -> Result<Self, KeyFileError> {
        let read =
            |path: &Path| read_key_file(path).map(|key| Arc::new(Prk::extract(label::CLUSTER_SECRET, &key)));
        let own = read(path)?;
        let files = held::list(path, held::SECRET)?;
        let all = files
            .iter()
            .map(|file| read(file))
            .collect::<Result<Vec<_>, _>>()?;
        Ok(match all.iter().position(|secret| is_same(secret, &own)) {
            Some(current) => Self(RwLock::new(Generations { all, current })),
            None => Self::single(own),
        })
    }

    fn single(secret: Arc<Prk>) -> Self {
        Self(RwLock::new(Generations {
            all: vec![secret],
            current: 0,
        }))
    }

    fn read(&self) -> RwLockReadGuard<'_, Generations> {
        self.0.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// How many secrets it holds.
    pub fn generations(&self) -> usize {
        self.read().all.len()
    }

    /// How many of them precede the current one.
    pub fn generation(&self) -> usize {
        self.read().current
    }

    /// Takes over the generations of `later`. Returns `false` instead if it does not descend from the current one.
    pub fn advance_to(&self, later: &Self) -> bool {
        let later = later.read().clone();
        let mut own = self.0.write().unwrap_or_else(PoisonError::into_inner);
        let descends =
            later.current >= own.current && is_same(&later.all[own.current], &own.all[own.current]);
        if descends {
            *own = later;
        }
        descends
    }

    /// The accepted generation that made `mac`, alone.
    pub fn signer(&self, purpose: Purpose, message: &[u8], mac: &[u8]) -> Option<Self> {
        let generations = self.read();
        let mut accepted = generations.accepted(purpose).iter();
        let found = accepted.find(|secret| mac_with(secret, purpose, message).as_slice().ct_eq(mac).into());
        found.cloned().map(Self::single)
    }

    /// Encrypts a short message and authenticates it together with `aad`, which is needed to open it. The output is
    /// randomized.
    pub fn seal(&self, purpose: Purpose, aad: &[u8], message: &[u8]) -> Result<Vec<u8>, SealError> {
        let mut salt = [0; SALT_LEN];
        fill_random(&mut salt)?;
        self.seal_with(salt, purpose, aad, message)
    }

    /// Opens what [`ClusterSecret::seal`] made for the same purpose and `aad`.
    pub fn open(&self, purpose: Purpose, aad: &[u8], sealed: &[u8]) -> Result<Zeroizing<Vec<u8>>, SealError> {
        let (version, rest) = sealed.split_first().ok_or(SealError::NotAuthentic)?;
        if *version != VERSION {
            return Err(SealError::Version(*version));
        }
        let (salt, rest) = rest
            .split_first_chunk::<SALT_LEN>()
            .ok_or(SealError::NotAuthentic)?;
        let (data, tag) = rest
            .split_last_chunk::<TAG_LEN>()
            .ok_or(SealError::NotAuthentic)?;
        for secret in self.read().accepted(purpose) {
            let mut message = Zeroizing::new(data.to_vec());
            let cipher = Self::message_cipher(secret, purpose, salt)?;
            if cipher.open(&[0; NONCE_LEN], aad, &mut message, tag).is_ok() {
                return Ok(message);
            }
        }
        Err(SealError::NotAuthentic)
    }

    /// HMAC-SHA256 of `message` under the purpose's own key.
    pub fn mac(&self, purpose: Purpose, message: &[u8]) -> [u8; MAC_LEN] {
        mac_with(self.read().writing(purpose), purpose, message)
    }

    /// Whether `mac` (of full length) is that of `message`. Constant time.
    pub fn verify_mac(&self, purpose: Purpose, message: &[u8], mac: &[u8]) -> bool {
        self.signer(purpose, message, mac).is_some()
    }

    /// Returns a sealer for one blob under this secret instead of a bucket key. For streams too long to seal in one
    /// piece, such as backups.
    pub fn sealer(&self, purpose: Purpose, blob: BlobId, chunk: ChunkSize) -> Result<Sealer, keys::Error> {
        let data_key = SecretKey::generate()?;
        let wrapped = keys::wrapping(&self.stream_prk(purpose), KEY, blob).wrap(&data_key);
        Ok(Sealer::encrypted(
            blob,
            chunk,
            DomainId::CLUSTER_SECRET,
            KEY,
            data_key,
            wrapped,
        )?)
    }

    /// Returns an opener for a blob that [`ClusterSecret::sealer`] wrote for the same purpose.
    pub fn opener(
        &self,
        purpose: Purpose,
        blob: BlobId,
        chunk: ChunkSize,
        descriptor: &EncryptionDescriptor,
    ) -> Result<Opener, keys::Error> {
        if descriptor.domain != DomainId::CLUSTER_SECRET {
            let ours = DomainId::CLUSTER_SECRET;
            return Err(keys::Error::OtherDomain {
                blob,
                found: descriptor.domain,
                ours,
            });
        }
        if descriptor.key != KEY {
            return Err(keys::Error::UnknownVersion(descriptor.key));
        }
        let data_key = keys::unwrap_data_key(&self.stream_prk(purpose), blob, KEY, &descriptor.wrapped)?;
        keys::open(blob, chunk, descriptor, &data_key)
    }

    pub(crate) fn seal_with(
        &self,
        salt: [u8; SALT_LEN],
        purpose: Purpose,
        aad: &[u8],
        message: &[u8],
    ) -> Result<Vec<u8>, SealError> {
        let mut out = Vec::with_capacity(SEALED_OVERHEAD + message.len());
        out.push(VERSION);
        out.extend_from_slice(&salt);
        out.extend_from_slice(message);
        let cipher = Self::message_cipher(self.read().writing(purpose), purpose, &salt)?;
        let tag = cipher.seal(&[0; NONCE_LEN], aad, &mut out[1 + SALT_LEN..])?;
        out.extend_from_slice(&tag);
        Ok(out)
    }

    /// Each message has a key of its own, hence the constant nonce.
    fn message_cipher(secret: &Prk, purpose: Purpose, salt: &[u8; SALT_LEN]) -> Result<AwsLc, aead::Error> {
        AwsLc::new(&secret.expand(&[purpose.label(), b"seal\0", salt]))
    }

    fn stream_prk(&self, purpose: Purpose) -> Prk {
        Prk::from_expanded(
            &self
                .read()
                .writing(purpose)
                .expand(&[purpose.label(), b"stream\0"]),
        )
    }
}

impl From<&SecretKey> for ClusterSecret {
    fn from(secret: &SecretKey) -> Self {
        Self::single(Arc::new(Prk::extract(label::CLUSTER_SECRET, secret)))
    }
}

impl fmt::Debug for ClusterSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClusterSecret(..)")
    }
}

/// The placeholder for a bucket key in frames sealed under the cluster secret, which has no versions.
const KEY: KeyRef = KeyRef {
    id: KeyId::CLUSTER_SECRET,
    version: KeyVersion(0),
};
