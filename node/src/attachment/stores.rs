//! Opens backends and remotes as the stores of imports, migrations and exports.

use std::collections::BTreeMap;
use std::sync::Arc;

use node_backend::plain::{Directory, PlainStore};
use node_backend::s3::{KeySource, S3Backend};
use node_backend::{Error, ErrorKind, Operation, Reply};
use parking_lot::Mutex;
use raft_types::BackendName;

use crate::config::{BackendKind, BackendSecrets, NodeConfig, Remote};
use crate::objects::Stores;
use crate::replicas::Backends;
use crate::settings::agreement::Agreement;

/// A store, and the revision of the settings that it was opened under.
type Opened = (u64, Arc<dyn PlainStore>);

#[derive(Debug)]
pub(crate) struct ConfiguredStores {
    agreement: Arc<Agreement>,
    backends: Arc<Backends>,
    secrets: BackendSecrets,
    remotes: Mutex<BTreeMap<BackendName, Remote>>,
    opened: Mutex<BTreeMap<(BackendName, bool), Opened>>,
}

impl ConfiguredStores {
    pub(crate) fn new(agreement: Arc<Agreement>, backends: Arc<Backends>, local: &NodeConfig) -> Self {
        Self {
            agreement,
            backends,
            secrets: local.backend_secrets.clone(),
            remotes: Mutex::new(local.remotes.clone()),
            opened: Mutex::default(),
        }
    }

    pub(crate) fn reload(&self, local: &NodeConfig) {
        self.remotes.lock().clone_from(&local.remotes);
        self.opened.lock().clear();
    }

    async fn open_anew(&self, name: &BackendName, is_backend: bool) -> node_backend::Result<Opened> {
        let failed = |why: String| {
            Error::new(ErrorKind::Denied, Operation::Open, &Arc::new(name.clone())).with_source(why)
        };
        let (revision, settings) = self
            .agreement
            .present()
            .map_err(|error| failed(error.to_string()))?;
        let directory = |path| {
            Ok((
                revision,
                Arc::new(Directory::new(name.clone(), path)) as Arc<dyn PlainStore>,
            ))
        };
        let (options, keys) =
            if is_backend {
                let kind = settings
                    .backends
                    .into_iter()
                    .find(|backend| backend.name == *name)
                    .map(|backend| backend.kind);
                match (kind, self.secrets.source(name)) {
                    (Some(BackendKind::Fs { path, .. }), _) => return directory(path),
                    (Some(BackendKind::Node { .. }), _) => {
                        return Err(failed(
                            "a backend of type node cannot be imported from; migrate from a remote instead"
                                .into(),
                        ));
                    }
                    (Some(BackendKind::S3(options)), Some(keys)) => (options, keys),
                    _ => return Err(failed(
                        "this node's configuration has no directory or bucket of that name under `backends`"
                            .into(),
                    )),
                }
            } else {
                let remote = self.remotes.lock().get(name).cloned();
                match remote.ok_or_else(|| {
                    failed("add it to `remotes` in every node's configuration, and reload".into())
                })? {
                    Remote::Directory(path) => return directory(path),
                    Remote::S3(options, key) => (options, KeySource::new(move || key.clone())),
                }
            };
        let meter = is_backend.then(|| self.backends.usage().account(name) as _);
        let bucket = S3Backend::open(name.clone(), *options, keys, settings.backend_timeout).await?;
        Ok((revision, Arc::new(bucket.with_meter(meter))))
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
