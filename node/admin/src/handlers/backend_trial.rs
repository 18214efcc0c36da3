//! Tries the backends of new managed settings before they apply. A mistake would reach every node at once, and a
//! replaced secret cannot be shown again.
//!
//! A trial reads the identity first, so that it never writes under another owner's prefix. A new backend must then pass
//! every step. For an attached one the identity suffices, so that a full or read-only provider can get a new key.

use std::path::Path;

use api_admin::proto::ApplyMode;
use node_backend::BodyMemory;
use node_backend::identity::Found;
use node_cluster::attachment::access::BackendAccess;
use node_cluster::attachment::open::{found_on, open};
use node_cluster::attachment::trial::{
    TrialOutcome, bucket_in_endpoint, explain_failure, try_listing, try_writing,
};
use node_cluster::enrollment::directory::Directory;
use node_cluster::enrollment::disks::label;
use node_common::chain;
use node_config::{BackendKind, BackendSettings, ClusterSettings, SettingChange};
use node_storage::replicas::AttachError;
use raft_machine::queries;
use raft_types::records::{BackendState, Counts, Resource};
use raft_types::{BackendName, NodeName};

use crate::base::error::Error;
use crate::base::service::AdminService;

/// More requests of each kind than a trial sends, with the capability probe before its write.
const TRIAL_REQUESTS: u64 = 20;

