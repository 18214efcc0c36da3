//! Replay buffer for a blob being written, so that another backend can replace one that fails.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use node_backend::{Backend, BackendKey, Body, BodyWriter, SharedMd5};
use raft_types::checksum::Crc64;

use super::destination::UnsentAttempt;
use super::hedge::LARGEST_HEDGED;
use super::loan::WriteMemory;
use super::put_task::PutTask;
use crate::replicas::read::checked::CheckedBody;

/// The stored bytes of a blob, from its start.
#[derive(Debug)]
pub(super) enum ReplaySource {
    /// The complete blob.
    Whole(Bytes, Crc64),
    /// The bytes streamed so far, kept while they fit in the buffer.
    Streamed {
        pieces: Vec<Bytes>,
        /// Remaining buffer capacity; `None` after an overflow.
        capacity: Option<u64>,
        checksum: Arc<OnceLock<Crc64>>,
    },
    /// A replica that this write has completed, after the buffer overflowed.
    Stored(Arc<dyn Backend>, BackendKey, Crc64),
}

impl ReplaySource {
    /// Buffers a stream until it exceeds `capacity` bytes.
    pub(super) fn of_stream(capacity: u64) -> Self {
        Self::Streamed {
            pieces: Vec::new(),
            capacity: Some(capacity),
            checksum: Arc::default(),
        }
    }

    /// Whether the buffer still holds every byte, so that a new put can start.
    pub(super) fn is_complete(&self) -> bool {
        !matches!(self, Self::Streamed { capacity: None, .. })
    }

    /// Replays from a verified replica from now on, if the buffer has overflowed.
    pub(super) fn fall_back_to(&mut self, put: &PutTask) {
        if let Self::Streamed {
            capacity: None,
            checksum,
            ..
        } = self
            && let Some(crc) = checksum.get()
        {
            *self = Self::Stored(Arc::clone(&put.backend.backend), put.key.clone(), *crc);
        }
    }

    /// Appends the next piece of the stream.
    pub(super) fn push(&mut self, piece: &Bytes) {
        let Self::Streamed { pieces, capacity, .. } = self else {
            return;
        };
        *capacity = capacity.and_then(|capacity| capacity.checked_sub(piece.len() as u64));
        match capacity {
            Some(_) => pieces.push(piece.clone()),
            None => pieces.clear(),
        }
    }

    /// Frees the buffer, as an overflow does. An empty one stays usable.
    pub(super) fn discard(&mut self) {
        if let Self::Streamed { pieces, capacity, .. } = self
            && !pieces.is_empty()
        {
            *capacity = None;
            pieces.clear();
        }
    }

    /// Sets the checksum against which the stream's puts are verified.
    pub(super) fn set_checksum(&self, crc: Crc64) {
        if let Self::Streamed { checksum, .. } = self {
            checksum.get_or_init(|| crc);
        }
    }

    /// Starts a put with the buffered bytes. For a stream, also returns the writer for the remaining bytes.
    pub(super) fn start(
        &self,
        destination: UnsentAttempt,
        memory: Arc<WriteMemory>,
        md5: Option<SharedMd5>,
    ) -> (PutTask, Option<BodyWriter>) {
        match self {
            Self::Whole(bytes, crc) => {
                let body = Body::from_bytes(bytes.clone()).with_md5(md5);
                let checksum = OnceLock::from(*crc);
                let put = |to: UnsentAttempt| async move { to.put_checked_by(body, &checksum).await };
                if bytes.len() as u64 <= LARGEST_HEDGED {
                    return (PutTask::start_timed(destination, memory, put), None);
                }
                (PutTask::start(destination, memory, put), None)
            }
            Self::Stored(backend, key, crc) => {
                let length = destination.attempt.stored;
                let body = copied(
                    Arc::clone(backend),
                    key.clone(),
                    length,
                    *crc,
                    memory.is_at_floor(),
                );
                let checksum = OnceLock::from(*crc);
                let put = |to: UnsentAttempt| async move { to.put_checked_by(body, &checksum).await };
                (PutTask::start(destination, memory, put), None)
            }
            Self::Streamed { pieces, checksum, .. } => {
                let (writer, body) = resumed(pieces.clone(), destination.attempt.stored);
                let body = body.with_md5(md5);
                let checksum = Arc::clone(checksum);
                let put = |to: UnsentAttempt| async move { to.put_checked_by(body, &checksum).await };
                (PutTask::start(destination, memory, put), Some(writer))
            }
        }
    }
}

fn copied(backend: Arc<dyn Backend>, key: BackendKey, length: u64, crc: Crc64, is_stepwise: bool) -> Body {
    let opened = stream::once(async move {
        if is_stepwise {
            return Ok(CheckedBody::stepwise(backend, key, length, crc));
        }
        CheckedBody::open_stored(&*backend, key, length, crc).await
    });
    let pieces = opened.map_ok(|body| {
        stream::try_unfold(body, |mut body| async move {
            body.next().await.map(|piece| piece.map(|piece| (piece, body)))
        })
    });
    Body::from_stream(length, pieces.try_flatten().err_into())
}

/// A body of `length` bytes that begins with `pieces`.
fn resumed(pieces: Vec<Bytes>, length: u64) -> (BodyWriter, Body) {
    let kept: u64 = pieces.iter().map(|piece| piece.len() as u64).sum();
    let (writer, rest) = Body::channel(length.saturating_sub(kept));
    if kept == 0 {
        return (writer, rest);
    }
    let all = stream::iter(pieces).map(Ok).chain(rest);
    (writer, Body::from_stream(length, all.err_into()))
}
