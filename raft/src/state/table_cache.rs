//! Caches the rows of small tables until the table is written.
//!
//! Under load nearly every request has a new view, although a commit leaves most small tables unchanged. So the cache of
//! a table is shared by all snapshots between two writes to it.
//!
//! A view never reads another snapshot's data, because all holders of a cache see the same table. A write removes the
//! cache before it starts and adds an empty one after it ends, and a view takes its snapshot and its caches under one
//! lock. A view that is taken during the write gets a cache of its own. A snapshot install opens a new generation,
//! which has new caches.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use parking_lot::{Mutex, RwLock};
use raft_machine::{Cursor, MemoryCursor, MemoryTables, ReadTables, StorageFault};
use raft_types::keys::Table;

use super::tables::TablesCursor;

/// Tables that most requests, peer requests or polling jobs read.
const TABLES: [Table; 12] = [
    Table::Cluster,
    Table::Revisions,
    Table::BucketNames,
    Table::Buckets,
    Table::Backends,
    Table::BackendCounters,
    Table::Sessions,
    Table::Keys,
    Table::Nodes,
    Table::Jobs,
    Table::NamedKeys,
    Table::Pair,
];
/// Clients choose the keys of these tables. Their missing rows are not cached, so they cannot displace the others.
const CLIENT_KEYED: [Table; 2] = [Table::BucketNames, Table::NamedKeys];
/// Tables whose readers scan them whole.
const SCANNED: [Table; 3] = [Table::Backends, Table::Sessions, Table::Nodes];
/// The limit for the rows of one table. A full cache is emptied, so it follows the rows that are in use.
const MAX_BYTES: usize = 128 * 1024;
/// The approximate memory of a cached row beyond its key and value.
const ROW_OVERHEAD: usize = 128;

fn is_in(table: Table, key: &[u8]) -> bool {
    key.first() == Some(&table.number())
}

/// The position in [`TABLES`] of the key's table.
fn slot_of(key: &[u8]) -> Option<usize> {
    TABLES.iter().position(|table| is_in(*table, key))
}

/// The caches for the next view of a generation. `None` while the table is being written.
pub(super) struct LiveCaches(Mutex<[Option<Arc<TableCache>>; TABLES.len()]>);

impl LiveCaches {
    pub(super) fn new() -> Self {
        Self(Mutex::new(TABLES.map(|_| Some(Arc::default()))))
    }

    /// Takes a snapshot, and returns it with the caches that match it.
    pub(super) fn pin<S>(&self, snapshot: impl FnOnce() -> S) -> (S, ViewCaches) {
        let slots = self.0.lock();
        let caches = slots.each_ref().map(|slot| slot.clone().unwrap_or_default());
        (snapshot(), ViewCaches(caches))
    }

    /// Runs `write`, which may change only `keys` in the cached tables. Calls must not overlap.
    pub(super) fn invalidate_around<R>(&self, keys: &[Bytes], write: impl FnOnce() -> R) -> R {
        let mut slots = self.0.lock();
        for slot in keys.iter().filter_map(|key| slot_of(key)) {
            slots[slot] = None;
        }
        // A write may wait for the disk, and new views must not.
        drop(slots);
        let result = write();
        for slot in self.0.lock().iter_mut() {
            slot.get_or_insert_default();
        }
        result
    }
}

/// The caches of one snapshot.
pub(super) struct ViewCaches([Arc<TableCache>; TABLES.len()]);

impl ViewCaches {
    /// The row of `key`, from the cache or else from `read`.
    pub(super) fn row(
        &self,
        key: &[u8],
        read: impl FnOnce() -> Result<Option<Bytes>, StorageFault>,
    ) -> Result<Option<Bytes>, StorageFault> {
        let Some(slot) = slot_of(key) else {
            return read();
        };
        let rows = &self.0[slot].rows;
        if let Some(row) = rows.read().by_key.get(key) {
            return Ok(row.clone());
        }
        let row = read()?;
        if row.is_some() || !CLIENT_KEYED.contains(&TABLES[slot]) {
            rows.write().insert(key, row.clone());
        }
        Ok(row)
    }

    /// A copy of the table, if the range covers exactly one of [`SCANNED`] and the table is small. `stored` is read once.
    pub(super) fn whole_table(
        &self,
        lower: &[u8],
        upper: &[u8],
        stored: &impl ReadTables,
    ) -> Result<Option<&MemoryTables>, StorageFault> {
        let is_range = |table: &Table| lower == [table.number()] && upper == [table.number() + 1];
        let Some(slot) = slot_of(lower).filter(|_| SCANNED.iter().any(is_range)) else {
            return Ok(None);
        };
        let whole = &self.0[slot].whole;
        if let Some(known) = whole.get() {
            return Ok(known.as_ref());
        }
        let copy = copy_if_small(stored.cursor(lower, upper)?)?;
        Ok(whole.get_or_init(|| copy).as_ref())
    }
}

fn copy_if_small(mut cursor: impl Cursor) -> Result<Option<MemoryTables>, StorageFault> {
    let mut copy = MemoryTables::new();
    let mut bytes = 0;
    while let Some((key, value)) = cursor.entry() {
        bytes += ROW_OVERHEAD + key.len() + value.len();
        if bytes > MAX_BYTES {
            return Ok(None);
        }
        copy.write([(Bytes::copy_from_slice(key), Some(Bytes::copy_from_slice(value)))]);
        cursor.next()?;
    }
    Ok(Some(copy))
}