pub(crate) const CREDENTIAL_KEYS: [&str; 4] = [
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
        mode: ApplyMode,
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
                || changes.iter().any(|change| keys.contains(&change.key))
                || self.gets_new_class(&backend.name, old, new)?;
            if is_changed && !old.replaced.contains_key(&backend.name) {
                self.try_backend(backend, new, mode).await?;
            }
        }
        Ok(())
    }

    /// Whether a provider gets another `provider_class`. One that is down or removed must not block that change.
    fn gets_new_class(
        &self,
        name: &BackendName,
        old: &ClusterSettings,
        new: &ClusterSettings,
    ) -> Result<bool, Error> {
        let class = new.provider_classes.get(name);
        if class.is_none() || class == old.provider_classes.get(name) {
            return Ok(false);
        }
        let row = queries::backend_by_name(&self.metadata.local(), name)?;
        Ok(row.is_some_and(|(id, row)| row.state.takes_replicas() && self.backends.is_usable(id)))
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

    /// A preview only reads.
    pub(crate) async fn try_backend(
        &self,
        backend: &BackendSettings,
        new: &ClusterSettings,
        mode: ApplyMode,
    ) -> Result<(), Error> {
        let name = &backend.name;
        let row = queries::backend_by_name(&self.metadata.local(), name)?;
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
        let own = self.config.lock().node.name.clone();
        if let Some(owner) = backend.node().filter(|owner| **owner != own) {
            let is_running = match queries::node_by_name(&self.metadata.local(), owner)? {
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
        let access = self.trial_access(name, new)?;
        let found = found_on(backend, &access, Some(self.backends.usage().account(name)));
        let why = match (tokio::time::timeout(new.backend_timeout, found).await, row) {
            (Ok(Ok(Found::Identity(identity))), None) if identity.cluster != self.identity.cluster => {
                return Err(Error::Refused(format!(
                    "nothing was changed, because backend {name} belongs to cluster {}; use an empty directory or, in a \
                     provider's bucket, set another `prefix`",
                    identity.cluster
                )));
            }
            (Ok(Ok(found)), None) => {
                self.check_unclaimed(backend, found)?;
                match Box::pin(self.try_requests(backend, &access, new, mode)).await {
                    Ok(()) => return Ok(()),
                    Err(error) => explain(backend, &error),
                }
            }
            (Ok(Ok(Found::Identity(identity))), Some((_, row))) if identity.nonce == row.nonce => {
                Box::pin(self.warn_unless_writable(backend, &access, new, mode)).await;
                return Ok(());
            }
            (Ok(Ok(_)), Some(_)) => {
                let cause = match &backend.kind {
                    BackendKind::S3(options) => bucket_in_endpoint(options),
                    _ => None,
                };
                cause.unwrap_or_else(|| "its data is not there; check its location".to_owned())
            }
            (Ok(Err(error)), _) => explain(backend, &error),
            (Err(_), _) => "it does not respond".to_owned(),
        };
        Err(Error::Refused(format!(
            "nothing was changed, because backend {name} fails with the new settings: {why}"
        )))
    }

    fn trial_access(&self, name: &BackendName, new: &ClusterSettings) -> Result<BackendAccess, Error> {
        let mut config = self.config.lock().clone();
        // Clones share their secrets, and the ones in use must stay as they are.
        let in_use = std::mem::take(&mut config.node.backend_secrets);
        if new.credentials.source(name).is_none() {
            config.node.backend_secrets.update(&in_use);
        }
        config.cluster = new.clone();
        let access = BackendAccess::new(&config).map_err(|error| Error::Internal(chain(&error)))?;
        access.set_provider_classes(new);
        Ok(access)
    }

    /// Refuses a provider or shared directory whose contents would keep a new record from ever being attached. One that
    /// does not respond passes, because the nodes keep trying.
    pub(crate) async fn check_attachable(
        &self,
        backend: &BackendSettings,
        settings: &ClusterSettings,
    ) -> Result<(), Error> {
        if backend.node().is_some() {
            return Ok(());
        }
        let access = self.trial_access(&backend.name, settings)?;
        let found = found_on(
            backend,
            &access,
            Some(self.backends.usage().account(&backend.name)),
        );
        match tokio::time::timeout(settings.backend_timeout, found).await {
            Ok(Ok(found)) => self.check_unclaimed(backend, found),
            Ok(Err(_)) | Err(_) => Ok(()),
        }
    }

    /// Refuses a location that this cluster could never attach, although no other cluster owns it.
    fn check_unclaimed(&self, backend: &BackendSettings, found: Found) -> Result<(), Error> {
        let name = &backend.name;
        let content = match found {
            Found::Missing => return Ok(()),
            Found::Unreadable => "an object .holdfast/identity that is not valid".to_owned(),
            Found::Identity(identity) => {
                let rows = queries::backends(&self.metadata.local())?;
                match rows.iter().find(|(_, row)| row.nonce == identity.nonce) {
                    Some((_, row)) if row.state == BackendState::Removed => {
                        format!("what the removed backend {} has left", row.name)
                    }
                    Some((_, row)) if row.name != *name => format!("backend {}", row.name),
                    _ => return Ok(()),
                }
            }
        };
        Err(Error::Refused(format!(
            "nothing was changed, because the location of backend {name} holds {content}; use an empty directory or \
             bucket, or set another `prefix`"
        )))
    }

    async fn try_requests(
        &self,
        backend: &BackendSettings,
        access: &BackendAccess,
        new: &ClusterSettings,
        mode: ApplyMode,
    ) -> Result<(), AttachError> {
        let name = &backend.name;
        let failed = |source| AttachError::Backend {
            name: name.clone(),
            source,
        };
        let account = self.backends.usage().account(name);
        let memory = BodyMemory::unbounded();
        let opened = open(backend, new.backend_timeout, &memory, access, Some(account)).await?;
        let prefix = backend.prefix();
        try_listing(&*opened, &prefix).await.map_err(failed)?;
        if mode == ApplyMode::Preview {
            return Ok(());
        }
        if let TrialOutcome::NotDeleted(error) = try_writing(&*opened, &prefix).await.map_err(failed)? {
            node_cluster::warnings::add([format!(
                "backend {name} cannot delete, so deleted objects keep their space there; check the bucket's default \
                 retention and the key's permissions: {}",
                chain(&error)
            )]);
        }
        Ok(())
    }

    async fn warn_unless_writable(
        &self,
        backend: &BackendSettings,
        access: &BackendAccess,
        new: &ClusterSettings,
        mode: ApplyMode,
    ) {
        let name = &backend.name;
        let cost =
            Counts::from_fn(|resource| u64::from(Resource::REQUESTS.contains(&resource)) * TRIAL_REQUESTS);
        // The trial would be charged to the reserve, which deletes and backups need.
        let warning = if self.backends.usage().account(name).is_spent_for(cost) {
            format!("no write to backend {name} was tried, because its budget is spent")
        } else if let Err(error) = self.try_requests(backend, access, new, mode).await {
            format!(
                "backend {name} can be read with the new settings, but may take no writes: {}",
                explain(backend, &error)
            )
        } else {
            return;
        };
        node_cluster::warnings::add([warning]);
    }
}

/// The provider's response, after the likely cause if one is known.
fn explain(backend: &BackendSettings, error: &AttachError) -> String {
    match error {
        AttachError::Backend { source, .. } => explain_failure(&backend.kind, source),
        error => chain(error),
    }
}

/// Refuses a provider that is added without credentials, or loses them.
pub(crate) fn check_credentials(old: &ClusterSettings, new: &ClusterSettings) -> Result<(), Error> {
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
