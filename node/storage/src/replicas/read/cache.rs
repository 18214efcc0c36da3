//! The memory tier of the read cache: verified plaintext of short reads. The other tiers hold `chunks`.
//!
//! A blob never changes, so no entry is ever stale.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use foyer::{Cache, Event, EventListener, S3FifoConfig};
use node_backend::BodyMemory;
use node_common::names;
use raft::Opaque;
use raft_types::BlobId;
use tracing::Instrument;

/// The memory that an entry takes besides its bytes.
const ENTRY_OVERHEAD: u64 = 384;

/// A range of a blob's plaintext that consists of whole chunks, or of whole frames if the blob is compressed.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct CacheKey {
    pub(crate) blob: BlobId,
    pub(super) range: Range<u64>,
}

/// Caches short reads in memory.
#[derive(Debug)]
pub struct ReadCache {
    memory: Opaque<Cache<CacheKey, Bytes>>,
    /// Covers the entries in `memory`, those being fetched, and evicted ones that slow clients still hold.
    alive: BodyMemory,
    max_read: u64,
    /// Whether it also caches blobs that have a replica on a disk.
    pub(super) includes_disks: bool,
}

/// The bytes of an entry.
pub(crate) struct CachedRange {
    pub(crate) bytes: Bytes,
    /// Whether they were in memory, or another read has loaded them.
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
            memory: Opaque::new(memory),
            alive: BodyMemory::new(size.saturating_add(size / 2)),
            max_read,
            includes_disks: true,
        }
    }

    /// Skips blobs that have a replica on a disk.
    #[must_use]
    pub fn for_providers_only(self) -> Self {
        Self {
            includes_disks: false,
            ..self
        }
    }

    /// Whether a read of `length` bytes uses the cache.
    pub(crate) fn admits(&self, length: u64) -> bool {
        length <= self.max_read
    }

    /// Whether [`in_memory`](Self::in_memory) would find `key`.
    pub(super) fn has_in_memory(&self, key: &CacheKey, size: u64) -> bool {
        let whole = CacheKey {
            range: 0..size,
            ..*key
        };
        self.memory.contains(&whole) || self.memory.contains(key)
    }

    /// The bytes of `key` if they are in memory, by themselves or as a part of their whole blob of `size` bytes.
    pub(super) fn in_memory(&self, key: &CacheKey, size: u64) -> Option<CachedRange> {
        let bytes = match self.memory.get(&CacheKey {
            range: 0..size,
            ..*key
        }) {
            Some(whole) => whole.slice(key.range.start as usize..key.range.end as usize),
            None => self.memory.get(key)?.value().clone(),
        };
        Some(CachedRange { bytes, is_hit: true })
    }

    /// The bytes of `key` if entries in memory cover it that are aligned blocks of `length` bytes, as read-ahead loads
    /// them. `size` is that of the blob.
    pub(super) fn in_blocks(&self, key: &CacheKey, size: u64, length: u64) -> Option<CachedRange> {
        let mut slices = Vec::new();
        for index in key.range.start / length..key.range.end.div_ceil(length) {
            let range = index * length..size.min((index + 1) * length);
            let from = key.range.start.saturating_sub(range.start) as usize;
            let to = (key.range.end.min(range.end) - range.start) as usize;
            let block = self.memory.get(&CacheKey { range, ..*key })?;
            slices.push(block.slice(from..to));
        }
        let bytes = match slices.as_slice() {
            [] => return None,
            [only] => only.clone(),
            several => self.alive.try_take(key.weight())?.attach(several.concat().into()),
        };
        Some(CachedRange { bytes, is_hit: true })
    }

    /// Loads an entry with `fill`, once for all concurrent callers. `None` if that fails or there is no memory for it.
    pub(crate) async fn load(
        &self,
        key: &CacheKey,
        fill: impl Future<Output = Option<Vec<u8>>> + Send + 'static,
    ) -> Option<CachedRange> {
        let has_filled = Arc::new(AtomicBool::new(false));
        let load = {
            let weight = key.weight();
            let alive = self.alive.clone();
            let has_filled = Arc::clone(&has_filled);
            async move {
                let memory = alive.try_take(weight)?;
                has_filled.store(true, Ordering::Relaxed);
                Some(memory.attach(fill.await?.into()))
            }
        };
        let load = || async { load.await.ok_or(io::Error::from(io::ErrorKind::NotFound)) }.in_current_span();
        let entry = self.memory.get_or_fetch(key, load).await.ok();
        metrics::gauge!(names::CACHE_SIZE).set(self.memory.usage() as f64);
        metrics::gauge!(names::CACHE_ENTRIES).set(self.memory.entries() as f64);
        Some(CachedRange {
            bytes: entry?.value().clone(),
            is_hit: !has_filled.load(Ordering::Relaxed),
        })
    }
}

impl CacheKey {
    fn weight(&self) -> u64 {
        self.range.end - self.range.start + ENTRY_OVERHEAD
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
            range: 0..ENTRY,
        }
    }

    async fn read(cache: &ReadCache, number: u8) -> Option<CachedRange> {
        let fill = std::future::ready(Some(vec![number; ENTRY as usize]));
        match cache.in_memory(&key(number), ENTRY) {
            None => cache.load(&key(number), fill).await,
            found => found,
        }
    }

    #[tokio::test]
    async fn a_scan_does_not_evict_the_hot_set() {
        let cache = ReadCache::new(20 * ENTRY, 2 * ENTRY);
        for number in (0..10).chain(0..10).chain(10..=255) {
            read(&cache, number).await.unwrap();
        }
        for number in 0..10 {
            assert!(read(&cache, number).await.unwrap().is_hit, "{number}");
        }
    }

    #[tokio::test]
    async fn evicted_entries_that_readers_hold_are_bounded() {
        let cache = ReadCache::new(20 * ENTRY, 2 * ENTRY);
        let mut held = Vec::new();
        for number in 0..100 {
            held.extend(read(&cache, number).await);
        }
        assert_eq!(held.len() as u64, 30 * ENTRY / key(0).weight());
        held.clear();
        assert!(read(&cache, 100).await.is_some());
    }
}
