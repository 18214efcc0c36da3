//! One block that is read ahead, and the task that fetches and holds it.
//!
//! # States
//! - Fetching: each chunk can be read as soon as it is verified, so a range does not wait for the rest of its block.
//! - Ended: the fetch has completed, failed, or yielded its connection to a request. The chunks so far stay readable.
//!   A failed block stays in its table, so that it is not fetched again for each of its ranges.
//! - Dropped: the task has freed the chunks. It does so when the block has left its table or is idle, and in any state
//!   when a request waits for memory.

use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use node_backend::limit::preemptible;
use node_backend::meter::{charged_as_caller, cost};
use node_backend::{BodyMemory, Operation, Taken, budget};
use parking_lot::Mutex;
use raft_types::BlobId;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout};
use tracing::Instrument;

use super::{PlannedBlock, block_length, overlap};
use crate::keys::BucketKeys;
use crate::metadata::ReadGuard;
use crate::objects::reads::body::MOST_CHUNK_LOG2;
use crate::objects::reads::source::ContentSource;
use crate::replicas::{BlobReader, ClaimSignal, ExtraDebit, PieceRead};

/// A fetched block is dropped after this long without a read in or shortly before it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// A request stops waiting for a block that has no bytes after this long, because it may use replicas that a block may
/// not. By then the stall has ranked the provider last.
const FIRST_CHUNK_TIMEOUT: Duration = Duration::from_millis(2500);

/// Interval between checks for requests that wait for memory.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A handle to a block.
#[derive(Clone)]
pub(super) struct Block {
    pub(super) blob: BlobId,
    /// Its offsets in the object.
    pub(super) span: Range<u64>,
    received: watch::Receiver<ReceivedChunks>,
    used_at: Arc<Mutex<Instant>>,
    /// Dropped when a request first waits for the block. Until then, a hedge would be billed and gain nothing.
    unclaimed: Option<watch::Sender<()>>,
    debit: Arc<ExtraDebit>,
}

/// The verified start of a block.
#[derive(Default)]
struct ReceivedChunks {
    chunks: Vec<Bytes>,
    length: u64,
    has_ended: bool,
}

pub(super) struct BlockMemory {
    chunks: Taken,
    get_buffers: Taken,
}

struct BlockFetch {
    reader: Arc<BlobReader>,
    keys: Arc<BucketKeys>,
    piece: PieceRead,
    claim: ClaimSignal,
    debit: Weak<ExtraDebit>,
    /// Without it, the blob could be collected during the fetch, and its replica reported as missing.
    _guard: Arc<ReadGuard>,
    _buffers: Taken,
}

struct BlockTask {
    received: watch::Sender<ReceivedChunks>,
    used_at: Arc<Mutex<Instant>>,
    /// The user's share of the body memory.
    share: BodyMemory,
    _memory: Taken,
}

/// Takes the memory for a block of `piece`, if it is spare.
pub(super) fn reserve(source: &ContentSource, piece: &PieceRead) -> Option<BlockMemory> {
    let chunk = 1_u64 << piece.content.frame.chunk_log2.min(MOST_CHUNK_LOG2);
    let whole_chunks = piece.range.end.next_multiple_of(chunk) - piece.range.start / chunk * chunk;
    let take = |bytes| source.budget.take_for_read_ahead(bytes);
    Some(BlockMemory {
        chunks: take(whole_chunks)?,
        get_buffers: take(whole_chunks.min(budget::streamed_get()) + chunk)?,
    })
}

impl Block {
    pub(super) fn start(
        source: &ContentSource,
        planned: PlannedBlock,
        memory: BlockMemory,
        debit: ExtraDebit,
    ) -> Self {
        let (sender, received) = watch::channel(ReceivedChunks::default());
        let (unclaimed, claim) = ClaimSignal::new();
        let block = Self {
            blob: planned.piece.blob,
            span: planned.span,
            received,
            used_at: Arc::new(Mutex::new(Instant::now())),
            unclaimed: Some(unclaimed),
            debit: Arc::new(debit),
        };
        let fetch = BlockFetch {
            reader: Arc::clone(&source.reader),
            keys: Arc::clone(&source.keys),
            piece: planned.piece,
            claim,
            debit: Arc::downgrade(&block.debit),
            _guard: Arc::clone(&source.guard),
            _buffers: memory.get_buffers,
        };
        let task = BlockTask {
            received: sender,
            used_at: Arc::clone(&block.used_at),
            share: source.budget.share.memory.clone(),
            _memory: memory.chunks,
        };
        tokio::spawn(charged_as_caller(Box::pin(task.run(fetch)).in_current_span()));
        block
    }

