//! Reads the identity and keyring of a lost cluster from the system objects on its backends.

use std::collections::BTreeSet;

use node_backend::BackendKey;
use node_crypto::DomainId;
use node_crypto::keys::{KeyringContents, KeyringError, MAX_KEYRING_LEN, StoredKeyring};
use node_storage::keys::{KeyringName, apply_keyring_delta, keyring_folder};
use raft::CopyAbout;
use raft_machine::queries;
use raft_types::commands::{Adopt, BeginRebuild};
use raft_types::current::Feature;
use raft_types::{BackendId, BackendName, ClusterId, EncryptionDomain, FeatureLevel, Incarnation};

use super::draft::Draft;
use super::{LoadMaster, RebuildError, Source};

/// Backends of one cluster.
#[derive(Debug)]
pub struct Remains {
    pub cluster: ClusterId,
    /// The newest incarnation that has used any of the backends.
    incarnation: Incarnation,
    pub(super) sources: Vec<Source>,
    /// The newest keyring, authenticated with the master key; `None` if nothing was ever encrypted.
    pub(super) keyring: Option<KeyringContents>,
}

impl Remains {
    /// Compares the identities and reads the newest keyring: of the incarnation `keyring_of`, or of all.
    ///
    /// # Errors
    /// The backends belong to different clusters, or the master key belongs to another cluster.
    pub async fn read(
        sources: Vec<Source>,
        keyring_of: Option<u32>,
        master: LoadMaster<'_>,
    ) -> Result<Self, RebuildError> {
        let first = sources.first().ok_or(RebuildError::NoBackend)?.identity;
        let mut incarnation = first.incarnation;
        for source in &sources {
            same_cluster(
                &format!("backend {}", source.name()),
                source.identity.cluster,
                first.cluster,
            )?;
            incarnation = std::cmp::max_by_key(incarnation, source.identity.incarnation, |incarnation| {
                incarnation.counter
            });
        }
        let keyring = newest_keyring(&sources, keyring_of, master).await?;
        if let (Some(wanted), None) = (keyring_of, &keyring) {
            return Err(RebuildError::NoKeyringOf(wanted));
        }
        if let Some(keyring) = &keyring {
            same_cluster("the keyring", ClusterId(keyring.cluster.0), first.cluster)?;
        }
        Ok(Self {
            cluster: first.cluster,
            incarnation,
            sources,
            keyring,
        })
    }

    /// The first step of the rebuild.
    pub(super) fn begin(&self, backup: Option<&CopyAbout>) -> Result<BeginRebuild, RebuildError> {
        if let Some(backup) = backup {
            same_cluster("the backup", backup.cluster, self.cluster)?;
        }
        let domain = match &self.keyring {
            Some(keyring) => keyring.domain,
            None => DomainId::generate()?,
        };
        Ok(BeginRebuild {
            cluster: self.cluster,
            incarnation: self.incarnation,
            domain: EncryptionDomain(domain.0),
            feature_level: backup.map_or(FeatureLevel::NEWEST, |_| Feature::Rebuild.since()),
            backup_index: backup.map(|backup| backup.index),
        })
    }

    /// Whether a backend is scanned, so that anything absent from its listing is known to be missing.
    pub(super) fn reads(&self, backend: BackendId) -> bool {
        self.sources
            .iter()
            .any(|source| source.identity.backend == backend)
    }

    /// Registers the backends, and checks that none in the backup is omitted by mistake.
    pub(super) fn adopt_backends(
        &self,
        draft: &mut Draft,
        without: &BTreeSet<BackendName>,
    ) -> Result<(), RebuildError> {
        for source in &self.sources {
            draft
                .offer(source.adoption())?
                .map_err(|_| RebuildError::OtherBackend(source.name().clone()))?;
        }
        for (id, row) in queries::backends(&draft.view())? {
            if row.state.takes_replicas() && !self.reads(id) && !without.contains(&row.name) {
                return Err(RebuildError::UnnamedBackend(row.name));
            }
        }
        // Register this incarnation before the scan can meet another one with the same number.
        draft.adopt(
            Adopt::Life(self.incarnation),
            format_args!("life {}", self.incarnation),
        )
    }
}

