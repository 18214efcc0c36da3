//! The master keys that this node holds, and the versions that the cluster knows.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use futures_util::future::BoxFuture;
use node_crypto::keys::{KeyCheck, Keyring, MasterEntry, MasterKey, WrappedKey};
use node_crypto::{DomainId, MasterVersion};
use parking_lot::{Mutex, MutexGuard};
use raft::View;
use raft_machine::queries;
use raft_types::commands::PutMasterKey;
use raft_types::keys::KeyVersionKey;
use raft_types::records::{Identity, KeyRecord, MasterKeyRecord};
use raft_types::{Command, Feature, Outcome, Rejection};

use super::contents::{self, ContentsError};
use super::index::KeyIndex;
use super::inventory::KeyInventory;
use super::make::{KeysError, Master};
use super::shares::Shares;
use crate::metadata::Metadata;

/// A service that encrypts master keys, such as Vault Transit. Never called on a request's path. Errors are messages
/// without secrets.
pub trait KeyService: Send + Sync {
    /// Identifies the service's key, and is the same on every node.
    fn name(&self) -> &str;

    /// How often [`maintain`](Self::maintain) is due.
    fn interval(&self) -> Duration;

    fn encrypt<'a>(&'a self, key: &'a MasterKey) -> BoxFuture<'a, Result<Vec<u8>, String>>;

    fn decrypt<'a>(&'a self, sealed: &'a [u8]) -> BoxFuture<'a, Result<MasterKey, String>>;

    /// Renews the credentials, and returns whether the service's key was rotated after it encrypted `sealed`.
    fn maintain<'a>(&'a self, sealed: &'a [u8]) -> BoxFuture<'a, Result<bool, String>>;

    /// The same service with another of its keys. Fails for an invalid name, and for the key of `self`.
    fn with_key(&self, name: &str) -> Result<Arc<dyn KeyService>, String>;

    /// Fails unless the service's key exists. [`encrypt`](Self::encrypt) may create a missing one.
    fn check_exists(&self) -> BoxFuture<'_, Result<(), String>>;

    /// A warning if the last [`maintain`](Self::maintain) found that the credentials will expire.
    fn credential_problem(&self) -> Option<String> {
        None
    }
}

/// The configured master keys. Without a `primary`, new versions come from the `service`.
#[derive(Clone, Default)]
pub struct MasterSources {
    pub primary: Option<Master>,
    pub previous: Vec<MasterKey>,
    pub service: Option<Arc<dyn KeyService>>,
}

/// A master key version.
#[derive(Debug, Clone)]
pub struct KnownMaster {
    pub entry: MasterEntry,
    /// `None` for the first local key until it is rotated, and after a rebuild.
    pub record: Option<MasterKeyRecord>,
    /// How many bucket keys it wraps.
    pub bucket_keys: u64,
}

pub struct MasterKeys {
    pub(super) metadata: Metadata,
    pub identity: Identity,
    pub domain: DomainId,
    pub(crate) sources: ArcSwap<MasterSources>,
    /// The keys that a service has decrypted, with its name.
    fetched: Mutex<Vec<(String, MasterKey)>>,
    index: Mutex<KeyIndex>,
    pub(super) shares: Shares,
}

impl MasterKeys {
    pub(crate) fn credential_problem(&self) -> Option<String> {
        self.sources.load().service.as_ref()?.credential_problem()
    }

    pub fn new(metadata: Metadata, identity: Identity, sources: MasterSources) -> Self {
        Self {
            domain: DomainId(identity.domain.0),
            metadata,
            identity,
            sources: ArcSwap::from_pointee(sources),
            fetched: Mutex::default(),
            index: Mutex::default(),
            shares: Shares::default(),
        }
    }

    pub(super) fn held(&self) -> Vec<MasterKey> {
        self.held_with(&self.sources.load())
    }

    fn held_with(&self, sources: &MasterSources) -> Vec<MasterKey> {
        let mut keys = sources.previous.clone();
        keys.extend(sources.primary.iter().map(|primary| primary.key.clone()));
        let (fetched, service) = (
            self.fetched.lock(),
            sources.service.as_deref().map(KeyService::name),
        );
        keys.extend(
            fetched
                .iter()
                .filter(|(name, _)| Some(name.as_str()) == service)
                .map(|(_, key)| key.clone()),
        );
        keys
    }

    pub(super) fn key_of(&self, entry: &MasterEntry) -> Option<MasterKey> {
        self.held()
            .into_iter()
            .find(|key| key.is(self.domain, entry.version, &entry.check))
    }

    /// The fingerprints of the keys that this node holds.
    pub fn ids(&self) -> Vec<String> {
        self.held().iter().map(|key| key.id(self.domain)).collect()
    }

    /// Whether this node has local keys besides its primary one.
    pub fn has_previous(&self) -> bool {
        !self.sources.load().previous.is_empty()
    }

