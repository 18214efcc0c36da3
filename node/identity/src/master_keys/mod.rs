//! Loads the master keys that the configuration names.

mod vault;

use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use node_config::{MasterKeySource, NodeConfig};
use node_crypto::DomainId;
use node_crypto::keys::{KeyringContents, LoadRequest, MasterKey, ProviderError, held};
use node_storage::keys::{KeyService, KeysError, Master, MasterKeys, MasterSources, named_keys_of};

const RETRY_AFTER: Duration = Duration::from_secs(2);
const SHARES_AT_ONCE: usize = 16;

/// Reads the local keys, including the held ones. Vault is not contacted.
pub fn load(config: &NodeConfig, domain: DomainId) -> Result<MasterSources, ProviderError> {
    let load = |source: &MasterKeySource| {
        let provider = source.provider();
        let loaded = provider.load(LoadRequest { domain, sealed: None })?;
        Ok::<_, ProviderError>(Master {
            key: loaded.key,
            provider: provider.name().to_owned(),
            sealed: loaded.sealed,
        })
    };
    let vault = config
        .vault
        .as_ref()
        .map(vault::Vault::new)
        .transpose()
        .map_err(vault_error)?;
    let mut sources = MasterSources {
        primary: config.master_key.as_ref().map(load).transpose()?,
        previous: config
            .previous_keys
            .iter()
            .map(|source| Ok(load(source)?.key))
            .collect::<Result<_, ProviderError>>()?,
        service: vault.map(|vault| Arc::new(vault) as Arc<dyn KeyService>),
    };
    for path in held::list(&crate::secret::place(config), held::MASTER)? {
        let key = load(&MasterKeySource::File(path))?.key;
        if sources.primary.as_ref().is_none_or(|primary| primary.key != key)
            && !sources.previous.contains(&key)
        {
            sources.previous.push(key);
        }
    }
    Ok(sources)
}

/// Waits until Vault has provided the keys that a starting node needs.
pub async fn wait_for_vault(masters: &MasterKeys) -> Result<(), KeysError> {
    let mut logged = None;
    loop {
        match masters.prepare().await {
            Err(KeysError::Service(why)) if logged.as_ref() != Some(&why) => {
                tracing::warn!(why, "waiting for Vault");
                logged = Some(why);
            }
            Err(KeysError::Service(_)) => {}
            result => return result,
        }
        tokio::time::sleep(RETRY_AFTER).await;
    }
}

/// Every configured key that may open `keyring`, for offline commands. Blocks while Vault is asked.
pub fn for_keyring(config: &NodeConfig, keyring: &KeyringContents) -> Result<Vec<MasterKey>, ProviderError> {
    let MasterSources {
        primary,
        previous: mut keys,
        service,
    } = load(config, keyring.domain)?;
    keys.extend(primary.map(|primary| primary.key));
    let Some(service) = service else { return Ok(keys) };
    let decrypt = || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(|error| error.to_string())?;
        for entry in keyring
            .masters
            .iter()
            .filter(|entry| entry.provider == service.name())
        {
            keys.push(runtime.block_on(service.decrypt(&entry.sealed))?);
        }
        keys.extend(runtime.block_on(shares(&*service, keyring)));
        Ok(keys)
    };
    // The caller may be inside a runtime, which cannot be blocked on.
    let decrypted = std::thread::scope(|scope| scope.spawn(decrypt).join());
    decrypted
        .unwrap_or_else(|_| Err("the request panicked".to_owned()))
        .map_err(vault_error)
}

/// The shares of named keys that Vault decrypts. The others stay locked, which affects only their own objects.
async fn shares(service: &dyn KeyService, keyring: &KeyringContents) -> Vec<MasterKey> {
    let mut named = named_keys_of(keyring).unwrap_or_default();
    named.retain(|(_, record)| !record.share.is_empty());
    let requests = named.into_iter().map(|(_, record)| async move {
        let transit = service.with_key(&record.transit_key).ok()?;
        transit.decrypt(&record.share).await.ok()
    });
    let shares: Vec<_> = stream::iter(requests)
        .buffer_unordered(SHARES_AT_ONCE)
        .collect()
        .await;
    shares.into_iter().flatten().collect()
}

fn vault_error(reason: String) -> ProviderError {
    ProviderError::Service {
        provider: "encryption.vault".to_owned(),
        reason,
    }
}
