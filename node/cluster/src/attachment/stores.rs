//! Opens backends and remotes as the stores of imports, migrations and exports.

use std::collections::BTreeMap;
use std::sync::Arc;

use node_backend::meter::Meter;
use node_backend::plain::{Directory, PlainStore};
use node_backend::s3::{KeySource, S3Backend};
use node_backend::{Error, ErrorKind, Operation, Reply};
use node_config::{BackendKind, BackendSecrets, ClusterSettings, NodeConfig, Remote};
use node_storage::objects::Stores;
use node_storage::replicas::Backends;
use parking_lot::Mutex;
use raft_types::BackendName;

use crate::settings::agreement::Agreement;

/// A store, and the revision of the settings that it was opened under.
type Opened = (u64, Arc<dyn PlainStore>);

/// The stores that the settings and this node's `remotes` describe, opened on first use.
#[derive(Debug)]
pub struct ConfiguredStores {
    agreement: Arc<Agreement>,
    backends: Arc<Backends>,
    secrets: BackendSecrets,
    remotes: Mutex<BTreeMap<BackendName, Remote>>,
    opened: Mutex<BTreeMap<(BackendName, bool), Opened>>,
}

impl ConfiguredStores {
    /// Opens no store yet.
    pub fn new(agreement: Arc<Agreement>, backends: Arc<Backends>, local: &NodeConfig) -> Self {
        Self {
            agreement,
            backends,
            secrets: local.backend_secrets.clone(),
            remotes: Mutex::new(local.remotes.clone()),
            opened: Mutex::default(),
        }
    }

    /// Takes the remotes of a reloaded configuration, and forgets the opened stores.
    pub fn reload(&self, local: &NodeConfig) {
        self.remotes.lock().clone_from(&local.remotes);
        self.opened.lock().clear();
    }

    async fn open_anew(&self, name: &BackendName, is_backend: bool) -> node_backend::Result<Opened> {
        let (revision, settings) = self
            .agreement
            .present()
            .map_err(|error| refusal(name, &error.to_string()))?;
        let store = if is_backend {
            open_backend(
                name,
                &settings,
                &self.secrets,
                Some(self.backends.usage().account(name)),
            )
            .await?
        } else {
            let remote = self.remotes.lock().get(name).cloned();
            open_remote(name, remote, &settings).await?
        };
        Ok((revision, store))
    }
}

fn refusal(name: &BackendName, why: &str) -> Error {
    Error::new(ErrorKind::Denied, Operation::Open, &Arc::new(name.clone())).with_source(why.to_owned())
}

/// Opens the location of a backend as a store of plain objects.
pub async fn open_backend(
    name: &BackendName,
    settings: &ClusterSettings,
    secrets: &BackendSecrets,
    meter: Option<Arc<dyn Meter>>,
) -> node_backend::Result<Arc<dyn PlainStore>> {
    let backend = settings.backends.iter().find(|backend| backend.name == *name);
    match (backend.map(|backend| backend.kind.clone()), secrets.source(name)) {
        (Some(BackendKind::Fs { path, .. }), _) => Ok(Arc::new(Directory::new(name.clone(), path))),
        (Some(BackendKind::Node { .. }), _) => Err(refusal(
            name,
            "a backend of type node cannot be imported from; migrate from a remote instead",
        )),
        (Some(BackendKind::S3(options)), Some(keys)) => {
            let bucket = S3Backend::open(name.clone(), *options, keys, settings.backend_timeout).await?;
            Ok(Arc::new(bucket.with_meter(meter)))
        }
        _ => Err(refusal(
            name,
            "this node's configuration has no directory or bucket of that name under `backends`",
        )),
    }
}

/// Opens an entry of `remotes`. Fails with the remedy if there is none.
pub async fn open_remote(
    name: &BackendName,
    remote: Option<Remote>,
    settings: &ClusterSettings,
) -> node_backend::Result<Arc<dyn PlainStore>> {
    match remote {
        None => Err(refusal(
            name,
            "add it to `remotes` in every node's configuration, and reload",
        )),
        Some(Remote::Directory(path)) => Ok(Arc::new(Directory::new(name.clone(), path))),
        Some(Remote::S3(options, key)) => {
            let keys = KeySource::new(move || key.clone());
            Ok(Arc::new(
                S3Backend::open(name.clone(), *options, keys, settings.backend_timeout).await?,
            ))
        }
    }
}

impl Stores for ConfiguredStores {
    fn open<'a>(&'a self, name: &'a BackendName, is_backend: bool) -> Reply<'a, Arc<dyn PlainStore>> {
        Box::pin(async move {
            let key = (name.clone(), is_backend);
            let known = self.opened.lock().get(&key).cloned();
            if let Some((revision, store)) = known
                && self.agreement.revision().ok() == Some(revision)
            {
                return Ok(store);
            }
            let (revision, store) = self.open_anew(name, is_backend).await?;
            self.opened.lock().insert(key, (revision, Arc::clone(&store)));
            Ok(store)
        })
    }
}
