//! The thread that runs foyer: it answers lookups and writes the queue, until the queue is closed or the disk fails.

use std::io;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use foyer::{
    Age, BlockEngineConfig, Device, DeviceBuilder, EvictionPicker, FsDeviceBuilder, HybridCache,
    HybridCachePolicy, Load,
};
use futures_util::{StreamExt, TryStreamExt, stream};
use node_backend::space::Reserve;
use node_common::names;
use raft_types::BlobId;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::time::timeout;

use super::entry::{ChunkKey, PaddedChunk};
use super::files::CacheDirectory;
use super::picker::ProbationFifo;
use super::queue::{Pending, WriteQueue};
use super::sizes::{self, WRITE_BUFFER};

/// The lookups that read at once, and the reads of each. Together they bound the read buffers.
const LOOKUPS: usize = 16;
const READS_PER_LOOKUP: usize = 4;
const IO_THREADS: usize = 8;
/// A read or a write that takes longer turns the tier off.
const IO_LIMIT: Duration = Duration::from_secs(30);
/// How long the worker waits for foyer's writes after a read has failed.
const SETTLE_LIMIT: Duration = Duration::from_secs(1);

/// Used for its disk tier alone.
type Foyer = HybridCache<ChunkKey, PaddedChunk>;

/// A request for a run of chunks.
#[derive(Debug)]
pub(super) struct Lookup {
    pub(super) blob: BlobId,
    pub(super) numbers: Range<u64>,
    pub(super) reply: oneshot::Sender<Vec<Bytes>>,
}

pub(super) struct Worker {
    pub(super) directory: CacheDirectory,
    pub(super) size: u64,
    pub(super) min_entry: usize,
    pub(super) reserve: Reserve,
    pub(super) queue: Arc<WriteQueue>,
}

impl Worker {
    /// Blocks until the tier is closed. Fails with `StorageFull` if the disk has no space to spare.
    pub(super) fn run(self, lookups: mpsc::Receiver<Lookup>, opened: oneshot::Sender<()>) -> io::Result<()> {
        // foyer panics if it cannot measure the directory.
        rustix::fs::statvfs(&self.directory.path)?;
        // foyer's I/O threads use raw descriptors, which the device owns. It is declared first so that it is dropped
        // after the runtime has joined them: a late write could otherwise reach another file with the same descriptor.
        let device = FsDeviceBuilder::new(&self.directory.path)
            .with_capacity(self.size as usize)
            .build()
            .map_err(io::Error::other)?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .thread_name("disk-cache-io")
            .max_blocking_threads(IO_THREADS)
            .build()?;
        runtime.block_on(Box::pin(self.serve(Arc::clone(&device), lookups, opened)))
    }

    async fn serve(
        &self,
        device: Arc<dyn Device>,
        lookups: mpsc::Receiver<Lookup>,
        opened: oneshot::Sender<()>,
    ) -> io::Result<()> {
        let foyer = Box::pin(self.open(device)).await?;
        // If the caller is gone, it has closed the queue.
        let _ = opened.send(());
        let answering = async {
            self.answer_all(&foyer, lookups).await?;
            std::future::pending::<io::Result<()>>().await
        };
        let result = tokio::select! {
            biased;
            // It ends with foyer at rest. Another flush after a failed one would panic.
            result = self.write_all(&foyer) => return result,
            result = answering => result,
        };
        let _ = timeout(SETTLE_LIMIT, foyer.close()).await;
        result
    }

    async fn open(&self, device: Arc<dyn Device>) -> io::Result<Foyer> {
        let picker: Box<dyn EvictionPicker> = Box::new(ProbationFifo::default());
        let engine = BlockEngineConfig::new(device)
            .with_block_size(sizes::file_size(self.size) as usize)
            .with_buffer_pool_size(WRITE_BUFFER)
            .with_eviction_pickers(vec![picker]);
        let builder = HybridCache::builder()
            .with_policy(HybridCachePolicy::WriteOnInsertion)
            .with_flush_on_close(false)
            // No entry fits. foyer would log a warning about a capacity of 0.
            .memory(1)
            .with_weighter(|_: &ChunkKey, _: &PaddedChunk| 2)
            .with_shards(1)
            .storage()
            .with_engine_config(engine);
        builder.build().await.map_err(io::Error::other)
    }

