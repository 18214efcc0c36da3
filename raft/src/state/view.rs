//! A consistent view of the state: one RocksDB snapshot.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::RwLock;
use prost::Message;
use raft_machine::queries::{self, Occupancy, StateDigest};
use raft_machine::{Fault, ReadTables, StorageFault};
use raft_types::keys::Table;
use raft_types::records::BackendRecord;
use raft_types::{BackendId, BucketId};
use rocksdb::Snapshot;
use self_cell::self_cell;

use super::bucket_journal::StatePosition;
use super::generation::Generation;
use super::meta::APPLIED_KEY;
use super::table_cache::{ViewCaches, ViewCursor};
use super::tables::{Tables, Tier};
use crate::consensus::StoredLogId;

self_cell!(
    /// A snapshot together with the database it belongs to.
    struct Pinned {
        owner: Arc<Generation>,
        #[covariant]
        dependent: Snapshot,
    }
);

/// What the clones of a view have in common.
struct Shared {
    pinned: Pinned,
    caches: ViewCaches,
    /// Cached on first use.
    settings_revision: OnceLock<u64>,
    users_revision: OnceLock<u64>,
    backends: OnceLock<Vec<(BackendId, BackendRecord)>>,
    occupancies: RwLock<BTreeMap<BackendId, Arc<Occupancy>>>,
}

/// All tables as they were at one moment.
///
/// Cheap to clone and to send; clones share one snapshot. A view holds back the compaction of what
/// it sees, and the removal of a state that was superseded: keep it for the metadata phase of one
/// request, not longer.
///
/// Reading through [`ReadTables`] may do IO. In async code use [`View::try_in_memory`] or
/// [`View::query`].
#[derive(Clone)]
pub struct View {
    shared: Arc<Shared>,
    applied: u64,
    reach: ReadScope,
}

/// Where the reads of a view may look.
#[derive(Clone)]
enum ReadScope {
    /// Anywhere.
    Disk,
    /// Anywhere, without filling the block cache.
    Scan,
    /// In memory; what is not there fails, and is noted here.
    Memory(Arc<AtomicBool>),
}

impl View {
    /// A view of `generation` as it is now, in which at least the entries to `applied` are applied.
    pub(crate) fn new(generation: Arc<Generation>, applied: u64) -> Self {
        let snapshot = || Pinned::new(Arc::clone(&generation), |generation| generation.db.snapshot());
        let (pinned, caches) = generation.caches.pin(snapshot);
        Self {
            shared: Arc::new(Shared {
                pinned,
                caches,
                settings_revision: OnceLock::new(),
                users_revision: OnceLock::new(),
                backends: OnceLock::new(),
                occupancies: RwLock::default(),
            }),
            applied,
            reach: ReadScope::Disk,
        }
    }

    /// The same view for work that reads many rows once. Its reads do not evict the blocks that requests need.
    #[must_use]
    pub fn for_scan(&self) -> Self {
        Self {
            shared: Arc::clone(&self.shared),
            applied: self.applied,
            reach: ReadScope::Scan,
        }
    }

    /// An entry that is certainly applied in this view, with all before it. Later ones may be.
    #[must_use]
    pub fn applied_index(&self) -> u64 {
        self.applied
    }

    /// The argument for [`buckets_changed_since`](Self::buckets_changed_since) on a later view.
    #[must_use]
    pub fn position(&self) -> StatePosition {
        StatePosition {
            generation: self.shared.pinned.borrow_owner().number(),
            index: self.applied,
        }
    }

    /// A superset of the buckets whose record or keys differ from an earlier view. `None` if that is unknown.
    #[must_use]
    pub fn buckets_changed_since(&self, earlier: Option<StatePosition>) -> Option<BTreeSet<BucketId>> {
        let generation = self.shared.pinned.borrow_owner();
        let earlier = earlier.filter(|earlier| earlier.generation == generation.number())?;
        generation.bucket_journal.lock().changed_after(earlier.index)
    }

