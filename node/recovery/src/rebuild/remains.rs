//! Reads the identity and keyring of a lost cluster from the system objects on its backends.

use std::collections::BTreeSet;

use node_crypto::DomainId;
use node_crypto::keys::KeyringContents;
use raft::CopyAbout;
use raft_machine::queries;
use raft_types::commands::{Adopt, BeginRebuild};
use raft_types::{BackendId, BackendName, ClusterId, EncryptionDomain, Feature, FeatureLevel, Incarnation};

use super::draft::Draft;
use super::keyrings::newest_keyring;
use super::{LoadMaster, RebuildError, Source};

/// Backends of one cluster.
#[derive(Debug)]
pub(crate) struct Remains {
    /// The cluster that they belong to.
    pub cluster: ClusterId,
    /// The newest incarnation that has used any of the backends.
    incarnation: Incarnation,
    pub(super) sources: Vec<Source>,
    /// The newest keyring, authenticated with the master key; `None` if nothing was ever encrypted.
    pub(super) keyring: Option<KeyringContents>,
    /// False if a delta or its full keyring is lost, so that `keyring` may lack keys.
    pub(super) is_keyring_complete: bool,
}

impl Remains {
    /// Compares the identities and reads the newest keyring: of the incarnation `keyring_of`, or of all.
    ///
    /// # Errors
    /// The backends belong to different clusters, or the master key belongs to another cluster.
    pub(crate) async fn read(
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
        let (keyring, is_keyring_complete) = newest_keyring(&sources, keyring_of, master).await?;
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
            is_keyring_complete,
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

pub(super) fn same_cluster(what: &str, found: ClusterId, expected: ClusterId) -> Result<(), RebuildError> {
    if found == expected {
        return Ok(());
    }
    Err(RebuildError::OtherCluster {
        what: what.to_owned(),
        found,
        expected,
    })
}
