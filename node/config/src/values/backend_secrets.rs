//! Backend credentials and connection limits. They come from the node's file, or from managed settings.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;

use arc_swap::ArcSwap;
use node_backend::s3::{AccessKey, KeySource};
use raft_types::BackendName;

/// How this node connects to each provider in its file. Clones share the values, so a reload reaches the backends in
/// use.
#[derive(Clone, Debug, Default)]
pub struct BackendSecrets(Arc<ArcSwap<BTreeMap<BackendName, Connection>>>);

/// The `credential_source` key of a backend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CredentialSource {
    Static,
    DefaultChain,
}

#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub(crate) credentials: Credentials,
    pub(crate) max_connections: Option<NonZeroUsize>,
}

#[derive(Clone, Debug)]
pub(crate) enum Credentials {
    Key(AccessKey),
    Chain(KeySource),
}

impl BackendSecrets {
    pub(crate) fn new(connections: BTreeMap<BackendName, Connection>) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(connections)))
    }

    /// Whether no backend has credentials.
    pub fn is_empty(&self) -> bool {
        self.0.load().is_empty()
    }

    /// The access key of a backend, if the file has one.
    #[must_use]
    pub fn get(&self, backend: &BackendName) -> Option<AccessKey> {
        match &self.0.load().get(backend)?.credentials {
            Credentials::Key(key) => Some(key.clone()),
            Credentials::Chain(_) => None,
        }
    }

    /// Supplies the newest credentials of a backend; `None` if the file does not name it.
    pub fn source(&self, backend: &BackendName) -> Option<KeySource> {
        let first = match &self.0.load().get(backend)?.credentials {
            Credentials::Key(key) => key.clone(),
            Credentials::Chain(chain) => return Some(chain.clone()),
        };
        let all = self.clone();
        let backend = backend.clone();
        Some(KeySource::new(move || {
            all.get(&backend).unwrap_or_else(|| first.clone())
        }))
    }

    /// The limit on concurrent requests to a backend.
    pub fn max_connections(&self, backend: &BackendName) -> Option<NonZeroUsize> {
        self.0.load().get(backend)?.max_connections
    }

    /// Takes over the values of a reloaded file. Backends that it no longer names are kept, because the cluster may
    /// still use them.
    pub fn update(&self, newer: &Self) {
        self.0.rcu(|known| {
            let mut secrets = BTreeMap::clone(known);
            for (backend, connection) in newer.0.load().iter() {
                // An open backend cannot switch to the chain, so it keeps its latest key until the next start.
                if self.get(backend).is_none() || matches!(connection.credentials, Credentials::Key(_)) {
                    secrets.insert(backend.clone(), connection.clone());
                }
            }
            secrets
        });
    }
}
