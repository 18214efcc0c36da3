//! The live state: its current generation, applied index and views.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use raft_machine::census::Census;
use raft_machine::{Effect, Fault};
use rocksdb::Cache;
use tokio::sync::{broadcast, watch};

use super::generation::{self, FOLDER, Generation};
use super::view::View;
use super::watch::Watches;
use super::{census_file, options};
use crate::directory::{DirectoryLock, files};
use crate::error::{Damage, Error};
use crate::telemetry::StateMetrics;

/// Hints that a slow listener may fall behind before it loses the oldest: hints may be lost.
const EFFECTS_KEPT: usize = 1024;

/// Shared by the thread that applies, the snapshots and all readers.
pub(crate) struct StateStore {
    folder: PathBuf,
    current: ArcSwap<Generation>,
    /// Shared by all generations, so that its size also holds across a snapshot install.
    block_cache: Cache,
    /// The newest view, shared by all readers until the next write: taking a snapshot locks the
    /// database.
    newest_view: Mutex<Option<View>>,
    /// The state to checksum next, until it is taken.
    checkpoint_view: Mutex<Option<View>>,
    applied: watch::Sender<u64>,
    effects: broadcast::Sender<Effect>,
    /// Channels for subscribers to a single effect.
    watched_effects: Mutex<HashMap<Effect, watch::Sender<()>>>,
    pub(crate) watches: Watches,
    pub(crate) metrics: StateMetrics,
    /// Let go of after the database is closed: fields are dropped in the order of declaration.
    _lock: Arc<DirectoryLock>,
}

impl StateStore {
    /// Creates the folder with an empty first generation. Durable when this returns.
    pub(crate) fn create(data: &Path) -> Result<(), Error> {
        let folder = data.join(FOLDER);
        files::create_directory(&folder).map_err(Error::io("create", &folder))?;
        Generation::create(&folder, generation::FIRST)?;
        files::sync_directory(&folder).map_err(Error::io("sync", &folder))?;
        generation::write_pointer(&folder, generation::FIRST)
    }

    /// Opens the generation that the pointer names and removes what a crash left of others.
    pub(crate) fn open(data: &Path, lock: Arc<DirectoryLock>) -> Result<Self, Error> {
        let folder = data.join(FOLDER);
        let damaged = |damage| Error::damaged(data, damage);
        let number =
            generation::read_pointer(&folder)?.ok_or_else(|| damaged(Damage::Missing("state/CURRENT")))?;
        if !Generation::path(&folder, number).is_dir() {
            return Err(damaged(Damage::GenerationMissing(number)));
        }
        let block_cache = options::block_cache();
        let current = Arc::new(Generation::open(&folder, number, &block_cache)?);
        remove_others(&folder, number)?;
        let index = current.applied().map_err(damaged)?.index();
        if let Some(saved) = census_file::read(&folder, &View::new(Arc::clone(&current), index)) {
            current.census.restore(saved);
        }
        let metrics = StateMetrics::register();
        metrics.applied_index.set(index as f64);
        Ok(Self {
            folder,
            current: ArcSwap::new(current),
            block_cache,
            newest_view: Mutex::new(None),
            checkpoint_view: Mutex::new(None),
            applied: watch::Sender::new(index),
            effects: broadcast::Sender::new(EFFECTS_KEPT),
            watched_effects: Mutex::default(),
            watches: Watches::default(),
            metrics,
            _lock: lock,
        })
    }

    /// The folder of the generations.
    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    /// A handle to the block cache.
    pub(crate) fn block_cache(&self) -> Cache {
        self.block_cache.clone()
    }

    /// The generation in use.
    pub(crate) fn generation(&self) -> Arc<Generation> {
        self.current.load_full()
    }

    /// Index of the last applied entry, published after its rows can be read.
    pub(crate) fn applied(&self) -> watch::Receiver<u64> {
        self.applied.subscribe()
    }

    /// Index of the last applied entry.
    pub(crate) fn applied_index(&self) -> u64 {
        *self.applied.borrow()
    }

