//! Finds the configured master key and checks that it can be loaded.

use std::path::PathBuf;
use std::time::Duration;

use node_crypto::DomainId;
use node_crypto::keys::{InlineKey, KeyFileProvider, KeyProvider, LoadRequest, SeedKey};
use zeroize::Zeroizing;

use crate::TokenSource;
use crate::problem::Problem;
use crate::schema::storage::EncryptionKeys;
use crate::values::secret::Secret;

/// The source of the master key. Validation loads the key once, so an unusable one fails startup early.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MasterKeySource {
    /// A file with 32 raw bytes, or their base64 or hex.
    File(PathBuf),
    /// The base64 or hex of 32 bytes in the configuration itself.
    Inline(Secret),
    /// A string from which the key is derived.
    Seed(Secret),
}

impl MasterKeySource {
    /// The provider that loads the key.
    #[must_use]
    pub fn provider(&self) -> Box<dyn KeyProvider> {
        match self {
            Self::File(path) => Box::new(KeyFileProvider::new(path.clone())),
            Self::Inline(key) => Box::new(InlineKey::new(Zeroizing::new(key.expose().to_owned()))),
            Self::Seed(seed) => Box::new(SeedKey::new(Zeroizing::new(seed.expose().to_owned()))),
        }
    }

    fn check(&self, path: &str, problems: &mut Vec<Problem>) {
        // A cluster draws its domain when it is created. Whether a key can be loaded does not depend on it.
        let request = LoadRequest {
            domain: DomainId([0; 16]),
            sealed: None,
        };
        if let Err(error) = self.provider().load(request) {
            problems.push(Problem::new(path, error.to_string()));
        }
    }
}

/// How to reach the Vault Transit key that protects the master key.
#[derive(Clone, Debug)]
pub struct VaultConfig {
    /// The server's URL, without a trailing slash.
    pub address: String,
    /// The token.
    pub token: TokenSource,
    /// The mount path of the Transit engine.
    pub mount_path: String,
    /// The name of the Transit key.
    pub key_name: String,
    /// The Vault namespace.
    pub namespace: Option<String>,
    /// The CA certificates, if not the system's.
    pub ca_cert: Option<PathBuf>,
    /// How often the token is renewed and the key's version is checked.
    pub renew_interval: Duration,
}

/// The source that the `encryption` section names.
pub(crate) fn find(keys: &EncryptionKeys, problems: &mut Vec<Problem>) -> Option<MasterKeySource> {
    let inline = keys
        .master_key
        .value()
        .map(|key| (keys.master_key.path(), MasterKeySource::Inline(key)));
    let file = keys
        .master_key_file
        .value()
        .map(|file| (keys.master_key_file.path(), MasterKeySource::File(file)));
    let seed = keys
        .master_key_seed
        .value()
        .map(|seed| (keys.master_key_seed.path(), MasterKeySource::Seed(seed)));
    if keys.master_key.is_given() && keys.master_key_file.is_given() {
        problems.push(Problem::new(
            keys.master_key.path(),
            "conflicts with master_key_file; set only one of them",
        ));
    }
    if keys.master_key_seed.is_given() && (keys.master_key.is_given() || keys.master_key_file.is_given()) {
        problems.push(Problem::new(
            keys.master_key_seed.path(),
            "conflicts with master_key and master_key_file; set only one",
        ));
    }
    for (path, source) in [&file, &inline, &seed].into_iter().flatten() {
        source.check(path, problems);
    }
    file.or(inline).or(seed).map(|(_, source)| source)
}

pub(crate) fn previous(keys: &EncryptionKeys, problems: &mut Vec<Problem>) -> Vec<MasterKeySource> {
    let mut sources = Vec::new();
    let lines = keys.previous_keys.value();
    for (index, line) in lines
        .iter()
        .flat_map(|lines| lines.expose().split_terminator(['\0', '\n']))
        .filter(|line| !line.is_empty())
        .enumerate()
    {
        let source = match line.split_once(':') {
            Some(("file", path)) => MasterKeySource::File(path.into()),
            Some(("seed", seed)) => MasterKeySource::Seed(Secret::new(seed.to_owned())),
            _ => MasterKeySource::Inline(Secret::new(line.to_owned())),
        };
        source.check(&format!("{}[{index}]", keys.previous_keys.path()), problems);
        sources.push(source);
    }
    for (index, path) in keys.previous_key_files.iter().flatten().enumerate() {
        let source = MasterKeySource::File(path.into());
        source.check(&format!("{}[{index}]", keys.previous_key_files.path()), problems);
        sources.push(source);
    }
    sources
}

pub(crate) fn vault(keys: &EncryptionKeys, problems: &mut Vec<Problem>) -> Option<VaultConfig> {
    let vault = Some(&keys.vault).filter(|vault| vault.is_given())?;
    let is_plain = |text: &str, more: &str| {
        text.chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c) || more.contains(c))
    };
    let is_url = |url: &&String| {
        ["https://", "http://"]
            .iter()
            .filter_map(|scheme| url.strip_prefix(scheme))
            .any(|rest| !rest.is_empty() && is_plain(rest, ":/[]"))
    };
    if vault.address.checked().is_some_and(|url| !is_url(&url)) {
        problems.push(Problem::new(
            vault.address.path(),
            "expected a URL, such as https://vault.example.com:8200",
        ));
    }
    let namespace = vault.namespace.value();
    for (path, text) in [
        (vault.key_name.path(), vault.key_name.as_str()),
        (vault.mount_path.path(), vault.mount_path.as_str()),
        (vault.namespace.path(), namespace.as_deref().unwrap_or_default()),
    ] {
        if !is_plain(text, "/") || text.len() > 128 {
            problems.push(Problem::new(path, "must be at most 128 letters, digits and -_./"));
        }
    }
    if vault.token.is_given() == vault.token_file.is_given() {
        problems.push(Problem::new(
            vault.path(),
            "needs exactly one of token and token_file",
        ));
    }
    let token = vault.token.value().map(TokenSource::Text);
    Some(VaultConfig {
        address: vault.address.trim_end_matches('/').to_owned(),
        token: token.or_else(|| vault.token_file.value().map(TokenSource::File))?,
        mount_path: vault.mount_path.trim_matches('/').to_owned(),
        key_name: vault.key_name.value(),
        namespace,
        ca_cert: vault.ca_cert.value(),
        renew_interval: *vault.renew_interval,
    })
}
