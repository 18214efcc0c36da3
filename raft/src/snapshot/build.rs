//! Building a snapshot while entries are being applied.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::sync::Arc;

use openraft::storage::RaftSnapshotBuilder;
use raft_time::Age as _;

use super::files;
use super::handle::SnapshotHandle;
use super::manifest::Manifest;
use super::store::SnapshotStore;
use crate::consensus::{Snapshot, TypeConfig};
use crate::directory::files as durable;
use crate::error::Error;
use crate::fatal::{Fatal, FatalCause};
use crate::state::{Generation, StateStore};

/// Builds one snapshot.
pub(crate) struct SnapshotBuilder {
    store: Arc<StateStore>,
    snapshots: Arc<SnapshotStore>,
    fatal: Fatal,
}

impl SnapshotBuilder {
    pub(crate) fn new(store: Arc<StateStore>, snapshots: Arc<SnapshotStore>, fatal: Fatal) -> Self {
        Self {
            store,
            snapshots,
            fatal,
        }
    }
}

impl RaftSnapshotBuilder<TypeConfig> for SnapshotBuilder {
    type SnapshotData = SnapshotHandle;

    async fn build_snapshot(&mut self) -> Result<Snapshot<SnapshotHandle>, io::Error> {
        let store = Arc::clone(&self.store);
        let snapshots = Arc::clone(&self.snapshots);
        let fatal = self.fatal.clone();
        // Reported from the thread that may block: it shares a WAL with the one that applies.
        let build = move || {
            let built = snapshots.build(&store);
            built.inspect_err(|error| fatal.trigger(&FatalCause::Snapshot(error.to_string())))
        };
        let built = raft_time::spawn_blocking(build).await.map_err(io::Error::other)?;
        built.map_err(io::Error::other)?.into_snapshot()
    }
}

impl SnapshotStore {
    /// Builds and publishes a snapshot of the state as it is at some moment of this call. Reads only new files.
    pub(crate) fn build(&self, store: &StateStore) -> Result<SnapshotHandle, Error> {
        let started = raft_time::monotonic();
        let temporary = self.temporary()?;
        let published = self.build_in(store, &temporary).inspect_err(|_| {
            // The error that is reported is the first one.
            let _ = durable::remove_directory(&temporary);
        })?;
        store.metrics.snapshots_built.increment(1);
        store.metrics.snapshot_build_seconds.record(started.age());
        let index = published.manifest().index().unwrap_or(0);
        store.metrics.snapshot_index.set(index as f64);
        tracing::info!(
            index,
            files = published.manifest().files.len(),
            seconds = started.age().as_secs_f64(),
            "built a snapshot"
        );
        Ok(published)
    }

    /// Takes a private checkpoint of the state, which openraft is not told about. The directory is removed with its
    /// last handle, or at the next start.
    pub(crate) fn copy(&self, store: &StateStore) -> Result<SnapshotHandle, Error> {
        let temporary = self.temporary()?;
        let copied = self.describe(store, &temporary).inspect_err(|_| {
            // The error that is reported is the first one.
            let _ = durable::remove_directory(&temporary);
        });
        let handle = SnapshotHandle::new(temporary, copied?);
        handle.supersede();
        let verified = handle
            .verify_rows()
            .inspect_err(|damage| store.generation().note_corruption(damage));
        verified.map_err(|damage| Error::Database {
            path: handle.path().to_owned(),
            message: damage.to_string(),
        })?;
        Ok(handle)
    }

    fn build_in(&self, store: &StateStore, temporary: &Path) -> Result<SnapshotHandle, Error> {
        let manifest = self.describe(store, temporary)?;
        crate::failpoint::reach_blocking(&["cp_s1"]);
        self.publish(temporary, manifest)
    }

    /// Makes a checkpoint in `temporary`, and the manifest of its files.
    fn describe(&self, store: &StateStore, temporary: &Path) -> Result<Manifest, Error> {
        let failed = |message: String| Error::Database {
            path: temporary.to_owned(),
            message,
        };
        store
            .generation()
            .checkpoint(temporary)
            .map_err(|error| failed(error.into_string()))?;
        durable::make_private(temporary).map_err(Error::io("change the mode of", temporary))?;
        let inside = Generation::inspect(temporary).map_err(|damage| failed(damage.to_string()))?;

        let earlier = self.current();
        let known: BTreeMap<_, _> = earlier
            .iter()
            .flat_map(|earlier| &earlier.manifest().files)
            .map(|file| (file.name.as_str(), file))
            .collect();
        let names = files::database_files(temporary).map_err(Error::io("read", temporary))?;
        let mut described = Vec::with_capacity(names.len());
        for name in &names {
            let same = earlier
                .as_ref()
                .and_then(|earlier| Some((earlier.path(), *known.get(name.as_str())?)));
            let file = files::describe(temporary, name, same).map_err(Error::io("read", temporary))?;
            described.push(file);
        }
        Ok(Manifest::new(
            inside.identity.map(|identity| identity.cluster.0),
            inside.state.applied,
            &inside.state.membership,
            described,
        ))
    }
}
