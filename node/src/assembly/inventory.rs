//! Lists every attempt that the state references, so that tests can compare the list with the backends'
//! contents.
//!
//! This loads the whole state into memory, so it is compiled only with failpoints and never in release
//! builds.

use std::error::Error;
use std::path::Path;

use node_storage::metadata::Metadata;
use node_storage::replicas::KeptReplicas;
use raft::View;
use raft_machine::invariants::{self, World};
use raft_machine::queries;
use raft_types::records::{BackendState, ReplicaState};
use raft_types::{BackendId, Incarnation, PhysicalKey};
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::UnixListener;
use tokio::task::JoinHandle;

type Failure = Box<dyn Error + Send + Sync>;

/// Sends one JSON document to every connection on the `inventory` socket, until dropped.
#[derive(Debug)]
pub(super) struct Inventory(JoinHandle<()>);

impl Inventory {
    /// `None` unless a test has started this process.
    pub(super) fn start(metadata: &Metadata) -> Option<Self> {
        let socket = raft::failpoint::folder()?.join("inventory");
        let metadata = metadata.clone();
        Some(Self(tokio::spawn(async move {
            if let Err(error) = serve(&socket, &metadata).await {
                tracing::error!(%error, socket = %socket.display(), "cannot serve the inventory");
            }
        })))
    }
}

impl Drop for Inventory {
    fn drop(&mut self) {
        self.0.abort();
    }
}

async fn serve(socket: &Path, metadata: &Metadata) -> Result<(), Failure> {
    // Remove a stale socket from the previous process. If that fails, `bind` reports the error.
    let _ = std::fs::remove_file(socket);
    let listener = UnixListener::bind(socket)?;
    loop {
        let (mut test, _) = listener.accept().await?;
        let view = metadata.local();
        let inventory = raft_time::spawn_blocking(move || take(&view)).await??;
        // The write fails if the test has disconnected.
        let _ = test.write_all(inventory.to_string().as_bytes()).await;
    }
}

fn take(view: &View) -> Result<Value, Failure> {
    let rows = World::read(view)?;
    let mut backends = Vec::new();
    for (id, row) in queries::backends(view)? {
        let counters = queries::backend_counters(view, id)?;
        backends.push(json!({
            "id": id.0,
            "name": row.name.to_string(),
            "removed": row.state == BackendState::Removed,
            "counted_attempts": counters.replicas + counters.garbage,
            "counted_bytes": counters.used(),
            "references": references(view, &rows, id)?,
        }));
    }
    let violations = invariants::violations(view)?
        .into_iter()
        .map(|violation| format!("{}: {}", violation.id, violation.detail));
    Ok(json!({
        "backends": backends,
        "garbage": rows.garbage.len(),
        "releases": rows.release.len(),
        "repairs": rows.work.len(),
        "epochs": rows.epochs.len(),
        "kept": KeptReplicas::in_cluster(view)?.replicas,
        "incidents": rows.incidents.len(),
        "violations": violations.collect::<Vec<_>>(),
    }))
}

/// The replicas and shards that must exist on a backend.
fn references(view: &View, rows: &World, backend: BackendId) -> Result<Vec<Value>, Failure> {
    let identity = rows
        .identity
        .as_ref()
        .ok_or("the metadata has no cluster identity")?;
    let mut references = Vec::new();
    for (row, blob) in &rows.blobs {
        for replica in &blob.replicas {
            if replica.backend != backend || replica.state == ReplicaState::Removing {
                continue;
            }
            let counter = replica.incarnation;
            let incarnation = queries::incarnation(view, counter)?;
            let tag = incarnation
                .ok_or_else(|| format!("incarnation {counter} has no row"))?
                .tag;
            let key = PhysicalKey {
                cluster: identity.cluster,
                incarnation: Incarnation { counter, tag },
                epoch: replica.epoch,
                blob: row.blob,
                attempt: replica.attempt,
            };
            references.push(json!({
                "key": key.to_string(),
                "blob": row.blob.to_string(),
                "shard": replica.shard.map(|shard| shard.index),
                "size": blob.content.as_ref().map(|content| replica.stored(content)),
                "suspect": replica.state == ReplicaState::Suspect,
            }));
        }
    }
    Ok(references)
}
