//! Finds the configured master key and checks that it can be loaded.

use std::path::PathBuf;

use node_crypto::DomainId;
use node_crypto::keys::{InlineKey, KeyFileProvider, KeyProvider, LoadRequest};
use zeroize::Zeroizing;

use super::problem::Problem;
use super::schema::storage::EncryptionKeys;
use super::secret::Secret;

/// Where the master key comes from. What it names was loaded once when the configuration was
/// checked, so that a key that cannot be had stops a start before anything else happens.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MasterKeySource {
    /// A file with 32 raw bytes, or their base64 or hex.
    File(PathBuf),
    /// The base64 or hex of 32 bytes in the configuration itself.
    Inline(Secret),
}

impl MasterKeySource {
    /// The provider that loads the key.
    #[must_use]
    pub fn provider(&self) -> Box<dyn KeyProvider> {
        match self {
            Self::File(path) => Box::new(KeyFileProvider::new(path.clone())),
            Self::Inline(key) => Box::new(InlineKey::new(Zeroizing::new(key.expose().to_owned()))),
        }
    }
}

/// The source that the `encryption` section names.
pub(super) fn find(keys: &EncryptionKeys, problems: &mut Vec<Problem>) -> Option<MasterKeySource> {
    let inline = keys
        .master_key
        .value()
        .map(|key| (keys.master_key.path(), MasterKeySource::Inline(key)));
    let file = keys
        .master_key_file
        .value()
        .map(|file| (keys.master_key_file.path(), MasterKeySource::File(file)));
    if keys.master_key.is_given() && keys.master_key_file.is_given() {
        problems.push(Problem::new(
            keys.master_key.path(),
            "conflicts with master_key_file; set only one of them",
        ));
    }
    for (path, source) in file.iter().chain(inline.iter()) {
        // Neither of these providers looks at the domain, which a cluster draws only when it begins.
        let request = LoadRequest {
            domain: DomainId([0; 16]),
            sealed: None,
        };
        if let Err(error) = source.provider().load(request) {
            problems.push(Problem::new(*path, error.to_string()));
        }
    }
    file.or(inline).map(|(_, source)| source)
}