    /// Hints of commands that are applied from now on.
    pub(crate) fn effects(&self) -> broadcast::Receiver<Effect> {
        self.effects.subscribe()
    }

    /// Changes whenever an applied command emits `effect`.
    pub(crate) fn watch_effect(&self, effect: Effect) -> watch::Receiver<()> {
        let mut watched = self.watched_effects.lock();
        watched
            .entry(effect)
            .or_insert_with(|| watch::Sender::new(()))
            .subscribe()
    }

    /// A view in which everything published so far is applied.
    pub(crate) fn view(&self) -> View {
        let mut newest = self.newest_view.lock();
        // Read under the lock, which `publish` holds while it drops the old view.
        let applied = self.applied_index();
        match &*newest {
            Some(view) => view.clone(),
            None => newest.insert(View::new(self.generation(), applied)).clone(),
        }
    }

    /// The current counts and their view. Blocks for a scan if there are none; `None` if `goes_on` or a stop ends it.
    pub(crate) fn census(&self, goes_on: impl Fn() -> bool) -> Result<Option<(Arc<Census>, View)>, Fault> {
        loop {
            let applied = self.applied_index();
            let generation = self.generation();
            let snapshot = || View::new(Arc::clone(&generation), applied);
            let counted = generation.census.read(snapshot, &goes_on)?;
            if counted.is_some() || !goes_on() || self.generation().census.is_closed() {
                return Ok(counted);
            }
        }
    }

    /// Saves the counts for the next start, unless that would take a scan.
    pub(crate) fn save_census(&self) -> io::Result<()> {
        self.generation().census.close();
        match self.census(|| false).map_err(io::Error::other)? {
            Some((census, view)) => census_file::write(&self.folder, &census, &view),
            None => Ok(()),
        }
    }

    /// Requests a checksum of the current state.
    pub(crate) fn set_checkpoint_view(&self) {
        *self.checkpoint_view.lock() = Some(self.view());
    }

    pub(crate) fn take_checkpoint_view(&self) -> Option<View> {
        self.checkpoint_view.lock().take()
    }

    /// Announces that the entries up to `index` are applied.
    pub(super) fn publish(&self, index: u64) {
        let mut newest = self.newest_view.lock();
        self.applied.send_replace(index);
        let superseded = newest.take();
        drop(newest);
        // The last holder releases the snapshot, which locks the database.
        drop(superseded);
        self.metrics.applied_index.set(index as f64);
    }

    /// Broadcasts hints; there may be no subscribers.
    pub(super) fn emit(&self, effects: impl IntoIterator<Item = Effect>) {
        let watched = self.watched_effects.lock();
        for effect in effects {
            if let Some(watchers) = watched.get(&effect) {
                watchers.send_replace(());
            }
            let _ = self.effects.send(effect);
        }
    }

    /// Makes `next` the generation in use. The pointer names it already.
    pub(crate) fn switch(&self, next: Generation, index: u64) {
        let previous = {
            let mut newest = self.newest_view.lock();
            let previous = self.current.swap(Arc::new(next));
            *newest = None;
            self.applied.send_replace(index);
            previous
        };
        self.metrics.applied_index.set(index as f64);
        self.watches.invalidate();
        previous.census.close();
        previous.retire();
    }
}

/// Removes generations that the pointer does not name: an install that was cut off, before or after
/// the pointer was replaced.
fn remove_others(folder: &Path, current: u64) -> Result<(), Error> {
    let keep = Generation::path(folder, current);
    for name in files::names(folder).map_err(Error::io("read", folder))? {
        let path = folder.join(&name);
        if path == keep || name == generation::POINTER || name == census_file::FILE {
            continue;
        }
        tracing::info!(path = %path.display(), "removing leftovers from a crash");
        if path.is_dir() {
            files::remove_directory(&path).map_err(Error::io("remove", &path))?;
        } else {
            std::fs::remove_file(&path).map_err(Error::io("remove", &path))?;
        }
    }
    Ok(())
}
