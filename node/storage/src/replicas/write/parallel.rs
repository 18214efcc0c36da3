//! Sends the blobs of one body to providers in parallel, because one connection to a distant provider is slow.
//!
//! Two halves run in the request's task. One receives the body and seals it, blob after blob. The other runs a `FanOut`
//! for each blob in flight. A blob's puts start with its first byte, so a client that is no faster than one connection
//! loses nothing.
//!
//! # States of a blob
//! 1. Queued: it waits for a place in the window, and for its attempts to begin. None of its bytes is read yet.
//! 2. In flight: its pieces go to its puts as they are sealed, and all stay in memory for a retry.
//! 3. Stored: it has its quorum, and its pieces are freed.
//!
//! # Invariants
//! - The sealed pieces never exceed the `BlobBuffers`, which are reserved before the first byte.
//! - The last footer is sent only after the body is verified and all other blobs are stored. A rebuild takes that
//!   footer as the sign of a complete write, which supersedes the earlier ones of its key.
//!
//! # Failures
//! - A put fails: its blob is retried or fails over from its buffer, as `fanout` describes, while the others continue.
//! - A blob or the body fails, or the request is dropped: both halves are dropped, which discards every attempt.
//! - The client is slow: the write releases all buffers but one, and continues.

mod buffers;
mod cut;
mod progress;
mod response_wait;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use api_s3::port::{BodyError, Digests, VerifiedBody};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::try_join;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use raft_types::BlobId;
use raft_types::commands::NewBlob;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

pub(crate) use self::buffers::BlobBuffers;
use self::progress::SendProgress;
use self::response_wait::ResponseWait;
use super::epoch::Epochs;
use super::fanout::FanOut;
use super::loan::WriteMemory;
use super::replay::ReplaySource;
use super::sealer::{BlobSealer, BodySealer};
use super::writer::{StoredBlob, WriteError};
use crate::replicas::placement::route::WriteRoute;

/// How long a client may keep the write waiting before it counts as slow. Shorter than a request waits for memory.
const CLIENT_PATIENCE: Duration = Duration::from_secs(2);

/// Patience restored per byte received: a client that sustains 1 MB/s is never slow.
const PATIENCE_PER_BYTE: Duration = Duration::from_micros(1);

/// The write of one body that is cut.
pub(super) struct ParallelWrite<'a> {
    epochs: &'a Arc<Epochs>,
    /// The route from which each blob forks its own.
    route: Mutex<WriteRoute>,
    memory: &'a Arc<WriteMemory>,
    buffers: &'a BlobBuffers,
    progress: SendProgress,
    blobs_in_flight: AtomicU32,
}

/// A blob as the sending half sees it.
struct QueuedBlob {
    index: u64,
    blob: BlobId,
    stored: u64,
    to_come: u64,
    /// Signalled once the blob's attempts have begun.
    begun: oneshot::Sender<()>,
    /// The buffers bound this channel.
    pieces: mpsc::UnboundedReceiver<SealedPiece>,
}

struct SealedPiece {
    bytes: Bytes,
    /// Set on the piece that ends the blob with its footer.
    ends: Option<NewBlob>,
}

/// The client's body, read in pieces that do not cross the end of a blob.
struct BodyReader<'a, B> {
    body: B,
    /// Bytes that were received beyond the end of a blob.
    rest: Bytes,
    /// What is left of [`CLIENT_PATIENCE`]. `None` once the client was found slow.
    patience: Option<Duration>,
    buffers: &'a BlobBuffers,
}

impl<'a> ParallelWrite<'a> {
    pub(super) fn new(
        epochs: &'a Arc<Epochs>,
        route: WriteRoute,
        memory: &'a Arc<WriteMemory>,
        buffers: &'a BlobBuffers,
    ) -> Self {
        Self {
            epochs,
            route: Mutex::new(route),
            memory,
            buffers,
            progress: SendProgress::new(),
            blobs_in_flight: AtomicU32::new(0),
        }
    }

    /// Reads, verifies and stores `body`. Returns its blobs in order.
    pub(super) async fn run<B: VerifiedBody>(
        self,
        sealer: &BodySealer<'_>,
        body: B,
    ) -> Result<(Vec<StoredBlob>, Digests), WriteError> {
        let (queue, queued) = mpsc::unbounded_channel();
        let receive = Box::pin(self.receive_all(sealer, body, queue));
        let send = Box::pin(self.send_all(queued));
        // The first error ends both halves at once, so neither has to handle a closed channel.
        let (digests, blobs) = try_join(receive, send).await?;
        Ok((blobs, digests))
    }

    /// The receiving half.
    async fn receive_all<B: VerifiedBody>(
        &self,
        sealer: &BodySealer<'_>,
        body: B,
        queue: mpsc::UnboundedSender<QueuedBlob>,
    ) -> Result<Digests, WriteError> {
        let mut reader = BodyReader {
            body,
            rest: Bytes::new(),
            patience: Some(CLIENT_PATIENCE),
            buffers: self.buffers,
        };
        let last = sealer.last_index();
        for index in 0..last {
            let mut blob = sealer.blob(index)?;
            let pieces = self.receive_blob(index, &mut blob, &mut reader, &queue).await?;
            let (new, tail) = blob.finish(None)?;
            self.pass_on(&pieces, tail, Some(new)).await;
        }

        let mut blob = sealer.blob(last)?;
        let pieces = self.receive_blob(last, &mut blob, &mut reader, &queue).await?;
        let digests = reader.verify().await?;
        let (new, tail) = blob.finish(Some(&digests))?;
        self.progress.until_stored(last).await;
        self.pass_on(&pieces, tail, Some(new)).await;
        Ok(digests)
    }