    /// A handle for a request that will wait for this block.
    pub(super) fn claim(&mut self) -> Self {
        self.unclaimed = None;
        self.clone()
    }

    pub(super) fn is_held(&self) -> bool {
        self.received.has_changed().is_ok()
    }

    pub(super) fn keep_alive(&self) {
        *self.used_at.lock() = Instant::now();
    }

    /// Waits for the bytes of the object's `range` that are in this block. `None` if they will not arrive.
    pub(super) async fn read(&mut self, range: &Range<u64>) -> Option<Vec<Bytes>> {
        let start = range.start.saturating_sub(self.span.start);
        let wanted = start..start + overlap(&self.span, range);
        let has_begun = |received: &ReceivedChunks| received.has_ended || received.length > 0;
        drop(
            timeout(FIRST_CHUNK_TIMEOUT, self.received.wait_for(has_begun))
                .await
                .ok()?,
        );
        let is_settled = |received: &ReceivedChunks| received.has_ended || received.length >= wanted.end;
        let received = self.received.wait_for(is_settled).await.ok()?;
        (received.length >= wanted.end).then(|| received.slices(&wanted))
    }

    /// Refunds the get that this block has saved by serving its part of `range`.
    pub(super) fn refund(&self, range: &Range<u64>) {
        self.debit
            .refund(cost(Operation::Get, overlap(&self.span, range)));
    }
}

impl ReceivedChunks {
    fn slices(&self, wanted: &Range<u64>) -> Vec<Bytes> {
        let mut slices = Vec::new();
        let mut offset = 0;
        for chunk in &self.chunks {
            let end = offset + chunk.len() as u64;
            let length = overlap(&(offset..end), wanted) as usize;
            if length > 0 {
                let start = wanted.start.saturating_sub(offset) as usize;
                slices.push(chunk.slice(start..start + length));
            }
            offset = end;
        }
        slices
    }
}

impl BlockFetch {
    /// Reads the piece as a request would, with failover and verification. `None` if that fails.
    async fn run(self, received: &watch::Sender<ReceivedChunks>) -> Option<()> {
        let keys = self.keys.set_for_reading(&self.piece.content);
        let opener = keys.of(self.piece.content.bucket).opener();
        let chunks = self.reader.chunk_access();
        let opened = if self.reader.caches(block_length(&self.reader)) {
            self.reader.open_cached(self.piece.clone(), opener, chunks).await
        } else {
            let opened = self.reader.open(self.piece.clone(), opener);
            opened.map(|stream| stream.through_chunks(chunks))
        };
        let mut stream = opened.ok()?.hedging_after(self.claim.clone());
        while let Some(mut chunk) = stream.next().await.ok()? {
            if self.piece.content.frame.sealing.is_none() {
                // An unencrypted chunk is a slice of a larger receive buffer, which the reservation does not cover.
                chunk = Bytes::copy_from_slice(&chunk);
            }
            received.send_modify(|received| {
                received.length += chunk.len() as u64;
                received.chunks.push(chunk);
            });
        }
        if stream.was_served_from_chunks()
            && let Some(debit) = self.debit.upgrade()
        {
            debit.refund(cost(Operation::Get, self.piece.length()));
        }
        Some(())
    }
}

impl BlockTask {
    async fn run(self, fetch: BlockFetch) {
        tokio::select! {
            biased;
            () = self.fetch_and_hold(fetch) => {}
            () = self.until_memory_is_needed() => {}
        }
        // Handles may outlive the task, but the chunks must not outlive their reservation.
        self.received.send_replace(ReceivedChunks::default());
    }

    async fn fetch_and_hold(&self, fetch: BlockFetch) {
        preemptible(Box::pin(fetch.run(&self.received))).await;
        self.received.send_modify(|received| received.has_ended = true);
        *self.used_at.lock() = Instant::now();
        tokio::select! {
            biased;
            () = self.received.closed() => {}
            () = self.until_idle() => {}
        }
    }

    async fn until_idle(&self) {
        loop {
            let deadline = *self.used_at.lock() + IDLE_TIMEOUT;
            if deadline <= Instant::now() {
                return;
            }
            sleep_until(deadline).await;
        }
    }

    async fn until_memory_is_needed(&self) {
        // Even one byte is refused while a request waits for this share or for the whole budget.
        while self.share.try_take(1).is_some() {
            sleep(MEMORY_POLL_INTERVAL).await;
        }
    }
}