    /// The fingerprint of a version, if it is recorded or this node holds the key.
    pub fn id_of(&self, master: &KnownMaster) -> Option<String> {
        let recorded = master.record.as_ref().map(|record| record.id.clone());
        recorded.or_else(|| Some(self.key_of(&master.entry)?.id(self.domain)))
    }

    /// Identifies the key that this node's configuration asks for: a fingerprint, or the name of the service.
    pub fn primary(&self) -> Option<String> {
        let sources = self.sources.load();
        let own = sources
            .primary
            .as_ref()
            .map(|primary| primary.key.id(self.domain));
        own.or_else(|| Some(sources.service.as_ref()?.name().to_owned()))
    }

    pub(super) fn is_primary(&self, entry: &MasterEntry) -> bool {
        let sources = self.sources.load();
        match (&sources.primary, &sources.service) {
            (Some(primary), _) => primary.key.is(self.domain, entry.version, &entry.check),
            (None, service) => service
                .as_ref()
                .is_some_and(|service| service.name() == entry.provider),
        }
    }

    /// Locks the index, and updates it to the returned view.
    fn indexed(&self) -> Result<(MutexGuard<'_, KeyIndex>, View), ContentsError> {
        let mut index = self.index.lock();
        let view = self.metadata.local();
        index.update(&view)?;
        Ok((index, view))
    }

    /// See [`KeyIndex::masters`].
    pub(super) fn in_use(&self) -> Result<Vec<(MasterEntry, u64)>, ContentsError> {
        self.indexed()?.0.masters()
    }

    /// The bucket key versions that await activation.
    pub(crate) fn pending_keys(&self) -> Result<Vec<(KeyVersionKey, KeyRecord)>, KeysError> {
        let (index, view) = self.indexed()?;
        let mut rows = Vec::new();
        for &(bucket, version) in &index.pending {
            let row = queries::key_version(&view, bucket, version).map_err(ContentsError::from)?;
            rows.extend(row.map(|row| (KeyVersionKey { bucket, version }, row)));
        }
        Ok(rows)
    }

    /// All versions that are recorded or wrap a bucket key, oldest first.
    pub fn versions(&self) -> Result<Arc<[KnownMaster]>, ContentsError> {
        let (index, view) = self.indexed()?;
        let mut versions = BTreeMap::new();
        for record in queries::master_keys(&view)? {
            let version = MasterVersion(record.version);
            let check = record
                .check
                .as_ref()
                .try_into()
                .map_err(|_| ContentsError::Masters(version))?;
            let provider = record.provider.clone();
            let sealed = record.sealed.to_vec();
            let entry = MasterEntry {
                version,
                check: KeyCheck(WrappedKey(check)),
                provider,
                sealed,
            };
            versions.insert(
                version.0,
                KnownMaster {
                    entry,
                    record: Some(record),
                    bucket_keys: 0,
                },
            );
        }
        for (entry, bucket_keys) in index.masters()? {
            let record = versions.remove(&entry.version.0).and_then(|known| known.record);
            versions.insert(
                entry.version.0,
                KnownMaster {
                    entry,
                    record,
                    bucket_keys,
                },
            );
        }
        Ok(versions.into_values().collect())
    }

    /// The version that wraps new bucket keys and authenticates the keyring, given the newest one in use.
    pub(super) fn active(&self, in_use: Option<&MasterEntry>) -> Result<(MasterEntry, MasterKey), KeysError> {
        let versions = self.versions()?;
        let newest = versions.last().map(|known| &known.entry);
        if let Some(entry) = in_use.or(newest) {
            let key = self.key_of(entry).ok_or_else(|| missing(entry, &versions))?;
            return Ok((entry.clone(), key));
        }
        let primary = self
            .sources
            .load()
            .primary
            .clone()
            .ok_or(KeysError::Service("no master key exists yet".to_owned()))?;
        Ok((primary.as_version(self.domain, 1)?, primary.key))
    }

    /// The inventory under this node's keys. Reads every key, and blocks on the disk.
    pub fn inventory(&self) -> Result<KeyInventory, KeysError> {
        self.inventory_with(&self.sources.load())
    }

    fn inventory_with(&self, sources: &MasterSources) -> Result<KeyInventory, KeysError> {
        let contents = contents::read(&self.metadata.local(), &self.identity)?;
        let mut parents = self.held_with(sources);
        parents.extend(self.shares.held().into_values());
        let keyring = Keyring::unlock(&contents, parents.as_slice())?;
        Ok(KeyInventory::of(&contents, &keyring))
    }

    /// Fails if `sources` lack a master key in use. Blocks like [`inventory`](Self::inventory).
    pub fn check(&self, sources: &MasterSources) -> Result<(), KeysError> {
        match self.inventory_with(sources)?.missing_masters.first() {
            Some(entry) => Err(missing(entry, &self.versions()?)),
            None => Ok(()),
        }
    }

