//! An open disk tier, as the rest of the node sees it.
//!
//! foyer runs on a thread and a runtime of its own. Its flusher task never ends, so only stopping that runtime frees
//! the index, the buffers and the descriptors. A disk that hangs or a panic in foyer also affects no other work.

use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use node_backend::space::Reserve;
use parking_lot::Mutex;
use raft_types::BlobId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::files::CacheDirectory;
use super::queue::WriteQueue;
use super::sizes::CacheMemory;
use super::worker::{Lookup, Worker};

/// A lookup that takes longer is a miss.
const LOOKUP_LIMIT: Duration = Duration::from_secs(1);
/// How long closing waits for the queued chunks.
const CLOSE_LIMIT: Duration = Duration::from_secs(3);
const QUEUED_LOOKUPS: usize = 256;

#[derive(Debug)]
pub(super) struct Tier {
    size: u64,
    pub(super) queue: Arc<WriteQueue>,
    /// Closed once the worker has stopped.
    lookups: mpsc::Sender<Lookup>,
    /// Receives the worker's result once it has released the directory.
    ended: Mutex<Option<oneshot::Receiver<io::Result<()>>>>,
}

impl Tier {
    /// Opens a tier of `size` bytes with the entries that `directory` holds.
    pub(super) async fn open(
        directory: CacheDirectory,
        size: u64,
        memory: CacheMemory,
        reserve: Reserve,
    ) -> io::Result<Self> {
        let queue = Arc::new(WriteQueue::new(memory.write_queue()));
        let (lookups, requests) = mpsc::channel(QUEUED_LOOKUPS);
        let (report_open, opened) = oneshot::channel();
        let (report_end, ended) = oneshot::channel();
        let worker = Worker {
            directory,
            size,
            min_entry: memory.min_entry(size),
            reserve,
            queue: Arc::clone(&queue),
        };
        // Exists from here on, so that a cancelled call stops the worker.
        let tier = Self {
            size,
            queue,
            lookups,
            ended: Mutex::new(Some(ended)),
        };
        std::thread::Builder::new()
            .name("disk-cache".to_owned())
            .spawn(move || drop(report_end.send(worker.run(requests, report_open))))?;
        match opened.await {
            Ok(()) => Ok(tier),
            Err(_) => Err(tier.failure().await),
        }
    }

    pub(super) fn capacity(&self) -> u64 {
        if self.has_stopped() { 0 } else { self.size }
    }

    pub(super) fn has_stopped(&self) -> bool {
        self.lookups.is_closed()
    }

    pub(super) async fn get(&self, blob: BlobId, numbers: Range<u64>) -> Vec<Bytes> {
        let (reply, chunks) = oneshot::channel();
        let lookup = async {
            self.lookups.send(Lookup { blob, numbers, reply }).await.ok()?;
            chunks.await.ok()
        };
        let found = timeout(LOOKUP_LIMIT, lookup).await;
        found.ok().flatten().unwrap_or_default()
    }

    /// Writes the queued chunks and releases the directory, unless the disk is too slow.
    pub(super) async fn close(&self) {
        if let Err(error) = self.stop().await {
            tracing::warn!(%error, "the disk cache did not close cleanly; it may lack its newest entries");
        }
    }

    /// Why the worker has stopped by itself.
    pub(super) async fn failure(&self) -> io::Error {
        let error = self.stop().await.err();
        error.unwrap_or_else(|| io::Error::other("it was closed"))
    }

    async fn stop(&self) -> io::Result<()> {
        self.queue.close();
        let Some(ended) = self.ended.lock().take() else {
            return Ok(());
        };
        match timeout(CLOSE_LIMIT, ended).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(io::Error::other("its thread has panicked")),
            Err(_) => Err(io::Error::other("the disk does not respond")),
        }
    }
}

impl Drop for Tier {
    fn drop(&mut self) {
        self.queue.close();
    }
}
