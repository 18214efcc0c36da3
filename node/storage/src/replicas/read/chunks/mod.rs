//! Stores for the chunks of encrypted blobs, which serve repeated reads without a request to a provider.
//!
//! An entry is one chunk as it is stored, with its tag. It never includes the blob's header, or the footer that holds
//! the wrapped data key. A blob never changes, so no entry is ever stale. The reader verifies every entry, so a store
//! need not be trusted.

pub(in crate::replicas) mod disk;
#[cfg(any(test, feature = "testing"))]
pub(in crate::replicas) mod memory;
pub(in crate::replicas) mod shared;

use std::fmt::Debug;
use std::ops::Range;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use raft_types::BlobId;

/// Holds stored chunks of encrypted blobs, each with its tag. Every failure is a miss. The reader verifies what it gets.
pub trait ChunkStore: Debug + Send + Sync {
    /// The chunks of `numbers` from the first on, up to the first that is missing. It may return fewer; empty means that
    /// the first is missing.
    fn get(&self, blob: BlobId, numbers: Range<u64>) -> BoxFuture<'_, Vec<Bytes>>;

    /// Offers one verified chunk. Never waits; drops and counts it if a queue is full.
    fn put(&self, blob: BlobId, number: u64, chunk: Bytes);

    /// Forgets a chunk that failed verification. Never waits.
    fn remove(&self, blob: BlobId, number: u64);

    /// The bytes that it can hold now; 0 while it is off.
    fn capacity(&self) -> u64;
}
