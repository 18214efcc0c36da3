//! One parallel range, which a task reads into memory before its turn.
//!
//! The task ends its get at the provider's pace, whatever the client does, so it never holds an idle connection. When
//! the download claims the range, the task stops after the next chunk, and hands over its chunks and its stream.
//!
//! The chunks are paid for. They are dropped only if they have waited for the client while the memory is exhausted.
//! Bytes that never reach the client stay debited from the share for extra requests.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use api_s3::port::Error;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use node_backend::meter::{charged_as_caller, cost};
use node_backend::{BodyMemory, Operation, Taken};
use tokio::sync::{OwnedSemaphorePermit, watch};
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::Instrument;

use crate::replicas::{ClaimSignal, ExtraDebit, PieceRead, PieceStream, ReadError};

/// How often a complete range checks whether another request lacks memory. Such a request waits for 5 s.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// What one range holds before its turn.
pub(super) struct RangeReservation {
    pub(super) memory: Taken,
    /// `None` if the provider's connections are unlimited.
    pub(super) connection: Option<OwnedSemaphorePermit>,
}

/// Decides when the ranges of one download yield their memory to other requests.
#[derive(Clone)]
pub(super) struct RecallPolicy {
    share: BodyMemory,
    /// Bytes that may still be dropped. They are billed twice, so they are limited to a quarter of the download.
    droppable: Arc<AtomicU64>,
}

/// Dropping it cancels the get.
pub(super) struct BufferedRange {
    pub(super) piece: PieceRead,
    task: JoinSet<Fetched>,
    unclaimed: watch::Sender<()>,
    debit: ExtraDebit,
}

#[derive(Default)]
struct Fetched {
    chunks: BufferedChunks,
    /// Continues after the chunks. `None` if every replica failed, or the chunks were dropped.
    stream: Option<PieceStream>,
}

/// Verified chunks, and the memory that pays for them.
#[derive(Default)]
pub(super) struct BufferedChunks {
    queue: VecDeque<Bytes>,
    memory: Option<Taken>,
    /// Set once the range is claimed.
    debit: Option<ExtraDebit>,
}

/// How a range continues after its buffered chunks.
pub(super) enum Remainder {
    Open(Box<PieceStream>),
    Unopened(Box<PieceRead>),
    Nothing,
}

impl BufferedRange {
    pub(super) fn start(
        piece: PieceRead,
        opening: BoxFuture<'static, Result<PieceStream, ReadError>>,
        reservation: RangeReservation,
        debit: ExtraDebit,
        recall: RecallPolicy,
    ) -> Self {
        let (unclaimed, claim) = ClaimSignal::new();
        let length = piece.length();
        let is_encrypted = piece.content.frame.sealing.is_some();
        let work: BoxFuture<'static, Fetched> = Box::pin(async move {
            let Ok(stream) = opening.await else {
                return Fetched::default();
            };
            let fetched = fetch(stream, is_encrypted, reservation, &claim).await;
            tokio::select! {
                biased;
                () = claim.until_claimed() => fetched,
                () = recall.until_recalled(length) => Fetched::default(),
            }
        });
        let mut task = JoinSet::new();
        task.spawn(charged_as_caller(work.in_current_span()));
        Self {
            piece,
            task,
            unclaimed,
            debit,
        }
    }

    pub(super) async fn claim(mut self) -> Result<(BufferedChunks, Remainder), Error> {
        drop(self.unclaimed);
        let Some(Ok(Fetched { mut chunks, stream })) = self.task.join_next().await else {
            return Err(Error::Internal);
        };
        let mut rest = self.piece;
        rest.range.start += chunks.queue.iter().map(|chunk| chunk.len() as u64).sum::<u64>();
        if stream.is_some() {
            // The client sets the pace for the rest, as it does without ranges.
            self.debit.refund_bytes(rest.length());
        }
        if stream.as_ref().is_some_and(PieceStream::was_served_from_chunks) {
            self.debit.refund(cost(Operation::Get, 0));
        }
        chunks.debit = Some(self.debit);
        let remainder = match stream {
            Some(stream) => Remainder::Open(Box::new(stream)),
            None if rest.range.is_empty() => Remainder::Nothing,
            None => Remainder::Unopened(Box::new(rest)),
        };
        Ok((chunks, remainder))
    }
}

impl BufferedChunks {
    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    /// Refunds the chunk, and releases the memory with the last one.
    pub(super) fn pop(&mut self) -> Option<Bytes> {
        let chunk = self.queue.pop_front();
        if let (Some(chunk), Some(debit)) = (&chunk, &self.debit) {
            debit.refund_bytes(chunk.len() as u64);
        }
        if self.queue.is_empty() {
            self.memory = None;
        }
        chunk
    }
}

/// Reads until the range ends, fails or is claimed.
async fn fetch(
    stream: PieceStream,
    is_encrypted: bool,
    reservation: RangeReservation,
    claim: &ClaimSignal,
) -> Fetched {
    let RangeReservation { memory, connection } = reservation;
    let mut stream = stream.hedging_after(claim.clone());
    let mut queue = VecDeque::new();
    let mut has_failed = false;
    while !has_failed && !claim.is_claimed() {
        match stream.next().await {
            Ok(Some(chunk)) if is_encrypted => queue.push_back(chunk),
            // An unencrypted chunk is a slice of a larger receive buffer, which the reservation does not cover.
            Ok(Some(chunk)) => queue.push_back(Bytes::copy_from_slice(&chunk)),
            Ok(None) => break,
            Err(_) => has_failed = true,
        }
    }
    drop(connection);
    Fetched {
        chunks: BufferedChunks {
            queue,
            memory: Some(memory),
            debit: None,
        },
        stream: (!has_failed).then_some(stream),
    }
}

impl RecallPolicy {
    /// For a download of `length` bytes by the user of `share`.
    pub(super) fn new(share: BodyMemory, length: u64) -> Self {
        Self {
            share,
            droppable: Arc::new(AtomicU64::new(length / 4)),
        }
    }

    /// Completes when a complete range of `length` bytes must be dropped.
    async fn until_recalled(&self, length: u64) {
        let debit = |left: u64| left.checked_sub(length);
        loop {
            sleep(CHECK_INTERVAL).await;
            // This fails if a request waits for the share or for the whole budget, or would have to.
            let is_exhausted = self.share.try_take(1).is_none();
            if is_exhausted && self.droppable.try_update(Relaxed, Relaxed, debit).is_ok() {
                return;
            }
        }
    }
}