    /// A superset of the buckets whose record or keys were written after a log index. `None` if that is unknown, or if
    /// a bucket or key may have been deleted since.
    #[must_use]
    pub fn buckets_upserted_after(&self, index: u64) -> Option<BTreeSet<BucketId>> {
        let generation = self.shared.pinned.borrow_owner();
        generation.bucket_journal.lock().upserted_after(index)
    }

    /// Runs a query on a view that reads only what is in memory. `None` if that was not enough: then
    /// whatever the query answered is void, and it is to be run where it may wait for the disk.
    pub fn try_in_memory<R>(&self, query: impl FnOnce(&View) -> R) -> Option<R> {
        // The contents of RocksDB's cache depend on its threads, so they would not replay.
        if let Some(simulator) = raft_time::host::simulator() {
            return simulator.is_cached().then(|| query(self));
        }
        let missed = Arc::new(AtomicBool::new(false));
        let view = Self {
            reach: ReadScope::Memory(Arc::clone(&missed)),
            ..self.clone()
        };
        let answer = query(&view);
        (!missed.load(Ordering::Relaxed)).then_some(answer)
    }

    /// Runs a query: at once if all that it reads is in memory, otherwise on a thread that may wait
    /// for the disk. It may therefore run twice.
    ///
    /// # Errors
    /// What the query returns, or that the thread that ran it is gone.
    pub async fn query<R, F>(&self, query: F) -> Result<R, Fault>
    where
        F: Fn(&View) -> Result<R, Fault> + Send + 'static,
        R: Send + 'static,
    {
        if let Some(answer) = self.try_in_memory(&query) {
            return answer;
        }
        let view = self.clone();
        raft_time::spawn_blocking(move || query(&view))
            .await
            .map_err(|error| Fault::Storage(StorageFault::new("query", error)))?
    }

    /// Index of the last entry in this view that changed the settings of the cluster; 0 if none did. Every
    /// request asks, so it is looked up once for all clones of a view.
    ///
    /// # Errors
    /// As [`query`](Self::query).
    pub async fn settings_revision(&self) -> Result<u64, Fault> {
        self.revision(Table::Settings, &self.shared.settings_revision)
            .await
    }

    /// Like [`settings_revision`](Self::settings_revision), for the last change of the settings or the users.
    ///
    /// # Errors
    /// As [`query`](Self::query).
    pub async fn access_revision(&self) -> Result<u64, Fault> {
        let users = self
            .revision(Table::Principals, &self.shared.users_revision)
            .await?;
        Ok(users.max(self.settings_revision().await?))
    }

    async fn revision(&self, table: Table, cached: &OnceLock<u64>) -> Result<u64, Fault> {
        if let Some(known) = cached.get() {
            return Ok(*known);
        }
        let revision = self.query(move |view| queries::revision(view, table)).await?;
        Ok(*cached.get_or_init(|| revision))
    }

