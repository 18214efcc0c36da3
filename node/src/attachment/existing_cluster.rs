//! Checks the backends for an existing cluster before creating a new one.
//!
//! A node with an empty data directory cannot tell whether it is new or has lost its disk. Its backends can:
//! each stores the identity of the cluster that uses it. If a second cluster were created, clients would find
//! it empty and a backup could not be restored into the data directory.

use std::pin::pin;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt};
use node_backend::ErrorKind;
use node_backend::identity::Found;
use raft::Witness;
use tokio::time::{sleep, timeout};

use crate::attachment::open::found_on;
use crate::config::{BackendSecrets, BackendSettings, Config};
use crate::lifecycle::chain;
use crate::replicas::AttachError;

/// How long the others are waited for once one backend is known to be free: one that hangs keeps no new cluster from
/// beginning.
const PATIENCE: Duration = Duration::from_secs(5);

/// The backends of a node that may found a cluster.
#[derive(Debug)]
pub(crate) struct ExistingClusterCheck {
    backends: Vec<BackendSettings>,
    secrets: BackendSecrets,
    /// How long each may take.
    limit: Duration,
}

/// What a backend says of whose it is.
enum BackendOwner {
    /// Nobody's.
    Free,
    /// Somebody's, or nobody may know: why no cluster begins here.
    Objection(String),
    /// Nothing, and why. It may be a disk that is not mounted yet.
    Silence(String),
}

impl ExistingClusterCheck {
    pub(crate) fn on_backends_of(config: &Config) -> Self {
        Self {
            backends: config.cluster.backends.clone(),
            secrets: config.node.backend_secrets.clone(),
            limit: config.cluster.backend_timeout,
        }
    }

    async fn look(&self) -> Option<String> {
        let asked = self
            .backends
            .iter()
            .map(|backend| ask(backend, &self.secrets, self.limit));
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
                // Without any backend the node would not serve, and would have a cluster that nobody wants.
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

async fn ask(backend: &BackendSettings, secrets: &BackendSecrets, limit: Duration) -> BackendOwner {
    let name = &backend.name;
    let Ok(found) = timeout(limit, found_on(backend, secrets)).await else {
        return BackendOwner::Silence(format!("backend {name} is not responding"));
    };
    match found {
        Ok(Found::Missing) => BackendOwner::Free,
        Ok(Found::Identity(found)) => BackendOwner::Objection(format!(
            "backend {name} belongs to cluster {}: this node has lost its disk; join that cluster, \
             restore a backup, or run `holdfast rebuild`. A new cluster requires empty \
             backends",
            found.cluster
        )),
        Ok(Found::Unreadable) => BackendOwner::Objection(format!(
            "backend {name} has an unreadable identity, so it belongs to an existing cluster and cannot \
             be used for a new one"
        )),
        Err(error) => {
            let why = chain(&error);
            if is_of_what_lies_there(&error) {
                return BackendOwner::Objection(format!(
                    "{why}; the backend may belong to an existing cluster, so no new cluster is created \
                     until that is known"
                ));
            }
            BackendOwner::Silence(why)
        }
    }
}

/// Whether the backend is there, and keeps to itself what it holds: that does not pass by waiting.
fn is_of_what_lies_there(error: &AttachError) -> bool {
    let AttachError::Backend { source, .. } = error else {
        return false;
    };
    matches!(source.kind(), ErrorKind::Corrupt { .. } | ErrorKind::Denied)
}
