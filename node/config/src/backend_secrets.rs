//! Backend credentials. They are node-local and never replicated.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use node_backend::s3::{AccessKey, KeySource};
use raft_types::BackendName;

/// The access key of each backend that this node's file names. Clones share them, so that what a reload brings
/// reaches the backends in use and those that are added.
#[derive(Clone, Debug, Default)]
pub struct BackendSecrets(Arc<ArcSwap<BTreeMap<BackendName, AccessKey>>>);

impl BackendSecrets {
    pub(super) fn new(secrets: BTreeMap<BackendName, AccessKey>) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(secrets)))
    }

    /// The key of a backend.
    #[must_use]
    pub fn get(&self, backend: &BackendName) -> Option<AccessKey> {
        self.0.load().get(backend).cloned()
    }

    /// Gives the newest key of a backend whenever it is asked; `None` where there is none yet.
    pub fn source(&self, backend: &BackendName) -> Option<KeySource> {
        let (first, all, backend) = (self.get(backend)?, self.clone(), backend.clone());
        Some(KeySource::new(move || {
            all.get(&backend).unwrap_or_else(|| first.clone())
        }))
    }

    /// Takes over those of a file that was read later. The others stay: the cluster may refuse to do without their
    /// backends.
    pub fn update(&self, newer: &Self) {
        self.0.rcu(|known| {
            let mut secrets = BTreeMap::clone(known);
            secrets.extend(BTreeMap::clone(&newer.0.load()));
            secrets
        });
    }
}
