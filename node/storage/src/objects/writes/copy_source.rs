//! Adapts a stream that can fail to a writer that takes only bytes.

use std::sync::Arc;

use api_s3::port::{ChecksumAlgorithm, VerifiedBody};
use bytes::Bytes;
use futures_util::future::ready;
use futures_util::stream::BoxStream;
use futures_util::{Stream, StreamExt};
use parking_lot::Mutex;

use crate::objects::gateway::Gateway;
use crate::pace::Throttle;

/// Why a source ended early. The writer only sees a short body.
pub(crate) struct ReadFailure<E>(Arc<Mutex<Option<E>>>);

impl<E> ReadFailure<E> {
    pub(crate) fn take(&self) -> Option<E> {
        self.0.lock().take()
    }
}

/// The pieces up to the first error, each delayed by the throttle.
pub(crate) fn copy_source<E: Send + 'static>(
    pieces: impl Stream<Item = Result<Bytes, E>> + Send + 'static,
    throttle: Option<Throttle>,
) -> (BoxStream<'static, Bytes>, ReadFailure<E>) {
    let failure = Arc::new(Mutex::new(None));
    let pieces = pieces
        .scan(Arc::clone(&failure), |failure, piece| {
            ready(piece.map_err(|error| *failure.lock() = Some(error)).ok())
        })
        .then(move |piece: Bytes| {
            let turn = throttle.as_ref().map(|throttle| throttle(piece.len()));
            async move {
                if let Some(turn) = turn {
                    turn.await;
                }
                piece
            }
        });
    (pieces.boxed(), ReadFailure(failure))
}

impl Gateway {
    /// The opaque type keeps the stream's lifetime out of the callers' futures, which would not be `Send` otherwise.
    pub(crate) fn body_from(
        &self,
        pieces: BoxStream<'static, Bytes>,
        size: u64,
        checksum: Option<ChecksumAlgorithm>,
    ) -> impl VerifiedBody + use<> {
        self.parts.bodies.copied(pieces, size, checksum)
    }
}
