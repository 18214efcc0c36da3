//! The changes that wait for the disk. Lookups see them at once.

use std::collections::{HashMap, HashSet, VecDeque};

use bytes::Bytes;
use node_common::names;
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::entry::{ChunkKey, PaddedChunk};
use super::sizes::WRITE_BUFFER;

/// The memory that a queued chunk takes besides its bytes.
const ENTRY_OVERHEAD: usize = 256;
/// The largest chunk, with room for its tag. Its entry fits [`WRITE_BUFFER`].
const MAX_CHUNK: usize = (1 << 20) + 4096;

/// A bounded queue of chunks to write and keys to remove, with one consumer.
#[derive(Debug)]
pub(super) struct WriteQueue {
    state: Mutex<State>,
    max_bytes: usize,
    /// Wakes the consumer.
    pub(super) changed: Notify,
}

#[derive(Debug, Default)]
struct State {
    /// Includes the chunks that are being written.
    chunks: HashMap<ChunkKey, Bytes>,
    /// The chunks that no batch has taken, oldest first. May name removed ones.
    order: VecDeque<ChunkKey>,
    removed: HashSet<ChunkKey>,
    bytes: usize,
    is_closed: bool,
}

/// What the queue holds for a key.
pub(super) enum Pending {
    Write(Bytes),
    Removal,
}

/// Changes to apply together, the removals first.
pub(super) struct Batch {
    pub(super) removed: HashSet<ChunkKey>,
    /// They fit [`WRITE_BUFFER`].
    pub(super) chunks: Vec<(ChunkKey, Bytes)>,
    /// Whether the queue is closed, so that an empty batch is the last.
    pub(super) is_closed: bool,
}

impl WriteQueue {
    pub(super) fn new(max_bytes: usize) -> Self {
        Self {
            state: Mutex::default(),
            max_bytes,
            changed: Notify::new(),
        }
    }

    /// Queues a copy of `chunk`, which may be a slice that keeps a larger buffer alive. Drops it if the queue is full.
    pub(super) fn push(&self, key: ChunkKey, chunk: &[u8]) {
        let copy = Bytes::copy_from_slice(chunk);
        let weight = chunk.len() + ENTRY_OVERHEAD;
        let mut state = self.state.lock();
        if state.is_closed || state.chunks.contains_key(&key) {
            return;
        }
        if chunk.len() > MAX_CHUNK || state.bytes + weight > self.max_bytes {
            metrics::counter!(names::CACHE_DISK_DROPS).increment(1);
            return;
        }
        state.bytes += weight;
        state.chunks.insert(key, copy);
        state.order.push_back(key);
        self.changed.notify_one();
    }

    pub(super) fn remove(&self, key: ChunkKey) {
        let mut state = self.state.lock();
        state.forget(key);
        state.removed.insert(key);
        self.changed.notify_one();
    }

    /// Refuses further chunks.
    pub(super) fn close(&self) {
        self.state.lock().is_closed = true;
        self.changed.notify_one();
    }

    pub(super) fn pending(&self, key: ChunkKey) -> Option<Pending> {
        let state = self.state.lock();
        match state.chunks.get(&key) {
            Some(chunk) => Some(Pending::Write(chunk.clone())),
            None => state.removed.contains(&key).then_some(Pending::Removal),
        }
    }

    /// The oldest changes. Their chunks stay in the queue until [`finish`](Self::finish).
    pub(super) fn next_batch(&self, min_entry: usize) -> Batch {
        let mut state = self.state.lock();
        let mut chunks = Vec::new();
        let mut size = 0;
        while let Some(&key) = state.order.front() {
            if let Some(chunk) = state.chunks.get(&key) {
                size += PaddedChunk::new(chunk.clone(), min_entry).disk_size();
                if size > WRITE_BUFFER {
                    break;
                }
                chunks.push((key, chunk.clone()));
            }
            state.order.pop_front();
        }
        Batch {
            removed: std::mem::take(&mut state.removed),
            chunks,
            is_closed: state.is_closed,
        }
    }

    /// Releases the chunks of a batch, except those that have been replaced meanwhile.
    pub(super) fn finish(&self, chunks: &[(ChunkKey, Bytes)]) {
        let mut state = self.state.lock();
        for (key, written) in chunks {
            let queued = state.chunks.get(key);
            if queued.is_some_and(|queued| queued.as_ptr() == written.as_ptr()) {
                state.forget(*key);
            }
        }
    }
}

impl State {
    fn forget(&mut self, key: ChunkKey) {
        if let Some(chunk) = self.chunks.remove(&key) {
            self.bytes -= chunk.len() + ENTRY_OVERHEAD;
        }
    }
}