    /// [`queries::backends`], read once for all clones of a view. Every PUT needs them.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn backends(&self) -> Result<&[(BackendId, BackendRecord)], Fault> {
        if let Some(known) = self.shared.backends.get() {
            return Ok(known.as_slice());
        }
        let backends = queries::backends(self)?;
        Ok(self.shared.backends.get_or_init(|| backends).as_slice())
    }

    /// [`queries::occupancy`], scanned once for all clones of a view. Every PUT needs it for each nearly full backend.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn occupancy(&self, backend: BackendId) -> Result<Arc<Occupancy>, Fault> {
        if let Some(known) = self.shared.occupancies.read().get(&backend) {
            return Ok(Arc::clone(known));
        }
        let occupancy = Arc::new(queries::occupancy(self, backend)?);
        self.shared
            .occupancies
            .write()
            .insert(backend, Arc::clone(&occupancy));
        Ok(occupancy)
    }

    /// The last entry in this view and the digest of everything in it. Nodes that have applied the same
    /// entries have equal digests. Reads the whole state.
    ///
    /// # Errors
    /// The state cannot be read.
    pub fn digest(&self) -> Result<(u64, StateDigest), Fault> {
        Ok((
            self.last_applied()?.index,
            queries::state_digest(&self.for_scan())?,
        ))
    }

    /// Exactly the last entry in this view.
    pub(super) fn last_applied(&self) -> Result<StoredLogId, StorageFault> {
        let row = self.tables().get(APPLIED_KEY.as_bytes())?;
        let applied = row.map_or(Ok(StoredLogId::default()), StoredLogId::decode);
        applied.map_err(|error| StorageFault::new("applied", error))
    }

    /// A checksum of all rows; `None` if `goes_on` ends the scan.
    pub(crate) fn checksum(&self, goes_on: impl FnMut() -> bool) -> Result<Option<u64>, StorageFault> {
        self.tables().checksum(goes_on)
    }

    fn tables(&self) -> Tables<'_> {
        let pinned = &self.shared.pinned;
        Tables {
            db: &pinned.borrow_owner().db,
            snapshot: Some(pinned.borrow_dependent()),
            tier: match &self.reach {
                ReadScope::Disk => Tier::Disk(Some(&pinned.borrow_owner().damage)),
                ReadScope::Scan => Tier::Scan(&pinned.borrow_owner().damage),
                ReadScope::Memory(missed) => Tier::Memory(missed),
            },
        }
    }
}

impl ReadTables for View {
    type Cursor<'a> = ViewCursor<'a>;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageFault> {
        self.shared.caches.row(key, || self.tables().get(key))
    }

    fn cursor(&self, lower: &[u8], upper: &[u8]) -> Result<ViewCursor<'_>, StorageFault> {
        let tables = self.tables();
        // Digests and integrity checks must read what is stored.
        if !matches!(self.reach, ReadScope::Scan)
            && let Some(copy) = self.shared.caches.whole_table(lower, upper, &tables)?
        {
            return copy.cursor(lower, upper).map(ViewCursor::Cached);
        }
        tables.cursor(lower, upper).map(ViewCursor::Stored)
    }
}

impl std::fmt::Debug for View {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("View")
            .field("applied", &self.applied)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use raft_types::keys::{BucketNameKey, RowKey};
    use raft_types::pair::PairKey;

    use super::*;
    use crate::testing::history::prelude;
    use crate::testing::{apply, blank, entry, machine, member};

    #[tokio::test]
    async fn each_snapshot_reads_its_own_rows() {
        let folder = tempfile::tempdir().unwrap();
        let store = member(folder.path());
        let mut machine = machine(&store);
        let old = store.state.view();
        apply(&mut machine, [blank(1, 0), entry(1, 1, 1000, prelude())]).await;
        let name = raft_types::BucketName::new("first").unwrap();
        let read = |view: &View| queries::bucket_by_name(view, &name).unwrap();
        let found = read(&store.state.view());
        assert!(found.is_some());
        let is_cached = |view: &View, key: Bytes| {
            let miss = || Err(StorageFault::new("get", "not cached"));
            view.shared.caches.row(&key, miss).is_ok()
        };
        let name_key = || BucketNameKey { name: name.clone() }.to_bytes();
        // An entry that writes no bucket keeps the cached rows.
        apply(&mut machine, [blank(1, 2)]).await;
        assert!(is_cached(&store.state.view(), name_key()));
        assert_eq!(read(&store.state.view()), found);
        assert_eq!(read(&old), None);
        assert!(!is_cached(&old, name_key()));
        assert!(raft_machine::pair::get(&old).unwrap().is_none());
        assert!(is_cached(&old, PairKey {}.to_bytes()));
        assert!(old.backends().unwrap().is_empty());
        assert_eq!(store.state.view().backends().unwrap().len(), 1);
        let occupancy = |view: &View| view.occupancy(BackendId(1)).unwrap();
        let scanned = occupancy(&store.state.view());
        assert!(Arc::ptr_eq(&scanned, &occupancy(&store.state.view())));
        assert!(!Arc::ptr_eq(&scanned, &occupancy(&old)));
    }
}
