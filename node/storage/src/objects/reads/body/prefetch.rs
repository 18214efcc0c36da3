//! Prefetch: sends the gets of a read's next pieces before their turn, to hide the round trip between two blobs.
//!
//! A prefetched piece waits with its response unread. Until its turn, it yields its provider connection to any request
//! that lacks one. Otherwise later pieces could hold the whole share of connections while the current piece waits for
//! one.

use api_s3::port::Error;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use node_backend::limit::preemptible;
use node_backend::meter::charged_as_caller;
use node_backend::{Taken, budget};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tracing::Instrument;

use super::reading::{MAX_STARTED, Reading, StartedPiece};
use crate::objects::errors::read_failed;
use crate::replicas::{PieceRead, PieceStream, ReadError};

/// The size of the window when it opens, in pieces.
const FIRST_WINDOW: usize = 4;

/// A piece is not prefetched while more bytes precede it, because its connection would be idle for too long.
const MAX_DISTANCE: u64 = 256 << 20;

type Opened = Result<PieceStream, ReadError>;

/// How many pieces to prefetch. It grows each time the read waits for a piece after its first, so a client that
/// disconnects early or is slower than the backend causes few requests.
#[derive(Default)]
pub(super) struct PrefetchWindow {
    /// `None` before the first piece.
    pieces: Option<usize>,
    is_next_held_back: bool,
}

impl PrefetchWindow {
    /// Records that a piece's turn has come, and whether the read must wait for its response.
    pub(super) fn note_turn(&mut self, must_wait: bool) {
        let was_held_back = std::mem::take(&mut self.is_next_held_back);
        if must_wait && !was_held_back {
            let grow = |pieces: usize| (pieces * 4).clamp(FIRST_WINDOW, MAX_STARTED);
            self.pieces = Some(self.pieces.map_or(0, grow));
        }
    }

    /// Records that the next piece was split off or left unopened for parallel ranges. A serial read would not wait for
    /// it, so that wait must not grow the window.
    pub(super) fn note_held_back(&mut self) {
        self.is_next_held_back = true;
    }
}

impl Reading {
    /// Fills the window, as far as memory is spare. `current_length` is that of the piece whose turn has come.
    pub(super) async fn prefetch(&mut self, current_length: u64) -> Result<(), Error> {
        while self.may_prefetch(current_length) {
            self.refill().await?;
            if self.expects_ranges() {
                self.prefetch_window.note_held_back();
                break;
            }
            let next = self.unopened.pieces.front();
            let needed = next.map(|piece| piece.shard_memory().max(budget::streamed_get()));
            let Some(memory) = needed.and_then(|bytes| self.source.budget.take_spare(bytes)) else {
                break;
            };
            let Some(piece) = self.unopened.pieces.pop_front() else {
                break;
            };
            let opening = self.open_piece(piece.clone());
            let prefetched = PrefetchedPiece::start(piece, opening, memory);
            self.started.push_back(StartedPiece::Prefetched(prefetched));
        }
        Ok(())
    }

    fn may_prefetch(&self, current_length: u64) -> bool {
        let lengths = self.started.iter().map(|started| started.piece().length());
        !self.is_stepwise
            && self.started.len() < self.prefetch_window.pieces.unwrap_or(0)
            && current_length + lengths.sum::<u64>() <= MAX_DISTANCE
    }

    /// Makes a prefetched piece the current one. Opens it again if it was preempted.
    pub(super) async fn claim_prefetched(&mut self, prefetched: PrefetchedPiece) -> Result<(), Error> {
        self.prefetch_window.note_turn(prefetched.is_in_flight());
        self.prefetch(prefetched.piece.length()).await?;
        let opening = match prefetched.claim().await? {
            (_, Some(opened)) => std::future::ready(opened).boxed(),
            (piece, None) => self.open_piece(piece),
        };
        self.current.stream = Some(opening.await.map_err(|error| read_failed(&error))?);
        Ok(())
    }

    /// Frees the last prefetched pieces, as far as they can be read stepwise. They become unopened again.
    pub(super) fn cancel_prefetches(&mut self) {
        let reader = &self.source.reader;
        let can_cancel = |started: &mut StartedPiece| matches!(started, StartedPiece::Prefetched(last) if reader.can_step(&last.piece));
        while let Some(StartedPiece::Prefetched(last)) = self.started.pop_back_if(can_cancel) {
            self.unopened.pieces.push_front(last.piece);
        }
    }
}

/// A piece whose task sends its get, and then holds the stream until it is claimed.
pub(super) struct PrefetchedPiece {
    pub(super) piece: PieceRead,
    task: JoinHandle<Option<Opened>>,
    /// Dropping it lets the task return the stream.
    unclaimed: oneshot::Sender<()>,
    /// Closes when the get has a response or is preempted.
    in_flight: oneshot::Sender<()>,
    _memory: Taken,
}

impl PrefetchedPiece {
    fn start(piece: PieceRead, opening: BoxFuture<'static, Opened>, memory: Taken) -> Self {
        let (unclaimed, claim) = oneshot::channel::<()>();
        let (in_flight, unsettled) = oneshot::channel::<()>();
        let prefetch: BoxFuture<'static, Opened> = Box::pin(async move {
            let stream = opening.await?.prefetch().await;
            drop(unsettled);
            let _ = claim.await;
            Ok(stream)
        });
        Self {
            piece,
            task: tokio::spawn(charged_as_caller(preemptible(prefetch).in_current_span())),
            unclaimed,
            in_flight,
            _memory: memory,
        }
    }

    fn is_in_flight(&self) -> bool {
        !self.in_flight.is_closed()
    }

    /// The piece, and its stream unless it was preempted.
    async fn claim(self) -> Result<(PieceRead, Option<Opened>), Error> {
        drop(self.unclaimed);
        let opened = self.task.await.map_err(|_| Error::Internal)?;
        Ok((self.piece, opened))
    }
}
