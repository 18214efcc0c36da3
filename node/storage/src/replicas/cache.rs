//! The read cache: stored bytes of blobs, in memory and optionally on disk.
//!
//! A blob never changes, so no entry is ever stale. Entries are verified before they are cached and decoded again on
//! every read, exactly like bytes from a backend.

use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use foyer::{
    BlockEngineConfig, Cache, Code, DeviceBuilder, Event, EventListener, FsDeviceBuilder, HybridCache,
    HybridCachePolicy, S3FifoConfig,
};
use node_backend::BodyMemory;
use node_common::names;
use raft_types::BlobId;
use tracing::Instrument;

/// The memory that an entry takes besides its bytes.
const ENTRY_OVERHEAD: u64 = 384;
/// The disk tier is a ring of files, each held open: at most this many, of at least this size.
const DISK_FILES: (usize, usize) = (256, 16 << 20);

/// A range of a blob's stored bytes.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct CacheKey {
    pub(super) blob: BlobId,
    pub(super) stored: Range<u64>,
}

/// Caches what clients read.
#[derive(Debug)]
pub struct ReadCache {
    memory: Cache<CacheKey, Bytes>,
    /// Used for its disk tier alone, so that every entry in memory is charged to `alive`.
    disk: Option<HybridCache<CacheKey, Bytes>>,
    /// Covers the entries in `memory`, those being fetched, and evicted ones that slow clients still hold.
    alive: BodyMemory,
    max_read: u64,
}

/// The bytes of an entry.
pub(super) struct Cached {
    pub(super) bytes: Bytes,
    /// Whether this read got them without a request to a backend.
    pub(super) is_hit: bool,
}

impl ReadCache {
    /// A cache of `size` bytes of memory for reads of at most `max_read` bytes.
    pub fn new(size: u64, max_read: u64) -> Self {
        let max_read = max_read.min(size / 4);
        // S3-FIFO keeps entries that are read only once in a small queue, so a scan does not evict the others.
        let memory = Cache::builder(size as usize)
            .with_shards((size / max_read.max(1) / 16).clamp(1, 8) as usize)
            .with_eviction_config(S3FifoConfig::default())
            .with_weighter(|key: &CacheKey, _: &Bytes| key.weight() as usize)
            .with_event_listener(Arc::new(CountEvictions))
            .build();
        Self {
            memory,
            disk: None,
            alive: BodyMemory::new(size.saturating_add(size / 2)),
            max_read,
        }
    }

    /// Adds a tier of `size` bytes in `directory`, with the entries that an earlier process left there.
    ///
    /// # Errors
    /// The directory is not writable.
    pub async fn with_disk(mut self, directory: &Path, size: u64) -> io::Result<Self> {
        // foyer panics if it cannot create the directory.
        std::fs::create_dir_all(directory)?;
        let device = FsDeviceBuilder::new(directory)
            .with_capacity(size as usize)
            .build()
            .map_err(io::Error::other)?;
        let engine =
            BlockEngineConfig::new(device).with_block_size((size as usize / DISK_FILES.0).max(DISK_FILES.1));
        let disk = HybridCache::builder()
            .with_policy(HybridCachePolicy::WriteOnInsertion)
            .memory(0)
            .with_shards(1)
            .storage()
            .with_engine_config(engine);
        self.disk = Some(disk.build().await.map_err(io::Error::other)?);
        Ok(self)
    }

    /// Whether a read of so many bytes uses the cache.
    pub(crate) fn admits(&self, length: u64) -> bool {
        length <= self.max_read
    }

    /// The entry for `key` if it is in memory, by itself or as a part of `whole`, the entry of its whole blob.
    pub(super) fn in_memory(&self, key: &CacheKey, whole: &CacheKey) -> Option<Cached> {
        let bytes = match self.memory.get(whole) {
            Some(entry) => entry.slice(key.stored.start as usize..key.stored.end as usize),
            None => self.memory.get(key)?.value().clone(),
        };
        metrics::counter!(names::CACHE_HITS).increment(1);
        Some(Cached { bytes, is_hit: true })
    }

