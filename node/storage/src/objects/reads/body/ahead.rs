//! A piece that is opened before its turn.
//!
//! Until then it yields its provider connection to any request that lacks one. Otherwise later pieces could hold the
//! whole share of connections while the current piece waits for one.

use api_s3::port::Error;
use futures_util::future::BoxFuture;
use node_backend::Taken;
use node_backend::limit::preemptible;
use node_backend::meter::charged_as_caller;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tracing::Instrument;

use crate::replicas::{PieceRead, PieceStream, ReadError};

type Opened = Result<PieceStream, ReadError>;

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
    pub(super) fn start(piece: PieceRead, opening: BoxFuture<'static, Opened>, memory: Taken) -> Self {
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

    pub(super) fn length(&self) -> u64 {
        self.piece.range.end - self.piece.range.start
    }

    pub(super) fn is_in_flight(&self) -> bool {
        !self.in_flight.is_closed()
    }

    /// The piece, and its stream unless it was preempted.
    pub(super) async fn claim(self) -> Result<(PieceRead, Option<Opened>), Error> {
        drop(self.unclaimed);
        let opened = self.task.await.map_err(|_| Error::Internal)?;
        Ok((self.piece, opened))
    }
}
