//! Computes one hash of one body on the hash pool, concurrently with reading.

use std::collections::VecDeque;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf as _, Bytes};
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
pub(super) struct Work {
    state: Mutex<State>,
    pub(super) is_md5: bool,
}

#[derive(Debug)]
struct State {
    /// `None` while a thread is hashing or the lane is in the pool's queue.
    engine: Option<Engine>,
    /// Whether work was submitted to the pool and has not finished.
    is_at_work: bool,
    /// The rest of a batch whose partner was shorter. It is hashed before `waiting`.
    leftover: VecDeque<Bytes>,
    waiting: VecDeque<Bytes>,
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
        Self(Arc::new(Work {
            is_md5: matches!(engine, Engine::Md5(_)),
            state: Mutex::new(State {
                engine: Some(engine),
                is_at_work: false,
                leftover: VecDeque::new(),
                waiting: VecDeque::new(),
                waiting_bytes: 0,
                waker: None,
            }),
        }))
    }

    /// Adds a piece without copying it. Call only after [`poll_ready`](Self::poll_ready) is ready.
    pub(super) fn add(&mut self, piece: &Bytes, pool: &HashPool) {
        let mut state = self.0.state.lock();
        state.waiting_bytes += piece.len();
        state.waiting.push_back(piece.clone());
        if state.waiting_bytes >= BATCH || state.waiting.len() >= BATCH_PIECES {
            self.ask(state, pool);
        }
    }

    /// Hashes a piece on the calling thread, unless earlier pieces are outstanding. Returns whether it did.
    pub(super) fn try_hash_inline(&self, piece: &Bytes) -> bool {
        let mut state = self.0.state.lock();
        let is_idle = !state.is_at_work && state.waiting.is_empty();
        let Some(engine) = state.engine.as_mut().filter(|_| is_idle) else {
            return false;
        };
        engine.update(piece);
        true
    }

    /// Waits until another piece may be added.
    pub(super) fn poll_ready(&mut self, pool: &HashPool, cx: &mut Context<'_>) -> Poll<Result<(), Lost>> {
        let mut state = self.0.state.lock();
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
        ready!(self.poll_idle(pool, cx))?;
        let engine = self.0.state.lock().engine.take();
        Poll::Ready(engine.map(Engine::finish).ok_or(Lost))
    }

    /// Waits until every piece is hashed.
    pub(super) fn poll_idle(&mut self, pool: &HashPool, cx: &mut Context<'_>) -> Poll<Result<(), Lost>> {
        let mut state = self.0.state.lock();
        if state.is_lost() {
            return Poll::Ready(Err(Lost));
        }
        if !state.is_at_work && state.waiting.is_empty() {
            return Poll::Ready(Ok(()));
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
        let mut state = self.0.state.lock();
        state.leftover.clear();
        state.waiting.clear();
        state.waiting_bytes = 0;
        state.waker = None;
    }
}

impl Work {
    /// Hashes a batch. Returns whether pieces are left; if so, the lane must be queued again.
    pub(super) fn go_on(&self) -> bool {
        self.take_batch().is_some_and(Batch::hash)
    }

    /// Like [`go_on`](Self::go_on) for two MD5 lanes, until the shorter batch ends.
    pub(super) fn go_on_with(&self, other: &Self) -> [bool; 2] {
        let mut batches = [self.take_batch(), other.take_batch()];
        if let [Some(first), Some(second)] = &mut batches
            && let (Engine::Md5(ours), Engine::Md5(theirs)) = (&mut first.engine, &mut second.engine)
        {
            while let (Some(left), Some(right)) = (first.pieces.front_mut(), second.pieces.front_mut()) {
                let common = left.len().min(right.len());
                ours.update_pair(&left[..common], theirs, &right[..common]);
                left.advance(common);
                right.advance(common);
                first.pieces.pop_front_if(|piece| piece.is_empty());
                second.pieces.pop_front_if(|piece| piece.is_empty());
            }
        }
        batches.map(|batch| batch.is_some_and(Batch::put_back))
    }

    fn take_batch(&self) -> Option<Batch<'_>> {
        let mut state = self.state.lock();
        let mut batch = Batch {
            engine: state.engine.take()?,
            pieces: std::mem::take(&mut state.leftover),
            guard: Unfinished(self),
        };
        if !batch.pieces.is_empty() {
            return Some(batch);
        }
        std::mem::swap(&mut batch.pieces, &mut state.waiting);
        state.waiting_bytes = 0;
        // Wake the body now, so that it refills the queue while this batch is hashed.
        let waker = state.waker.take();
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
        Some(batch)
    }
}

/// The hasher and the pieces that a thread has taken from a lane.
struct Batch<'a> {
    engine: Engine,
    pieces: VecDeque<Bytes>,
    guard: Unfinished<'a>,
}

impl Batch<'_> {
    fn hash(mut self) -> bool {
        for piece in self.pieces.drain(..) {
            self.engine.update(&piece);
        }
        self.put_back()
    }

    /// Returns whether the lane has pieces left.
    fn put_back(self) -> bool {
        let work = self.guard.0;
        std::mem::forget(self.guard);
        let mut state = work.state.lock();
        state.engine = Some(self.engine);
        state.leftover = self.pieces;
        if !state.leftover.is_empty() || !state.waiting.is_empty() {
            return true;
        }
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
        let mut state = self.0.state.lock();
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
