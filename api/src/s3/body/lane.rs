//! Computes one hash of one body on the hash pool, concurrently with reading.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use parking_lot::Mutex;

use super::engine::{Engine, Hash};
use super::pool::HashPool;

/// A hash that is computed on the pool, in order.
///
/// The body adds pieces, and a thread of the pool takes all that wait whenever it has hashed those before: it is never
/// told to go on, which would cost it as much time as the pieces themselves.
#[derive(Debug)]
pub(super) struct Lane(Arc<Work>);

/// What a body and a thread of the pool share.
#[derive(Debug)]
pub(super) struct Work(Mutex<State>);

#[derive(Debug)]
struct State {
    /// Not here while a thread is at work, or the lane is in the queue of the pool.
    engine: Option<Engine>,
    /// Whether a thread has been asked for and has not ended.
    is_at_work: bool,
    waiting: Vec<Bytes>,
    waiting_bytes: usize,
    /// Of the body, when it waits for room or for the end.
    waker: Option<Waker>,
}

/// The thread that had the hasher is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Lost;

/// A thread is asked for at this many bytes: 200 µs of MD5, against some 50 µs until it has woken.
const BATCH: usize = 128 * 1024;
/// It is asked for at this many pieces too, so that tiny ones do not pile up.
const BATCH_PIECES: usize = 64;
/// A body is read on until this many bytes wait beside those being hashed: so the threads need not wait
/// for the network, and a body holds at most twice this.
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

    /// Adds a piece, without copying it. To be called once [`poll_ready`](Self::poll_ready) is.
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

    /// Asks for a thread, unless one is at work: that one takes what waits.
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
        // Nobody wants the result, so what waits need not be hashed.
        let mut state = self.0.0.lock();
        state.waiting.clear();
        state.waiting_bytes = 0;
        state.waker = None;
    }
}

impl Work {
    /// Hashes what waits. Whether more has come meanwhile: then the thread comes back, after others that wait for it.
    pub(super) fn go_on(&self) -> bool {
        let mut state = self.0.lock();
        let Some(mut engine) = state.engine.take() else {
            return false;
        };
        let mut pieces = std::mem::take(&mut state.waiting);
        state.waiting_bytes = 0;
        // There is room at once, and the next pieces come while these are hashed.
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

/// Tells the body when the thread that has its hasher panics.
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
