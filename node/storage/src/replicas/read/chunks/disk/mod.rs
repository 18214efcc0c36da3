//! The read cache's disk tier: stored chunks in a ring of files, which foyer manages.
//!
//! [`DiskChunks`] is the handle that reads use. It is off until the [`DiskKeeper`] opens a tier, and again once the
//! keeper has closed it: for another size, for lack of space, or after an error. While it is off, every lookup is a miss.

mod entry;
#[cfg(test)]
mod file_tests;
mod files;
mod keeper;
mod picker;
mod queue;
mod sizes;
mod tier;
mod worker;

use std::ops::Range;
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node_common::names;
use raft_types::BlobId;

use self::entry::ChunkKey;
pub use self::keeper::DiskKeeper;
pub use self::sizes::CacheMemory;
use self::tier::Tier;
use super::ChunkStore;

/// The chunks on this node's disk.
#[derive(Debug, Default)]
pub struct DiskChunks {
    tier: ArcSwapOption<Tier>,
}

impl DiskChunks {
    /// Writes the queued chunks and turns the tier off. Its files stay for the next start.
    pub async fn close(&self) {
        if let Some(tier) = self.replace(None) {
            tier.close().await;
        }
    }

    fn replace(&self, tier: Option<Tier>) -> Option<Arc<Tier>> {
        let capacity = tier.as_ref().map_or(0, Tier::capacity);
        metrics::gauge!(names::CACHE_DISK_CAPACITY).set(capacity as f64);
        self.tier.swap(tier.map(Arc::new))
    }
}

impl ChunkStore for DiskChunks {
    fn get(&self, blob: BlobId, numbers: Range<u64>) -> BoxFuture<'_, Vec<Bytes>> {
        async move {
            match self.tier.load_full() {
                Some(tier) => tier.get(blob, numbers).await,
                None => Vec::new(),
            }
        }
        .boxed()
    }

    fn put(&self, blob: BlobId, number: u64, chunk: Bytes) {
        if let Some(tier) = self.tier.load_full() {
            tier.queue.push(ChunkKey { blob, number }, &chunk);
        }
    }

    fn remove(&self, blob: BlobId, number: u64) {
        if let Some(tier) = self.tier.load_full() {
            tier.queue.remove(ChunkKey { blob, number });
        }
    }

    fn capacity(&self) -> u64 {
        self.tier.load().as_deref().map_or(0, Tier::capacity)
    }
}