    /// Queues a blob, and passes on all of its pieces but the last. Returns the channel for that one.
    async fn receive_blob<B: VerifiedBody>(
        &self,
        index: u64,
        blob: &mut BlobSealer<'_>,
        reader: &mut BodyReader<'_, B>,
        queue: &mpsc::UnboundedSender<QueuedBlob>,
    ) -> Result<mpsc::UnboundedSender<SealedPiece>, WriteError> {
        let (begun, has_begun) = oneshot::channel();
        let (sender, pieces) = mpsc::unbounded_channel();
        let _ = queue.send(QueuedBlob {
            index,
            blob: blob.blob,
            stored: blob.stored,
            to_come: blob.to_come,
            begun,
            pieces,
        });
        // This rejects a body that exceeds a quota before its first byte, and lends the claims to one blob at a time.
        let _ = has_begun.await;

        let mut missing = blob.size;
        while missing > 0 {
            let mut plaintext = reader.next(missing).await?;
            missing -= plaintext.len() as u64;
            while let Some(sealed) = blob.push(&mut plaintext)? {
                self.pass_on(&sender, sealed, None).await;
            }
        }
        Ok(sender)
    }

    async fn pass_on(
        &self,
        pieces: &mpsc::UnboundedSender<SealedPiece>,
        bytes: Bytes,
        ends: Option<NewBlob>,
    ) {
        self.progress.queue(bytes.len() as u64).await;
        let bytes = self.buffers.hold(bytes).await;
        let _ = pieces.send(SealedPiece { bytes, ends });
    }

    /// The sending half.
    async fn send_all(
        &self,
        mut queued: mpsc::UnboundedReceiver<QueuedBlob>,
    ) -> Result<Vec<StoredBlob>, WriteError> {
        let mut in_flight = FuturesUnordered::new();
        let mut stored = BTreeMap::new();
        loop {
            self.blobs_in_flight
                .store(in_flight.len() as u32, Ordering::Relaxed);
            let has_place = in_flight.len() < self.buffers.cut.window;
            tokio::select! {
                biased;
                Some(blob) = queued.recv(), if has_place => in_flight.push(self.send_blob(blob)),
                Some(sent) = in_flight.next() => {
                    let (index, blob) = sent?;
                    stored.insert(index, blob);
                }
                else => return Ok(stored.into_values().collect()),
            }
        }
    }

    /// Sends one blob until it has its quorum. Returns it with its index.
    async fn send_blob(&self, mut queued: QueuedBlob) -> Result<(u64, StoredBlob), WriteError> {
        let mut route = self.route.lock().fork(queued.stored, queued.to_come);
        let mut fanout =
            FanOut::begin(self.epochs, &mut route, self.memory, queued.blob, queued.stored).await?;
        self.route.lock().take_claims(fanout.route());
        fanout.start(ReplaySource::of_stream(queued.stored));
        let _ = queued.begun.send(());

        let mut progress = self.progress.of_blob();
        let new = loop {
            let SealedPiece { bytes, ends } = queued.pieces.recv().await.ok_or(BodyError::Incomplete)?;
            fanout.blobs_in_flight = self.blobs_in_flight.load(Ordering::Relaxed);
            let offered = Instant::now();
            match &ends {
                Some(new) => fanout.write_last(&bytes, new.crc).await?,
                None => fanout.write(&bytes).await?,
            }
            progress.note_accepted(bytes.len() as u64, offered.elapsed());
            if let Some(new) = ends {
                break new;
            }
        };

        let _wait = ResponseWait::begin(fanout.route().backends());
        let finished = fanout.finish().await?;
        self.route.lock().adopt_exclusions(&route);
        progress.note_stored();
        Ok((queued.index, (new, finished)))
    }
}

impl<B: VerifiedBody> BodyReader<'_, B> {
    /// The next one to `limit` bytes.
    async fn next(&mut self, limit: u64) -> Result<Bytes, BodyError> {
        if self.rest.is_empty() {
            self.rest = self.receive().await?.ok_or(BodyError::Incomplete)?;
        }
        let length = limit.min(self.rest.len() as u64);
        Ok(self.rest.split_to(length as usize))
    }

    /// Ends the body, all of whose declared bytes have been read.
    async fn verify(mut self) -> Result<Digests, BodyError> {
        if !self.rest.is_empty() || self.receive().await?.is_some() {
            return Err(BodyError::TooLong);
        }
        self.body.finish().await
    }

    /// Waits for the client's next piece. A slow client gains nothing from several buffers, and must not pin them.
    async fn receive(&mut self) -> Result<Option<Bytes>, BodyError> {
        if let Some(patience) = self.patience.take() {
            let began = Instant::now();
            if let Ok(piece) = timeout(patience, self.body.next()).await {
                let piece = piece?;
                let earned = PATIENCE_PER_BYTE * piece.as_ref().map_or(0, Bytes::len) as u32;
                let left = patience.saturating_sub(began.elapsed());
                self.patience = Some(CLIENT_PATIENCE.min(left + earned));
                return Ok(piece);
            }
            self.buffers.keep_only_one().await;
        }
        self.body.next().await
    }
}
