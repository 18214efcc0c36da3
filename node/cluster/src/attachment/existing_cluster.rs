//! Checks the backends for an existing cluster before creating a new one.
//!
//! A node with an empty data directory cannot tell whether it is new or has lost its disk. Its backends can:
//! each stores the identity of the cluster that uses it. If a second cluster were created, clients would find
//! it empty and a backup could not be restored into the data directory.

use std::pin::pin;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use node_backend::identity::Found;
use node_backend::meter::Meter;
use node_backend::{ErrorKind, backoff};
use node_common::chain;
use node_config::{BackendSettings, Config};
use node_storage::replicas::{AttachError, Backends};
use raft::Witness;
use tokio::time::{sleep, timeout};

use crate::attachment::access::BackendAccess;
use crate::attachment::open::found_on;
use crate::joining::LAST_RESORT;

/// How long to wait for the remaining backends once one is known to be unowned, so that a hung backend cannot block
/// cluster creation.
const PATIENCE: Duration = Duration::from_secs(5);

/// Checks the backends of a node that may create a cluster.
#[derive(Debug)]
pub struct ExistingClusterCheck {
    backends: Vec<BackendSettings>,
    access: BackendAccess,
    /// Counts the requests. Weak, because the metadata keeps this check and the accounts keep the metadata.
    attached: Weak<Backends>,
    /// Timeout for each backend.
    limit: Duration,
    /// Whether the nodes of a new cluster are found by discovery, which makes its own check of them.
    uses_discovery: bool,
    /// Whether `serve DIR` runs the node, which then has no configuration file for the offline commands.
    is_standalone: bool,
}

/// The result of checking a backend's owner.
enum BackendOwner {
    /// The backend has no owner.
    Free,
    /// The backend has or may have an owner. Contains the reason for not creating a cluster.
    Objection(String),
    /// The check failed for the given reason, for example because a disk is not mounted yet.
    Silence(String),
}

impl ExistingClusterCheck {
    /// A check of the backends that `config` lists.
    pub fn on_backends_of(config: &Config, access: &BackendAccess, attached: &Arc<Backends>) -> Self {
        Self {
            attached: Arc::downgrade(attached),
            backends: config.cluster.backends.clone(),
            access: access.clone(),
            limit: config.cluster.backend_timeout,
            is_standalone: config.cluster.file.is_standalone,
            uses_discovery: config
                .node
                .cluster
                .as_ref()
                .is_some_and(|cluster| cluster.discovery.is_some()),
        }
    }

    /// Another node's disk must be seen to be empty. A silent one suggests that this node had peers and lost its disks.
    async fn check_other_nodes(&self) -> Option<String> {
        for backend in self.backends.iter().filter(|_| !self.uses_discovery) {
            let Some(node) = backend.node().filter(|node| **node != self.access.own) else {
                continue;
            };
            match check_owner(backend, self).await {
                BackendOwner::Free => {}
                BackendOwner::Objection(why) => return Some(why),
                BackendOwner::Silence(why) => {
                    return Some(format!(
                        "{why}; {node} may belong to a cluster, so no new one is created. Join that cluster or, for a \
                         new one, list {node} in `cluster.peers` and make its disk available"
                    ));
                }
            }
        }
        None
    }

    async fn look(&self) -> Option<String> {
        if let Some(why) = self.check_other_nodes().await {
            return Some(why);
        }
        let asked = self.backends.iter().map(|backend| check_owner(backend, self));
        let mut words: FuturesUnordered<_> = asked.collect();
        let mut patience = pin!(sleep(PATIENCE));
        let mut is_one_free = false;
        let mut silence = None;
        loop {
            let word = tokio::select! {
                biased;
                word = words.next() => word,
                () = &mut patience, if is_one_free => return None,
            };
            match word {
                Some(BackendOwner::Free) => is_one_free = true,
                Some(BackendOwner::Objection(why)) => return Some(why),
                Some(BackendOwner::Silence(why)) => silence = Some(why),
                None if is_one_free => return None,
                // Without a backend the node could not serve, and would only leave an unwanted cluster behind.
                None => {
                    return silence.map(|why| format!("cannot determine the owner of any backend: {why}"));
                }
            }
        }
    }
}

impl Witness for ExistingClusterCheck {
    fn objection(&self) -> BoxFuture<'_, Option<String>> {
        self.look().boxed()
    }
}

async fn check_owner(backend: &BackendSettings, check: &ExistingClusterCheck) -> BackendOwner {
    let name = &backend.name;
    let meter = || Some(check.attached.upgrade()?.usage().account(name) as Arc<dyn Meter>);
    let is_provider = backend.kind.is_provider();
    let mut failures = 0;
    // A provider outage ends without an operator, so wait for it. A missing disk is reported at once.
    let found = loop {
        let (why, retry_after) = match timeout(check.limit, found_on(backend, &check.access, meter())).await {
            Ok(Err(error)) if is_provider && error.is_outage() => (chain(&error), error.retry_after()),
            Ok(found) => break found,
            Err(_) if is_provider => ("no response".to_owned(), None),
            Err(_) => return BackendOwner::Silence(format!("backend {name} is not responding")),
        };
        tracing::warn!(backend = %name, error = why, "waiting for the provider before creating a new cluster");
        sleep(retry_after.unwrap_or_default().max(backoff::delay(failures + 4))).await;
        failures += 1;
    };
    match found {
        Ok(Found::Missing) => BackendOwner::Free,
        Ok(Found::Identity(found)) if check.is_standalone => BackendOwner::Objection(format!(
            "backend {name} belongs to cluster {}, and this node has no metadata. Put the directory `metadata` back \
             or, if it is lost, restore it from the backups in `objects` (\"Restore the directory\" in the manual)",
            found.cluster
        )),
        Ok(Found::Identity(found)) => BackendOwner::Objection(format!(
            "backend {name} belongs to cluster {}, and this node has no metadata. If it is a node of that cluster, \
             mount its data directory or, if that is lost, rejoin the cluster (\"Rejoin a machine\" in the manual). \
             {LAST_RESORT}. A second cluster needs an empty directory or, in a provider's bucket, its own `prefix` in \
             the backend's settings",
            found.cluster
        )),
        Ok(Found::Unreadable) => BackendOwner::Objection(format!(
            "backend {name} has an unreadable identity, so it belongs to an existing cluster and cannot \
             be used for a new one"
        )),
        // The error names the cause and the remedy.
        Err(error) if is_provider && is_identity_unreadable(&error) => BackendOwner::Objection(chain(&error)),
        Err(error) => {
            let why = chain(&error);
            if is_identity_unreadable(&error) {
                return BackendOwner::Objection(format!(
                    "{why}; the backend may belong to an existing cluster, so no new cluster is created \
                     until that is known"
                ));
            }
            BackendOwner::Silence(why)
        }
    }
}

/// Whether the backend is reachable but its identity is unreadable. Waiting does not fix that.
fn is_identity_unreadable(error: &AttachError) -> bool {
    let AttachError::Backend { source, .. } = error else {
        return false;
    };
    matches!(source.kind(), ErrorKind::Corrupt { .. } | ErrorKind::Denied)
}