    /// Has the service decrypt the versions that are in use or about to be. Returns whether there were new ones.
    pub async fn fetch(&self) -> Result<bool, KeysError> {
        let Some(service) = self.sources.load().service.clone() else {
            return Ok(false);
        };
        let versions = self.versions()?;
        let mut has_new = false;
        for (
            position,
            KnownMaster {
                entry, bucket_keys, ..
            },
        ) in versions.iter().enumerate()
        {
            let is_needed = *bucket_keys > 0 || position + 1 == versions.len();
            if is_needed && entry.provider == service.name() && self.key_of(entry).is_none() {
                let key = service.decrypt(&entry.sealed).await.map_err(KeysError::Service)?;
                if !key.is(self.domain, entry.version, &entry.check) {
                    return Err(missing(entry, &versions));
                }
                self.fetched.lock().push((entry.provider.clone(), key));
                has_new = true;
            }
        }
        Ok(has_new)
    }

    /// Whether the service is to provide the master key, and the cluster has none yet.
    pub(super) fn lacks_first(&self) -> Result<bool, ContentsError> {
        let sources = self.sources.load();
        Ok(sources.primary.is_none() && sources.service.is_some() && self.versions()?.is_empty())
    }

    /// Obtains the keys that a starting node needs from the service, and creates the cluster's first one.
    pub async fn prepare(&self) -> Result<(), KeysError> {
        if self.lacks_first()? {
            self.propose(&[]).await?;
        }
        self.fetch().await.map(drop)
    }

    /// Renews the service's credentials, and proposes a new master key if the service's key was rotated.
    pub async fn maintain_service(&self) -> Result<(), KeysError> {
        let Some(service) = self.sources.load().service.clone() else {
            return Ok(());
        };
        let versions = self.versions()?;
        let newest = versions
            .last()
            .map(|known| &known.entry)
            .filter(|entry| entry.provider == service.name());
        let sealed = newest.map_or(&[][..], |entry| &entry.sealed);
        if service.maintain(sealed).await.map_err(KeysError::Service)?
            && newest.is_some_and(|entry| self.is_primary(entry))
        {
            return self.propose(&versions).await;
        }
        // Shows now, while the keys are still in memory, whether this node could restart.
        for known in versions
            .iter()
            .filter(|known| known.bucket_keys > 0 && known.entry.provider == service.name())
        {
            service
                .decrypt(&known.entry.sealed)
                .await
                .map_err(KeysError::Service)?;
        }
        Ok(())
    }

    pub(crate) fn service_interval(&self) -> Option<Duration> {
        self.sources.load().service.as_deref().map(KeyService::interval)
    }

    /// Records the primary key as the version after `versions`, unless another node has just done so.
    pub(super) async fn propose(&self, versions: &[KnownMaster]) -> Result<(), KeysError> {
        if !queries::has_feature(&self.metadata.local(), Feature::KeyRotation).map_err(ContentsError::from)? {
            return Err(KeysError::LevelTooLow);
        }
        let sources = self.sources.load_full();
        let master = match (&sources.primary, &sources.service) {
            (Some(primary), _) => primary.clone(),
            (None, Some(service)) => {
                let key = MasterKey::generate()?;
                let sealed = service.encrypt(&key).await.map_err(KeysError::Service)?;
                // Proves that the key can be recovered before anything depends on it.
                if service.decrypt(&sealed).await.map_err(KeysError::Service)? != key {
                    return Err(KeysError::Service(format!(
                        "{} returned a different key",
                        service.name()
                    )));
                }
                Master {
                    key,
                    provider: service.name().to_owned(),
                    sealed,
                }
            }
            (None, None) => return Ok(()),
        };
        for known in versions.iter().filter(|known| known.record.is_none()) {
            self.record(known.entry.clone(), self.id_of(known).unwrap_or_default())
                .await?;
        }
        // Version 1 is left to a local key, which a node may start to use without recording it.
        let version = versions.last().map_or(1, |known| known.entry.version.0) + 1;
        self.record(
            master.as_version(self.domain, version)?,
            master.key.id(self.domain),
        )
        .await
    }

    async fn record(&self, entry: MasterEntry, id: String) -> Result<(), KeysError> {
        let check = entry.check.0.0.to_vec().into();
        let sealed = entry.sealed.into();
        let put = PutMasterKey {
            version: entry.version.0,
            id,
            check,
            provider: entry.provider,
            sealed,
        };
        match self
            .metadata
            .execute(Command::PutMasterKey(Box::new(put)))
            .await?
        {
            Outcome::Done | Outcome::Rejected(Rejection::Changed) => Ok(()),
            outcome => Err(KeysError::Refused {
                command: "PutMasterKey",
                outcome,
            }),
        }
    }
}

fn missing(entry: &MasterEntry, versions: &[KnownMaster]) -> KeysError {
    let record = versions
        .iter()
        .filter_map(|known| known.record.as_ref())
        .find(|record| record.version == entry.version.0);
    let id = record
        .map(|record| format!(", id {}", record.id))
        .unwrap_or_default();
    KeysError::WrongMaster(entry.version, format!("source {}{id}", entry.provider))
}
