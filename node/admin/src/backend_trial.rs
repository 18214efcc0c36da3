//! Tries the backends of new managed settings before they apply. A mistake would reach every node at once, and a
//! replaced secret cannot be shown again.

use std::path::Path;

use api_admin::port::Error;
use node_backend::identity::Found;
use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::open::found_on;
use node_cluster::enrollment::directory::Directory;
use node_cluster::enrollment::disks::label;
use node_config::{BackendKind, BackendSettings, ClusterSettings, SettingChange};
use node_server::lifecycle::chain;
use raft_machine::queries;
use raft_types::NodeName;

use crate::service::{AdminService, fault};

const CREDENTIAL_KEYS: [&str; 4] = [
    "access_key_id",
    "secret_access_key",
    "session_token",
    "credential_source",
];

impl AdminService {
    pub(crate) async fn try_backends(
        &self,
        old: &ClusterSettings,
        new: &ClusterSettings,
        changes: &[SettingChange],
    ) -> Result<(), Error> {
        check_credentials(old, new)?;
        for backend in new
            .backends
            .iter()
            .filter(|backend| !new.replaced.contains_key(&backend.name))
        {
            let before = old.backends.iter().find(|before| before.name == backend.name);
            let keys = CREDENTIAL_KEYS.map(|key| format!("backends[{}].{key}", backend.name));
            let is_changed = before.is_none_or(|before| before.kind != backend.kind)
                || changes.iter().any(|change| keys.contains(&change.key));
            if is_changed && !old.replaced.contains_key(&backend.name) {
                self.try_backend(backend, new).await?;
            }
        }
        Ok(())
    }

    /// Tries a directory on its node; `None` if the node is down, or runs an earlier release.
    pub(crate) async fn try_directory(
        &self,
        node: &NodeName,
        path: &Path,
    ) -> Result<Option<Directory>, Error> {
        let why = match Box::pin(self.directory_on(node, path)).await {
            Ok(Ok(directory)) if directory.is_in_data_dir => {
                format!("{} is inside the data directory; choose another", path.display())
            }
            Ok(Ok(directory)) => return Ok(Some(directory)),
            Ok(Err(why)) => why,
            Err(_) => return Ok(None),
        };
        Err(Error::Refused(format!("nothing was changed: on {node}, {why}")))
    }

    /// Says so if one of `others` is on the file system of a directory of `node`.
    pub(crate) async fn shared_filesystem(
        &self,
        node: &NodeName,
        directory: &Directory,
        others: Vec<&BackendSettings>,
    ) -> Option<String> {
        for other in others {
            if let BackendKind::Node { node: owner, path } = &other.kind
                && owner == node
                && let Ok(Some(theirs)) = self.try_directory(node, path).await
                && theirs.device == directory.device
            {
                return Some(format!(
                    "the new disk is on the file system of backend {}, so both would fail together and their free space would count twice",
                    other.name
                ));
            }
        }
        None
    }

    async fn try_backend(&self, backend: &BackendSettings, new: &ClusterSettings) -> Result<(), Error> {
        let name = &backend.name;
        let row = queries::backend_by_name(&self.metadata.local(), name).map_err(fault)?;
        let row = row.filter(|(_, row)| row.state.takes_replicas());
        if let BackendKind::Node { node, path } = &backend.kind
            && let Some(directory) = self.try_directory(node, path).await?
        {
            let expected = row.map(|(_, row)| label(self.identity.cluster, row.nonce));
            if directory.label != expected {
                let why = if expected.is_some() {
                    "its data is not there"
                } else {
                    "another backend is there"
                };
                return Err(Error::Refused(format!(
                    "nothing was changed, because backend {name} cannot use {}: {why}",
                    path.display()
                )));
            }
            let others = new.backends.iter().filter(|other| other.name != *name);
            node_cluster::warnings::add(self.shared_filesystem(node, &directory, others.collect()).await);
            return Ok(());
        }
        let mut config = self.config.lock().clone();
        if let Some(owner) = backend.node().filter(|owner| **owner != config.node.name) {
            let is_running = match queries::node_by_name(&self.metadata.local(), owner).map_err(fault)? {
                Some((node, _)) => self.is_running(node).await?,
                None => false,
            };
            if row.is_some_and(|(id, _)| is_running || self.backends.is_usable(id)) {
                return Err(Error::Refused(format!(
                    "only {owner} can check the new place of backend {name}; run this against that node"
                )));
            }
            node_cluster::warnings::add([format!(
                "the path of backend {name} was not tried, because {owner} does not respond"
            )]);
            return Ok(());
        }
        // Clones share their secrets, and the ones in use must stay as they are.
        let in_use = std::mem::take(&mut config.node.backend_secrets);
        if new.credentials.source(name).is_none() {
            config.node.backend_secrets.update(&in_use);
        }
        config.cluster = new.clone();
        let access = BackendAccess::new(&config).map_err(|error| Error::Internal(chain(&error)))?;
        let found = found_on(backend, &access, Some(self.backends.usage().account(name)));
        let why = match (tokio::time::timeout(new.backend_timeout, found).await, row) {
            (Ok(Ok(Found::Identity(identity))), None) if identity.cluster != self.identity.cluster => {
                return Err(Error::Refused(format!(
                    "nothing was changed, because backend {name} belongs to cluster {}; use an empty directory or, in a \
                     provider's bucket, set another `prefix`",
                    identity.cluster
                )));
            }
            (Ok(Ok(_)), None) => return Ok(()),
            (Ok(Ok(Found::Identity(identity))), Some((_, row))) if identity.nonce == row.nonce => {
                return Ok(());
            }
            (Ok(Ok(_)), Some(_)) => "its data is not there".to_owned(),
            (Ok(Err(error)), _) => chain(&error),
            (Err(_), _) => "it does not respond".to_owned(),
        };
        Err(Error::Refused(format!(
            "nothing was changed, because backend {name} fails with the new settings; check its location and credentials: {why}"
        )))
    }
}

/// Refuses a provider that is added without credentials, or loses them.
fn check_credentials(old: &ClusterSettings, new: &ClusterSettings) -> Result<(), Error> {
    for backend in new.backends.iter().filter(|backend| backend.kind.is_provider()) {
        let name = &backend.name;
        let is_in_files =
            old.backends.iter().any(|known| known.name == *name) && old.credentials.source(name).is_none();
        if !is_in_files && new.credentials.source(name).is_none() {
            return Err(Error::Invalid(format!(
                "backend {name} needs access_key_id and secret_access_key, or credential_source: default_chain"
            )));
        }
    }
    Ok(())
}
