//! Adapts a streamed body to an HTTP request body.
//!
//! A provider stores any body that reaches its declared length. The last piece is therefore withheld until the
//! source has ended successfully and the checksum matches, so the provider always sees a failed body as truncated.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use crc_fast::CrcAlgorithm;
use futures_util::StreamExt;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use raft_types::checksum::Crc64;

use crate::body::Body;
use crate::error::ErrorKind;
use crate::shared_md5::SharedMd5;

/// The digests of a body.
#[derive(Debug, Clone, Copy)]
pub(super) struct Digests {
    pub(super) crc: Crc64,
    pub(super) md5: Option<[u8; 16]>,
}

/// Computes [`Digests`] and verifies the body against its declared checksum.
pub(super) struct Hasher {
    crc: crc_fast::Digest,
    md5: Option<SharedMd5>,
    announced: Option<Crc64>,
}

impl Hasher {
    pub(super) fn new(announced: Option<Crc64>, md5: Option<SharedMd5>) -> Self {
        Self {
            crc: crc_fast::Digest::new(CrcAlgorithm::Crc64Nvme),
            md5,
            announced,
        }
    }

    pub(super) fn update(&mut self, piece: &[u8]) {
        self.crc.update(piece);
        if let Some(md5) = &mut self.md5 {
            md5.update(piece);
        }
    }

    pub(super) fn finish(&mut self) -> Result<Digests, ErrorKind> {
        let crc = Crc64(self.crc.finalize());
        if self.announced.is_some_and(|announced| announced != crc) {
            return Err(ErrorKind::corrupt(
                "the body does not match its declared checksum",
            ));
        }
        Ok(Digests {
            crc,
            md5: self.md5.take().map(SharedMd5::finish),
        })
    }
}

/// The put's handle to a body that a connection task reads. Dropping it aborts the body.
pub(super) struct Upload(Arc<Mutex<State>>);

struct State {
    /// `None` once the body has ended, failed or been aborted.
    body: Option<Body>,
    /// Bytes not yet passed to the connection.
    remaining: u64,
    last: Bytes,
    hasher: Hasher,
    outcome: Option<Result<Digests, ErrorKind>>,
    connection: Waker,
}

/// The connection's side of the upload.
pub(super) struct Pieces(Arc<Mutex<State>>);

#[derive(Debug, thiserror::Error)]
#[error("the upload was aborted")]
pub(super) struct GivenUp;

impl Upload {
    /// `body` must not be empty.
    pub(super) fn begin(body: Body, hasher: Hasher) -> (Self, Pieces) {
        let state = Arc::new(Mutex::new(State {
            remaining: body.length(),
            body: Some(body),
            last: Bytes::new(),
            hasher,
            outcome: None,
            connection: Waker::noop().clone(),
        }));
        (Self(Arc::clone(&state)), Pieces(state))
    }

    /// The body's digests or error; `None` if the connection did not read it to the end.
    pub(super) fn end(self) -> Option<Result<Digests, ErrorKind>> {
        self.0.lock().outcome.take()
    }
}

impl Drop for Upload {
    fn drop(&mut self) {
        let mut state = self.0.lock();
        if state.body.take().is_some() {
            state.connection.wake_by_ref();
        }
    }
}

impl State {
    fn poll_piece(&mut self, cx: &mut Context<'_>) -> Poll<Result<Bytes, GivenUp>> {
        self.connection.clone_from(cx.waker());
        let Some(body) = &mut self.body else {
            return Poll::Ready(Err(GivenUp));
        };
        let outcome = loop {
            let piece = match ready!(body.poll_next_unpin(cx)) {
                Some(Ok(piece)) => piece,
                Some(Err(cause)) => break Err(ErrorKind::Body(cause)),
                None => break self.hasher.finish(),
            };
            self.hasher.update(&piece);
            if (piece.len() as u64) < self.remaining {
                return Poll::Ready(Ok(piece));
            }
            self.last = piece;
        };
        self.body = None;
        let last = std::mem::take(&mut self.last);
        Poll::Ready(match self.outcome.insert(outcome) {
            Ok(_) => Ok(last),
            Err(_) => Err(GivenUp),
        })
    }
}

impl Pieces {
    /// Bytes not yet passed to the connection.
    pub(super) fn remaining(&self) -> u64 {
        self.0.lock().remaining
    }

    /// The next piece. Fails if no bytes remain.
    pub(super) fn poll_piece(&self, cx: &mut Context<'_>) -> Poll<Result<Bytes, GivenUp>> {
        let mut state = self.0.lock();
        let piece = ready!(state.poll_piece(cx))?;
        state.remaining -= piece.len() as u64;
        Poll::Ready(Ok(piece))
    }

    /// The body's CRC, from its last piece until the put ends.
    pub(super) fn checksum(&self) -> Option<Crc64> {
        match &self.0.lock().outcome {
            Some(Ok(digests)) => Some(digests.crc),
            _ => None,
        }
    }
}

impl http_body::Body for Pieces {
    type Data = Bytes;
    type Error = GivenUp;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, GivenUp>>> {
        if self.remaining() == 0 {
            return Poll::Ready(None);
        }
        let piece = ready!(self.poll_piece(cx))?;
        Poll::Ready(Some(Ok(Frame::data(piece))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining())
    }
}
