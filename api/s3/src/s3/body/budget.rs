//! The memory budget for buffering signed chunks until they are complete.

use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use raft_trace::requester::{Exhausted, Requester};
use raft_trace::shares::{Permit, Shares};
use raft_trace::timings::{Cause, wait_for};
use tokio::time::timeout;

use super::chunked::MAX_SIGNED_CHUNK;
use crate::port::BodyError;

/// How long an upload waits for the memory of its first chunk before it gets SlowDown. Later chunks wait for their
/// turn, because a refusal would waste what was sent, and each chunk holds its memory for a limited time.
const FIRST_WAIT: Duration = Duration::from_secs(5);

/// The memory budget for signed chunks, shared by all bodies.
///
/// A chunk reserves its declared size before its first byte is buffered, and releases it once consumed. No body holds
/// memory while it waits for more, so bodies cannot deadlock.
#[derive(Debug, Clone)]
pub(super) struct ChunkMemory {
    kibibytes: Arc<Shares>,
}

/// Memory taken from the budget, given back when dropped. None for a chunk too small to count.
#[derive(Debug)]
pub(super) struct Reserved {
    permit: Option<Permit>,
}

/// A pending reservation.
pub(super) struct Reservation {
    waiting: Option<Waiting>,
    requester: Requester,
    has_begun: bool,
}

type Waiting = Pin<Box<dyn Future<Output = Option<Permit>> + Send>>;

/// Chunks up to this many bytes are not counted: a connection's buffers hold as much anyway, and the
/// usual chunk of 64 KiB then touches no shared counter.
const UNCOUNTED: u64 = 64 * 1024;

impl Reserved {
    /// Whether this counts against the budget, and so may block other bodies.
    pub(super) const fn counts(&self) -> bool {
        self.permit.is_some()
    }
}

impl ChunkMemory {
    /// A budget of `bytes` bytes; at least one chunk of the largest size always fits.
    pub(super) fn new(bytes: u64) -> Self {
        Self {
            kibibytes: Arc::new(Shares::new(bytes.max(MAX_SIGNED_CHUNK) / 1024)),
        }
    }
}

impl Reservation {
    /// For the body of the current request, which another task may read.
    pub(super) fn for_current_request() -> Self {
        Self {
            waiting: None,
            requester: Requester::current(),
            has_begun: false,
        }
    }

    /// Waits in FIFO order until `bytes`, at most [`MAX_SIGNED_CHUNK`], are free within the user's share.
    pub(super) fn poll(
        &mut self,
        memory: &ChunkMemory,
        bytes: u64,
        cx: &mut Context<'_>,
    ) -> Poll<Result<Reserved, BodyError>> {
        if bytes <= UNCOUNTED {
            return Poll::Ready(Ok(Reserved { permit: None }));
        }
        let waiting = self.waiting.get_or_insert_with(|| {
            let shares = Arc::clone(&memory.kibibytes);
            let user = self.requester.user();
            let may_refuse = user.is_some() && !self.has_begun;
            Box::pin(async move {
                let _timer = wait_for(Cause::Memory);
                let taking = shares.take(user.as_ref(), bytes.min(MAX_SIGNED_CHUNK).div_ceil(1024));
                if may_refuse {
                    timeout(FIRST_WAIT, taking).await.ok()
                } else {
                    Some(taking.await)
                }
            })
        });
        let permit = ready!(waiting.as_mut().poll(cx));
        self.waiting = None;
        self.has_begun = true;
        if permit.is_none() {
            self.requester.refuse(Exhausted::SignedChunks);
            return Poll::Ready(Err(BodyError::TimedOut));
        }
        Poll::Ready(Ok(Reserved { permit }))
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reservation")
            .field("waiting", &self.waiting.is_some())
            .finish()
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    async fn reserve(memory: &ChunkMemory, user: &str) -> Result<Reserved, Option<Exhausted>> {
        let requester = Requester::new(None, Duration::ZERO);
        requester.set_user(user.into());
        let mut reservation = requester.clone().sync_scope(Reservation::for_current_request);
        let reserved = poll_fn(|cx| reservation.poll(memory, MAX_SIGNED_CHUNK, cx)).await;
        reserved.map_err(|_| requester.refusal())
    }

    #[tokio::test(start_paused = true)]
    async fn stalled_chunks_leave_memory_to_other_users() {
        let memory = ChunkMemory::new(2 * MAX_SIGNED_CHUNK);
        let _stalled = reserve(&memory, "ann").await.unwrap();
        let (own, other) = tokio::join!(reserve(&memory, "ann"), reserve(&memory, "bob"));
        assert_eq!(own.unwrap_err(), Some(Exhausted::SignedChunks));
        assert!(other.unwrap().counts());
    }
}
