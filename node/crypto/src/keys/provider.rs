//! Master key providers.

use std::fmt;
use std::path::PathBuf;

use zeroize::Zeroizing;

use crate::DomainId;
use crate::kdf::{Prk, label};
use crate::keys::{KeyFileError, MasterKey, key_file};
use crate::secret::WeakKey;

/// An error loading a master key.
#[derive(Debug, thiserror::Error)]
pub enum ProviderError {
    /// The configured text is not the base64 or hex of 32 bytes.
    #[error("the inline master key must be 32 base64-encoded bytes")]
    Inline,
    /// The configured key is not random.
    #[error("invalid inline master key: {0}")]
    Weak(#[from] WeakKey),
    /// The key file cannot be used.
    #[error(transparent)]
    File(#[from] KeyFileError),
    /// A key service or another provider failed.
    #[error("{provider}: {reason}")]
    Service {
        /// [`KeyProvider::name`].
        provider: String,
        /// The provider's error message, without secrets.
        reason: String,
    },
}

/// The arguments for loading a key from a provider.
#[derive(Debug, Clone, Copy)]
pub struct LoadRequest<'a> {
    /// The encryption domain: the salt for providers that stretch a typed secret.
    pub domain: DomainId,
    /// What this provider returned as [`LoadedKey::sealed`] when the key was first used; `None` when
    /// the key is about to become a new master key version.
    pub sealed: Option<&'a [u8]>,
}

/// A master key and the data needed to load it again.
#[derive(Debug)]
pub struct LoadedKey {
    /// The key.
    pub key: MasterKey,
    /// Stored with the version (`MasterEntry::sealed`) and handed back at the next load. Empty for
    /// providers that hold the key themselves.
    pub sealed: Vec<u8>,
}

/// A source of one master key. Called at startup and on reload, never on the request path, so it may block on file
/// I/O or key stretching.
///
/// Asynchronous code calls a key service beforehand. Its provider stores the response (the unwrapped key, and the
/// ciphertext as `sealed`) and returns it here.
pub trait KeyProvider: fmt::Debug + Send + Sync {
    /// Shown to operators and stored with the versions that came from here. Free of secrets.
    fn name(&self) -> &str;

    /// The key.
    ///
    /// # Errors
    /// The key is missing or invalid. Never falls back to another key.
    fn load(&self, request: LoadRequest<'_>) -> Result<LoadedKey, ProviderError>;
}

/// `encryption.master_key`: base64 of 32 bytes in the configuration.
pub struct InlineKey(Zeroizing<String>);

impl InlineKey {
    /// Takes the configured text, which is validated when the key is loaded.
    pub fn new(base64: Zeroizing<String>) -> Self {
        Self(base64)
    }
}

impl fmt::Debug for InlineKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("InlineKey(..)")
    }
}

impl KeyProvider for InlineKey {
    fn name(&self) -> &str {
        "inline"
    }

    fn load(&self, _request: LoadRequest<'_>) -> Result<LoadedKey, ProviderError> {
        let bytes = key_file::parse_text(self.0.as_bytes()).ok_or(ProviderError::Inline)?;
        Ok(LoadedKey {
            key: MasterKey::new(&bytes)?,
            sealed: Vec::new(),
        })
    }
}

/// `encryption.master_key_file`: 32 raw bytes, or their base64 or hex.
#[derive(Debug)]
pub struct KeyFileProvider(PathBuf);

impl KeyFileProvider {
    /// Takes the configured path; the file is read when the key is loaded.
    pub fn new(path: PathBuf) -> Self {
        Self(path)
    }
}

impl KeyProvider for KeyFileProvider {
    fn name(&self) -> &str {
        "file"
    }

    fn load(&self, _request: LoadRequest<'_>) -> Result<LoadedKey, ProviderError> {
        let key = MasterKey::from(key_file::read_key_file(&self.0)?);
        Ok(LoadedKey {
            key,
            sealed: Vec::new(),
        })
    }
}

/// `encryption.master_key_seed`: a string from which the key is derived with HKDF-SHA256.
pub struct SeedKey(Zeroizing<String>);

impl SeedKey {
    /// HKDF does not slow down guessing, so a seed must be long and random.
    const MIN_LENGTH: usize = 16;

    /// Takes the configured text, which is checked when the key is loaded.
    pub fn new(seed: Zeroizing<String>) -> Self {
        Self(seed)
    }
}

impl fmt::Debug for SeedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SeedKey(..)")
    }
}

impl KeyProvider for SeedKey {
    fn name(&self) -> &str {
        "seed-v1"
    }

    fn load(&self, request: LoadRequest<'_>) -> Result<LoadedKey, ProviderError> {
        if self.0.len() < Self::MIN_LENGTH || self.0.contains(char::is_control) {
            let reason = format!(
                "must be one line of at least {} characters; use `openssl rand -base64 32`",
                Self::MIN_LENGTH
            );
            return Err(ProviderError::Service {
                provider: "seed".to_owned(),
                reason,
            });
        }
        let bytes =
            Prk::extract_bytes(request.domain.as_bytes(), self.0.as_bytes()).expand(&[label::MASTER_SEED]);
        Ok(LoadedKey {
            key: MasterKey::new(&bytes)?,
            sealed: Vec::new(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected values were computed with Python's `hmac` module.
    #[test]
    fn a_seed_gives_the_documented_key_and_id() {
        let domain = DomainId([1; 16]);
        let seed = "correct horse battery staple".to_owned();
        let key = SeedKey::new(seed.into())
            .load(LoadRequest { domain, sealed: None })
            .unwrap()
            .key;
        assert_eq!(key.id(domain), "c622d45805cfc72c");
    }
}
