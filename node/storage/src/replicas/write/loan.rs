//! Memory that a body borrows while its client is fast (ADR 73). Nothing ever waits for it.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use api_s3::port::{BodyError, VerifiedBody};
use bytes::Bytes;
use node_backend::{BodyMemory, Taken};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::failover_memory::FailoverMemory;
use super::parallel::BlobBuffers;

/// A fast client transfers this many bytes before the node has waited [`PERIOD`] for it.
const FAST_BYTES: usize = 1 << 20;
const PERIOD: Duration = Duration::from_secs(1);

/// Loans are extended only within one part in this many of the pool. A busier node has no idle core to gain from.
const EXTENSION_SHARE: u64 = 8;

/// Only waits for the client count against a loan, because a write needs its replay buffer most when a disk is slow.
#[derive(Debug)]
pub(crate) struct MemoryLoan {
    /// Limits the sum of all loans.
    pool: BodyMemory,
    /// The user's share of the budget.
    share: BodyMemory,
    bytes: u64,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    held: Option<[Taken; 2]>,
    extension: Option<[Taken; 2]>,
    transferred: usize,
    waited: Duration,
    waiting_since: Option<Instant>,
}

impl MemoryLoan {
    /// Borrows `bytes` at once if they are free.
    pub(crate) fn new(pool: BodyMemory, share: BodyMemory, bytes: u64) -> Self {
        let loan = Self {
            pool,
            share,
            bytes,
            state: Mutex::default(),
        };
        loan.state.lock().held = loan.try_take(bytes);
        loan
    }

    fn try_take(&self, bytes: u64) -> Option<[Taken; 2]> {
        Some([self.pool.try_take(bytes)?, self.share.try_take(bytes)?])
    }

    /// Adds `bytes` to a held loan, once, until it is repaid. Returns whether it has them.
    pub(crate) fn extend(&self, bytes: u64) -> bool {
        let mut state = self.state.lock();
        let is_plentiful = self.pool.in_use() + bytes <= self.pool.size() / EXTENSION_SHARE;
        if state.held.is_some() && state.extension.is_none() && is_plentiful {
            state.extension = self.try_take(bytes);
        }
        state.extension.is_some()
    }

    pub(crate) fn is_held(&self) -> bool {
        self.state.lock().held.is_some()
    }

    /// Starts a wait for the client.
    pub(crate) fn begin_wait(&self) {
        self.state.lock().waiting_since = Some(Instant::now());
    }

    /// Ends a wait in which the client transferred `bytes`. Borrows again if it has become fast.
    pub(crate) fn end_wait(&self, bytes: usize) {
        let mut state = self.state.lock();
        state.waited = state.total_wait();
        state.waiting_since = None;
        state.transferred += bytes;
        if state.transferred >= FAST_BYTES {
            if state.held.is_none() && state.waited < PERIOD {
                state.held = self.try_take(self.bytes);
            }
            state.transferred = 0;
            state.waited = Duration::ZERO;
        }
    }

    /// How much longer the client may be waited for before the loan is due; `None` if it is not held.
    pub(crate) fn time_left(&self) -> Option<Duration> {
        let state = self.state.lock();
        state.held.as_ref()?;
        Some(PERIOD.saturating_sub(state.total_wait()))
    }

    /// The caller must free the buffers that the loan paid for.
    pub(crate) fn repay(&self) {
        let mut state = self.state.lock();
        state.held = None;
        state.extension = None;
    }
}

impl State {
    fn total_wait(&self) -> Duration {
        self.waited + self.waiting_since.map_or(Duration::ZERO, |since| since.elapsed())
    }
}

/// The memory of one write. Its puts share it, because they can outlive the request.
#[derive(Debug)]
pub struct WriteMemory {
    pub(crate) _reserved: Arc<Taken>,
    /// `None` if the reservation covers the worst case.
    pub(crate) loan: Option<MemoryLoan>,
    /// `None` if the reservation covers puts to providers.
    pub(crate) failover: Option<FailoverMemory>,
    /// Set if the body is cut into blobs that are sent in parallel.
    pub(crate) parallel: Option<Box<BlobBuffers>>,
}

impl WriteMemory {
    /// Waits for the client's next piece. If that takes too long, repays the loan and calls `free_buffers`.
    pub(crate) async fn receive<B: VerifiedBody>(
        &self,
        body: &mut B,
        free_buffers: impl FnOnce() + Send,
    ) -> Result<Option<Bytes>, BodyError> {
        let Some(loan) = &self.loan else {
            return body.next().await;
        };
        body.allow_read_ahead(loan.is_held());
        loan.begin_wait();
        let mut next = pin!(body.next());
        let timely = match loan.time_left() {
            Some(left) => timeout(left, &mut next).await.ok(),
            None => None,
        };
        let piece = match timely {
            Some(piece) => piece?,
            None => {
                loan.repay();
                free_buffers();
                next.await?
            }
        };
        loan.end_wait(piece.as_ref().map_or(0, Bytes::len));
        Ok(piece)
    }

    /// Whether the write must do without its loan.
    pub(super) fn is_at_floor(&self) -> bool {
        self.loan.as_ref().is_some_and(|loan| !loan.is_held())
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::advance;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_loan_follows_the_speed_of_its_client() {
        let pool = BodyMemory::new(10);
        let share = BodyMemory::new(100);
        let loan = MemoryLoan::new(pool.clone(), share.clone(), 6);
        assert!(!MemoryLoan::new(pool, share.clone(), 6).is_held());
        assert_eq!(share.in_use(), 6);

        assert!(!loan.extend(1), "the pool is busy");

        advance(10 * PERIOD).await;
        assert_eq!(loan.time_left(), Some(PERIOD), "a wait for a disk was counted");
        for _ in 0..4 {
            loan.begin_wait();
            advance(PERIOD / 4).await;
            loan.end_wait(4_096);
        }
        assert_eq!(loan.time_left(), Some(Duration::ZERO));
        loan.repay();

        loan.end_wait(FAST_BYTES);
        assert_eq!(share.in_use(), 0);
        loan.end_wait(FAST_BYTES);
        assert_eq!(share.in_use(), 6);
    }
}