/// A cursor over a range of a view.
pub enum ViewCursor<'a> {
    /// Reads RocksDB.
    Stored(TablesCursor<'a>),
    /// Reads the cached copy of a table.
    Cached(MemoryCursor<'a>),
}

impl Cursor for ViewCursor<'_> {
    fn seek(&mut self, key: &[u8]) -> Result<(), StorageFault> {
        match self {
            Self::Stored(cursor) => cursor.seek(key),
            Self::Cached(cursor) => cursor.seek(key),
        }
    }

    fn next(&mut self) -> Result<(), StorageFault> {
        match self {
            Self::Stored(cursor) => cursor.next(),
            Self::Cached(cursor) => cursor.next(),
        }
    }

    fn entry(&self) -> Option<(&[u8], &[u8])> {
        match self {
            Self::Stored(cursor) => cursor.entry(),
            Self::Cached(cursor) => cursor.entry(),
        }
    }
}

#[derive(Default)]
struct TableCache {
    rows: RwLock<Rows>,
    /// Set by the first scan: to `None` if the table is too large.
    whole: OnceLock<Option<MemoryTables>>,
}

#[derive(Default)]
struct Rows {
    by_key: BTreeMap<Vec<u8>, Option<Bytes>>,
    bytes: usize,
}

impl Rows {
    fn insert(&mut self, key: &[u8], row: Option<Bytes>) {
        let bytes = ROW_OVERHEAD + key.len() + row.as_ref().map_or(0, Bytes::len);
        if bytes > MAX_BYTES {
            return;
        }
        if self.bytes + bytes > MAX_BYTES {
            *self = Self::default();
        }
        if self.by_key.insert(key.to_vec(), row).is_none() {
            self.bytes += bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use raft_types::keys::KeyRange;

    use super::*;

    fn key(table: Table, number: u8) -> Bytes {
        Bytes::from(vec![table.number(), number])
    }

    fn caches(live: &LiveCaches) -> ViewCaches {
        live.pin(|| ()).1
    }

    /// Reads a row whose stored value is `stored`, and returns whether the cache had it.
    fn is_hit(caches: &ViewCaches, key: &[u8], stored: Option<&'static [u8]>) -> bool {
        let stored = stored.map(Bytes::from_static);
        let mut is_hit = true;
        let row = caches.row(key, || {
            is_hit = false;
            Ok(stored.clone())
        });
        assert_eq!(row.unwrap(), stored);
        is_hit
    }

    #[test]
    fn rows_stay_cached_until_their_table_is_written() {
        let live = LiveCaches::new();
        let node = key(Table::Nodes, 1);
        let old = caches(&live);
        assert!(!is_hit(&old, &node, Some(b"member")));
        live.invalidate_around(&[key(Table::Current, 1), key(Table::Cluster, 1)], || ());
        assert!(is_hit(&caches(&live), &node, Some(b"member")));

        live.invalidate_around(&[key(Table::Nodes, 1)], || ());
        assert!(!is_hit(&caches(&live), &node, None));
        assert!(is_hit(&caches(&live), &node, None));
        assert!(is_hit(&old, &node, Some(b"member")));
    }

    #[test]
    fn views_taken_during_a_write_share_no_cache() {
        let live = LiveCaches::new();
        let node = key(Table::Nodes, 1);
        assert!(!is_hit(&caches(&live), &node, Some(b"old")));
        let early = live.invalidate_around(&[key(Table::Nodes, 1)], || {
            let early = caches(&live);
            assert!(!is_hit(&caches(&live), &node, Some(b"new")));
            early
        });
        assert!(!is_hit(&early, &node, Some(b"old")));
        assert!(!is_hit(&caches(&live), &node, Some(b"new")));
    }

    #[test]
    fn objects_and_missing_names_are_not_cached() {
        let caches = caches(&LiveCaches::new());
        for _ in 0..2 {
            assert!(!is_hit(&caches, &key(Table::Current, 1), Some(b"object")));
            assert!(!is_hit(&caches, &key(Table::BucketNames, 1), None));
        }
    }

    #[test]
    fn small_tables_are_scanned_once_per_write() {
        let live = LiveCaches::new();
        let range = KeyRange::of_table(Table::Nodes);
        let scan = |stored: &MemoryTables| {
            let caches = caches(&live);
            let copy = caches.whole_table(&range.lower, &range.upper, stored);
            copy.unwrap().cloned()
        };
        let mut stored = MemoryTables::new();
        stored.write([(key(Table::Nodes, 1), Some(Bytes::from_static(b"member")))]);
        assert_eq!(scan(&stored).as_ref(), Some(&stored));
        // The second scan does not read the store.
        assert_eq!(scan(&MemoryTables::new()).as_ref(), Some(&stored));

        let large = (key(Table::Nodes, 2), Some(Bytes::from(vec![0; MAX_BYTES])));
        live.invalidate_around(&[key(Table::Nodes, 2)], || stored.write([large]));
        assert_eq!(scan(&stored), None);
    }

    #[test]
    fn a_full_cache_starts_over() {
        static HALF: [u8; MAX_BYTES / 2] = [0; MAX_BYTES / 2];
        static WHOLE: [u8; MAX_BYTES] = [0; MAX_BYTES];
        let caches = caches(&LiveCaches::new());
        let read = |number, value: &'static [u8]| is_hit(&caches, &key(Table::Jobs, number), Some(value));
        assert!(!read(1, &HALF));
        assert!(!read(2, &HALF));
        assert!(!read(3, &WHOLE));
        assert!(!read(3, &WHOLE));
        assert!(read(2, &HALF));
        assert!(!read(1, &HALF));
    }
}