    /// Loads an entry from disk or with `fetch`, once for all concurrent callers. `None` if the fetch fails or there is
    /// no memory for it.
    pub(super) async fn load(
        &self,
        key: &CacheKey,
        is_encrypted: bool,
        fetch: impl Future<Output = Option<Vec<u8>>> + Send + 'static,
    ) -> Option<Cached> {
        let has_fetched = Arc::new(AtomicBool::new(false));
        let load = {
            let (key, alive, has_fetched) = (key.clone(), self.alive.clone(), Arc::clone(&has_fetched));
            let disk = self.disk.clone().filter(|_| is_encrypted);
            async move {
                let taken = alive.try_take(key.weight())?;
                if let Some(disk) = &disk
                    && let Ok(Some(entry)) = disk.get(&key).await
                    && entry.len() as u64 == key.stored.end - key.stored.start
                {
                    return Some(taken.attach(entry.value().clone()));
                }
                has_fetched.store(true, Ordering::Relaxed);
                let bytes = taken.attach(fetch.await?.into());
                if let Some(disk) = disk {
                    disk.insert(key, bytes.clone());
                }
                Some(bytes)
            }
        };
        let load = || async { load.await.ok_or(io::Error::from(io::ErrorKind::NotFound)) }.in_current_span();
        let entry = self.memory.get_or_fetch(key, load).await.ok();
        let is_hit = entry.is_some() && !has_fetched.load(Ordering::Relaxed);
        metrics::counter!(if is_hit {
            names::CACHE_HITS
        } else {
            names::CACHE_MISSES
        })
        .increment(1);
        metrics::gauge!(names::CACHE_SIZE).set(self.memory.usage() as f64);
        metrics::gauge!(names::CACHE_ENTRIES).set(self.memory.entries() as f64);
        Some(Cached {
            bytes: entry?.value().clone(),
            is_hit,
        })
    }

    pub(super) fn remove(&self, key: &CacheKey) {
        self.memory.remove(key);
        if let Some(disk) = &self.disk {
            disk.remove(key);
        }
    }
}

impl CacheKey {
    fn weight(&self) -> u64 {
        self.stored.end - self.stored.start + ENTRY_OVERHEAD
    }
}

impl Code for CacheKey {
    fn encode(&self, writer: &mut impl io::Write) -> foyer::Result<()> {
        u128::from_le_bytes(self.blob.0).encode(writer)?;
        self.stored.start.encode(writer)?;
        self.stored.end.encode(writer)
    }

    fn decode(reader: &mut impl io::Read) -> foyer::Result<Self> {
        Ok(Self {
            blob: BlobId(u128::decode(reader)?.to_le_bytes()),
            stored: u64::decode(reader)?..u64::decode(reader)?,
        })
    }

    fn estimated_size(&self) -> usize {
        size_of::<Self>()
    }
}

struct CountEvictions;

impl EventListener for CountEvictions {
    type Key = CacheKey;
    type Value = Bytes;

    fn on_leave(&self, reason: Event, _: &CacheKey, _: &Bytes) {
        if reason == Event::Evict {
            metrics::counter!(names::CACHE_EVICTIONS).increment(1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ENTRY: u64 = 10_000;

    fn key(number: u8) -> CacheKey {
        CacheKey {
            blob: BlobId([number; 16]),
            stored: 0..ENTRY,
        }
    }

    async fn read(cache: &ReadCache, number: u8, is_encrypted: bool) -> Option<Cached> {
        let (key, fetch) = (key(number), async move { Some(vec![number; ENTRY as usize]) });
        match cache.in_memory(&key, &key) {
            None => cache.load(&key, is_encrypted, fetch).await,
            found => found,
        }
    }

    #[tokio::test]
    async fn a_scan_does_not_evict_the_hot_set() {
        let cache = ReadCache::new(20 * ENTRY, 2 * ENTRY);
        for number in (0..10).chain(0..10).chain(10..=255) {
            read(&cache, number, true).await.unwrap();
        }
        for number in 0..10 {
            assert!(read(&cache, number, true).await.unwrap().is_hit, "{number}");
        }
    }

    #[tokio::test]
    async fn evicted_entries_that_readers_hold_are_bounded() {
        let (cache, mut held) = (ReadCache::new(20 * ENTRY, 2 * ENTRY), Vec::new());
        for number in 0..100 {
            held.extend(read(&cache, number, true).await);
        }
        assert_eq!(held.len() as u64, 30 * ENTRY / key(0).weight());
        held.clear();
        assert!(read(&cache, 100, true).await.is_some());
    }

    #[tokio::test]
    async fn only_encrypted_entries_survive_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || ReadCache::new(20 * ENTRY, ENTRY).with_disk(folder.path(), 128 << 20);
        let cache = open().await.unwrap();
        read(&cache, 1, true).await.unwrap();
        read(&cache, 2, false).await.unwrap();
        cache.disk.unwrap().close().await.unwrap();
        let cache = open().await.unwrap();
        let encrypted = read(&cache, 1, true).await.unwrap();
        assert!(encrypted.is_hit && encrypted.bytes == vec![1; ENTRY as usize]);
        assert!(!read(&cache, 2, true).await.unwrap().is_hit);
    }
}
