//! Computes one hash of one body on the hash pool, concurrently with reading.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use parking_lot::Mutex;

use super::engine::{Engine, Hash};
use super::pool::HashPool;

/// A hash that is computed on the pool, in order.
///
/// The body queues pieces, and a pool thread takes the whole queue each time it finishes a batch. It is not notified
/// between batches, which would cost as much time as the hashing.
#[derive(Debug)]
pub(super) struct Lane(Arc<Work>);

/// What a body and a thread of the pool share.
#[derive(Debug)]
pub(super) struct Work(Mutex<State>);

#[derive(Debug)]
struct State {
    /// `None` while a thread is hashing or the lane is in the pool's queue.
    engine: Option<Engine>,
    /// Whether work was submitted to the pool and has not finished.
    is_at_work: bool,
    waiting: Vec<Bytes>,
    waiting_bytes: usize,
    /// Wakes the body when it is waiting for queue capacity or for the result.
    waker: Option<Waker>,
}

/// The thread that had the hasher is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lost;

/// Work is submitted at this many queued bytes: 200 µs of MD5, against about 50 µs to wake a thread.
const BATCH: usize = 128 * 1024;
/// Work is also submitted at this many queued pieces, so that tiny ones do not pile up.
const BATCH_PIECES: usize = 64;
/// Reading pauses when this many bytes are queued behind those being hashed. The read-ahead keeps threads from waiting
/// for the network, and a body holds at most twice this amount.
const MAX_WAITING: usize = 256 * 1024;
const MAX_WAITING_PIECES: usize = 128;

impl Lane {
    pub(super) fn new(engine: Engine) -> Self {
        Self(Arc::new(Work(Mutex::new(State {
            engine: Some(engine),
            is_at_work: false,
            waiting: Vec::new(),
            waiting_bytes: 0,
            waker: None,
        }))))
    }

    /// Adds a piece without copying it. Call only after [`poll_ready`](Self::poll_ready) is ready.
    pub(super) fn add(&mut self, piece: &Bytes, pool: &HashPool) {
        let mut state = self.0.0.lock();
        state.waiting_bytes += piece.len();
        state.waiting.push(piece.clone());
        if state.waiting_bytes >= BATCH || state.waiting.len() >= BATCH_PIECES {
            self.ask(state, pool);
        }
    }

    /// Waits until another piece may be added.
    pub(super) fn poll_ready(&mut self, pool: &HashPool, cx: &mut Context<'_>) -> Poll<Result<(), Lost>> {
        let mut state = self.0.0.lock();
        if state.waiting_bytes < MAX_WAITING && state.waiting.len() < MAX_WAITING_PIECES {
            return Poll::Ready(Ok(()));
        }
        if state.is_lost() {
            return Poll::Ready(Err(Lost));
        }
        state.wait(cx);
        self.ask(state, pool);
        Poll::Pending
    }

    /// Hashes what is left and ends.
    pub(super) fn poll_finish(&mut self, pool: &HashPool, cx: &mut Context<'_>) -> Poll<Result<Hash, Lost>> {
        let mut state = self.0.0.lock();
        if state.is_lost() {
            return Poll::Ready(Err(Lost));
        }
        if !state.is_at_work
            && state.waiting.is_empty()
            && let Some(engine) = state.engine.take()
        {
            return Poll::Ready(Ok(engine.finish()));
        }
        state.wait(cx);
        self.ask(state, pool);
        Poll::Pending
    }

    /// Submits the lane to the pool, unless a thread already has it and will pick up the queued pieces.
    fn ask(&self, mut state: parking_lot::MutexGuard<'_, State>, pool: &HashPool) {
        if state.is_at_work {
            return;
        }
        state.is_at_work = true;
        drop(state);
        pool.submit(Arc::clone(&self.0));
    }
}

impl Drop for Lane {
    fn drop(&mut self) {
        // The result is no longer needed, so discard the queued pieces.
        let mut state = self.0.0.lock();
        state.waiting.clear();
        state.waiting_bytes = 0;
        state.waker = None;
    }
}

impl Work {
    /// Hashes the queued pieces. Returns whether more have arrived; if so, the thread resumes after serving other
    /// waiting lanes.
    pub(super) fn go_on(&self) -> bool {
        let mut state = self.0.lock();
        let Some(mut engine) = state.engine.take() else {
            return false;
        };
        let mut pieces = std::mem::take(&mut state.waiting);
        state.waiting_bytes = 0;
        // Wake the body now, so that it refills the queue while this batch is hashed.
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        let unfinished = Unfinished(self);
        for piece in pieces.drain(..) {
            engine.update(&piece);
        }
        std::mem::forget(unfinished);
        let mut state = self.0.lock();
        state.engine = Some(engine);
        if !state.waiting.is_empty() {
            return true;
        }
        // The allocation is used again.
        state.waiting = pieces;
        state.is_at_work = false;
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        false
    }
}

/// Notifies the body when the thread that has its hasher panics.
struct Unfinished<'a>(&'a Work);

impl Drop for Unfinished<'_> {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.is_at_work = false;
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl State {
    fn is_lost(&self) -> bool {
        self.engine.is_none() && !self.is_at_work
    }

    fn wait(&mut self, cx: &Context<'_>) {
        match &mut self.waker {
            Some(waker) => waker.clone_from(cx.waker()),
            waker => *waker = Some(cx.waker().clone()),
        }
    }
}