    async fn answer_all(&self, foyer: &Foyer, mut lookups: mpsc::Receiver<Lookup>) -> io::Result<()> {
        let turns = Semaphore::new(LOOKUPS);
        stream::poll_fn(|context| lookups.poll_recv(context))
            .map(Ok)
            .try_for_each_concurrent(None, |lookup| self.answer(foyer, &turns, lookup))
            .await
    }

    async fn answer(&self, foyer: &Foyer, turns: &Semaphore, lookup: Lookup) -> io::Result<()> {
        let Lookup {
            blob,
            numbers,
            mut reply,
        } = lookup;
        // The index is in memory, so nothing is read beyond the first missing chunk.
        let keys: Vec<ChunkKey> = numbers
            .map(|number| ChunkKey { blob, number })
            .take_while(|key| self.queue.pending(*key).is_some() || foyer.storage().may_contains(key))
            .collect();
        // Dropping the reply is a miss, which therefore never waits for the disk.
        if keys.is_empty() {
            return Ok(());
        }
        let _turn = tokio::select! {
            biased;
            () = reply.closed() => return Ok(()),
            turn = turns.acquire() => turn,
        };
        let reads = stream::iter(keys).map(|key| self.read(foyer, key));
        let mut reads = pin!(reads.buffered(READS_PER_LOOKUP));
        let mut chunks = Vec::new();
        while let Some(Some(chunk)) = reads.try_next().await? {
            chunks.push(chunk);
        }
        // The reader may have timed out.
        let _ = reply.send(chunks);
        Ok(())
    }

    /// Reads one chunk, and queues it again if it would soon be evicted.
    async fn read(&self, foyer: &Foyer, key: ChunkKey) -> io::Result<Option<Bytes>> {
        match self.queue.pending(key) {
            Some(Pending::Write(chunk)) => return Ok(Some(chunk)),
            Some(Pending::Removal) => return Ok(None),
            None => {}
        }
        let Some((chunk, age)) = load(foyer, key).await? else {
            return Ok(None);
        };
        if matches!(age, Age::Old) {
            self.queue.push(key, &chunk);
        }
        Ok(Some(chunk))
    }

    /// Writes one batch at a time, because foyer silently drops what does not fit its buffer.
    async fn write_all(&self, foyer: &Foyer) -> io::Result<()> {
        loop {
            let batch = self.queue.next_batch(self.min_entry);
            for key in &batch.removed {
                foyer.remove(key);
            }
            if !batch.chunks.is_empty() {
                self.write(foyer, &batch.chunks).await?;
                self.queue.finish(&batch.chunks);
            } else if batch.is_closed {
                return Ok(());
            } else {
                self.queue.changed.notified().await;
            }
        }
    }

    async fn write(&self, foyer: &Foyer, chunks: &[(ChunkKey, Bytes)]) -> io::Result<()> {
        let space = self.reserve.measure(&self.directory.path);
        if space.is_ok_and(|space| sizes::spare(&space) == 0) {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let mut needed = Vec::new();
        for (key, chunk) in chunks {
            // Concurrent misses offer the same chunk, and a miss also fetches the cached chunks after it.
            if !matches!(load(foyer, *key).await?, Some((_, Age::Young))) {
                needed.push((*key, PaddedChunk::new(chunk.clone(), self.min_entry)));
            }
        }
        let Some(&(last, _)) = needed.last() else {
            return Ok(());
        };
        // Without an await in between, these become one flush.
        for (key, entry) in needed {
            metrics::counter!(names::CACHE_DISK_WRITTEN).increment(entry.disk_size() as u64);
            foyer.insert(key, entry);
        }
        timeout(IO_LIMIT, foyer.storage().wait()).await?;
        // foyer only logs a failed write, and leaves its entries out of the index.
        if foyer.storage().may_contains(&last) {
            Ok(())
        } else {
            Err(io::Error::other("a write failed"))
        }
    }
}

/// Reads an entry from the disk. One with a wrong checksum is missing.
async fn load(foyer: &Foyer, key: ChunkKey) -> io::Result<Option<(Bytes, Age)>> {
    let loaded = timeout(IO_LIMIT, foyer.storage().load(&key)).await?;
    match loaded {
        Ok(Load::Entry { value, populated, .. }) => Ok(Some((value.chunk, populated.age))),
        Err(error) if error.kind() == foyer::ErrorKind::Io => Err(io::Error::other(error)),
        Ok(_) | Err(_) => Ok(None),
    }
}
