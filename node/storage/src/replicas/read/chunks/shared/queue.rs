//! Sends puts and removals to one home in the background, in order and in batches. Probes the home while idle.

use std::sync::Arc;
use std::time::Duration;

use node_common::names;
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::AbortHandle;
use tokio::time::timeout;

use super::peer::Peer;
use super::wire::{MAX_CHUNK_BYTES, MAX_CHUNKS, MAX_MESSAGE_BYTES, Update};
use crate::replicas::ChunkStore;

/// The memory of a queued update besides its chunk.
const UPDATE_OVERHEAD: usize = 256;

/// A batch is closed at this size, so that its last chunk always fits the message.
const BATCH_BYTES: usize = MAX_MESSAGE_BYTES - MAX_CHUNK_BYTES;

/// The pause between probes doubles from the first to the last, because nodes often start together.
const FIRST_PROBE_PAUSE: Duration = Duration::from_millis(250);
const LAST_PROBE_PAUSE: Duration = Duration::from_secs(10);

/// An update with its share of the queue's bytes.
type Queued = (Update, OwnedSemaphorePermit);

/// Dropping it discards the queued updates.
pub(super) struct UpdateQueue {
    updates: mpsc::UnboundedSender<Queued>,
    /// Bounds `updates`.
    space: Arc<Semaphore>,
    sender: AbortHandle,
}

impl UpdateQueue {
    pub(super) fn start(
        runtime: &Handle,
        peer: Arc<Peer>,
        local: Arc<dyn ChunkStore>,
        space: Arc<Semaphore>,
    ) -> Self {
        let (updates, queued) = mpsc::unbounded_channel();
        let sender = runtime.spawn(send_all(peer, local, queued)).abort_handle();
        Self {
            updates,
            space,
            sender,
        }
    }

    /// Drops the update if the queues are full.
    pub(super) fn push(&self, update: Update) {
        if update.bytes() > MAX_CHUNK_BYTES {
            return count_dropped(1);
        }
        let cost = (update.bytes() + UPDATE_OVERHEAD) as u32;
        match Arc::clone(&self.space).try_acquire_many_owned(cost) {
            Ok(permit) => drop(self.updates.send((update, permit))),
            Err(_) => count_dropped(1),
        }
    }
}

impl Drop for UpdateQueue {
    fn drop(&mut self) {
        self.sender.abort();
    }
}

async fn send_all(peer: Arc<Peer>, local: Arc<dyn ChunkStore>, mut queued: mpsc::UnboundedReceiver<Queued>) {
    let mut pause = FIRST_PROBE_PAUSE;
    peer.probe().await;
    loop {
        match timeout(pause, queued.recv()).await {
            Ok(Some(first)) => send_batch(&peer, &*local, first, &mut queued).await,
            Ok(None) => return,
            Err(_) => {
                peer.probe().await;
                pause = LAST_PROBE_PAUSE.min(pause * 2);
            }
        }
    }
}

async fn send_batch(
    peer: &Peer,
    local: &dyn ChunkStore,
    (first, mut space): Queued,
    queued: &mut mpsc::UnboundedReceiver<Queued>,
) {
    let mut bytes = first.bytes();
    let mut batch = vec![first];
    while batch.len() < MAX_CHUNKS
        && bytes < BATCH_BYTES
        && let Ok((update, permit)) = queued.try_recv()
    {
        bytes += update.bytes();
        batch.push(update);
        space.merge(permit);
    }

    // The home may have opened its store since its last response.
    if peer.capacity() == 0 {
        peer.update(Vec::new()).await;
    }
    if peer.capacity() == 0 {
        for update in batch {
            update.apply(local);
        }
        return;
    }

    let mut unsent = batch.len();
    if !peer.update(batch).await {
        // A failing home must not hold the space that the queues of the others need.
        while queued.try_recv().is_ok() {
            unsent += 1;
        }
        count_dropped(unsent);
    }
}

fn count_dropped(updates: usize) {
    metrics::counter!(names::CACHE_PEER_DROPPED).increment(updates as u64);
}