fn same_cluster(what: &str, found: ClusterId, expected: ClusterId) -> Result<(), RebuildError> {
    if found == expected {
        return Ok(());
    }
    Err(RebuildError::OtherCluster {
        what: what.to_owned(),
        found,
        expected,
    })
}

/// A keyring object on one backend.
struct KeyringReplica<'a> {
    source: &'a Source,
    name: KeyringName,
    key: BackendKey,
    size: u64,
}

/// Reads any intact copy of the newest keyring. Never falls back to an older keyring, which would lack new keys and
/// contain destroyed ones.
async fn newest_keyring(
    sources: &[Source],
    of_incarnation: Option<u32>,
    master: LoadMaster<'_>,
) -> Result<Option<KeyringContents>, RebuildError> {
    let is_wanted =
        move |incarnation: u64| of_incarnation.is_none_or(|wanted| u64::from(wanted) == incarnation);
    let mut copies = Vec::new();
    for source in sources {
        let folder = keyring_folder(&source.prefix)?;
        let mut pages = source.list(folder.clone());
        while let Some(page) = pages.next().await? {
            for entry in page {
                if let Some(name) = KeyringName::parse(&folder, &entry.key)
                    && is_wanted(name.incarnation)
                {
                    copies.push(KeyringReplica {
                        source,
                        name,
                        key: BackendKey::parse(&entry.key)?,
                        size: entry.size,
                    });
                }
            }
        }
    }
    let age = |name: KeyringName| (name.incarnation, name.revision);
    let newest = copies.iter().map(|replica| age(replica.name)).max();
    let mut failure = None;
    for replica in &copies {
        if Some(age(replica.name)) != newest {
            continue;
        }
        match read_with_base(replica, &copies, master).await {
            Ok(contents) => return Ok(contents),
            Err(error) => failure = Some(error),
        }
    }
    failure.map_or(Ok(None), Err)
}

/// Reads a keyring object. Applies a delta to any intact full keyring that it extends.
async fn read_with_base(
    replica: &KeyringReplica<'_>,
    all: &[KeyringReplica<'_>],
    master: LoadMaster<'_>,
) -> Result<Option<KeyringContents>, RebuildError> {
    let delta = match read_keyring(replica.source, &replica.key, replica.size, master).await? {
        Some(delta) if replica.name.since.is_some() => delta,
        full => return Ok(full),
    };
    let mut failure = RebuildError::NoBaseKeyring(replica.name.to_string());
    for base in all {
        if !replica.name.extends(base.name) {
            continue;
        }
        match read_keyring(base.source, &base.key, base.size, master).await {
            Ok(Some(full)) => {
                same_cluster(
                    "the full keyring",
                    ClusterId(full.cluster.0),
                    ClusterId(delta.cluster.0),
                )?;
                return Ok(Some(apply_keyring_delta(full, delta)));
            }
            Ok(None) => {}
            Err(error) => failure = error,
        }
    }
    Err(failure)
}

async fn read_keyring(
    from: &Source,
    key: &BackendKey,
    size: u64,
    master: LoadMaster<'_>,
) -> Result<Option<KeyringContents>, RebuildError> {
    let unusable = |source| RebuildError::Keyring {
        backend: from.name().clone(),
        key: key.as_str().to_owned(),
        source,
    };
    if size > MAX_KEYRING_LEN as u64 {
        return Err(unusable(KeyringError::NotAKeyring));
    }
    let stored = StoredKeyring::parse(&from.read(key).await?).map_err(unusable)?;
    let master = master(stored.claims())?;
    // Every bucket was decrypted, and the master key is gone.
    if master.is_empty() && stored.claims().keys.is_empty() {
        return Ok(None);
    }
    stored.authenticate(master.as_slice()).map(Some).map_err(unusable)
}
