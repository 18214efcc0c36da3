//! A chunk store for tests and the simulator.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use raft_types::BlobId;

use super::ChunkStore;

/// A chunk store in memory with FIFO eviction. A test damages an entry by putting other bytes under its key.
#[derive(Debug)]
pub struct MemoryChunks(Mutex<Entries>);

#[derive(Debug, Default)]
struct Entries {
    chunks: BTreeMap<(BlobId, u64), Bytes>,
    /// The keys of `chunks`, oldest first.
    order: VecDeque<(BlobId, u64)>,
    bytes: u64,
    capacity: u64,
    lookups: u64,
    most_per_lookup: Option<usize>,
}

impl MemoryChunks {
    /// An empty store of `capacity` bytes.
    pub fn new(capacity: u64) -> Self {
        Self(Mutex::new(Entries {
            capacity,
            ..Entries::default()
        }))
    }

    /// Empties the store and gives it a new size.
    pub fn reset(&self, capacity: u64) {
        *self.0.lock() = Entries {
            capacity,
            ..Entries::default()
        };
    }

    /// Lets each lookup return at most `chunks` chunks, until the next reset.
    pub fn limit_lookups(&self, chunks: usize) {
        self.0.lock().most_per_lookup = Some(chunks);
    }

    /// Every entry as blob, chunk number and bytes, sorted.
    pub fn entries(&self) -> Vec<(BlobId, u64, Bytes)> {
        let entries = self.0.lock();
        let chunks = entries.chunks.iter();
        chunks
            .map(|((blob, number), chunk)| (*blob, *number, chunk.clone()))
            .collect()
    }

    /// The number of calls of [`ChunkStore::get`] since the last reset.
    pub fn lookups(&self) -> u64 {
        self.0.lock().lookups
    }
}

impl Entries {
    fn remove(&mut self, key: (BlobId, u64)) {
        if let Some(chunk) = self.chunks.remove(&key) {
            self.bytes -= chunk.len() as u64;
            self.order.retain(|other| *other != key);
        }
    }
}

impl ChunkStore for MemoryChunks {
    fn get(&self, blob: BlobId, numbers: Range<u64>) -> BoxFuture<'_, Vec<Bytes>> {
        let mut entries = self.0.lock();
        entries.lookups += 1;
        let numbers = numbers.take(entries.most_per_lookup.unwrap_or(usize::MAX));
        let found = numbers.map_while(|number| entries.chunks.get(&(blob, number)).cloned());
        std::future::ready(found.collect::<Vec<Bytes>>()).boxed()
    }

    fn put(&self, blob: BlobId, number: u64, chunk: Bytes) {
        let mut entries = self.0.lock();
        entries.remove((blob, number));
        entries.bytes += chunk.len() as u64;
        entries.chunks.insert((blob, number), chunk);
        entries.order.push_back((blob, number));
        while entries.bytes > entries.capacity
            && let Some(oldest) = entries.order.pop_front()
        {
            entries.remove(oldest);
        }
    }

    fn remove(&self, blob: BlobId, number: u64) {
        self.0.lock().remove((blob, number));
    }

    fn capacity(&self) -> u64 {
        self.0.lock().capacity
    }
}
