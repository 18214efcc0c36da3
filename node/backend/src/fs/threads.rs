//! Bounded thread pool for the blocking I/O of one filesystem backend.
//!
//! A hung disk blocks every thread that accesses it, and a timeout cannot recover such a thread. With one pool per
//! backend, a hung disk exhausts only that pool and never delays another backend or a metadata query. A pool slot is
//! released by the thread when the I/O returns, not when the caller stops waiting.

use std::cell::Cell;
use std::collections::VecDeque;
use std::future::Future;
use std::mem;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};
use raft_time::Age as _;
use raft_types::BackendName;

use super::failure::Failure;
use crate::error::ErrorKind;

/// Maximum number of threads per backend. Disks gain nothing from more concurrency: further requests would only wait in
/// the disk's queue instead of this one.
pub(super) const THREADS: usize = 64;

/// If no thread has become free for this long, new work is rejected instead of queued, so that callers detect a hung
/// disk immediately instead of after their timeouts. Much longer than a healthy disk takes, even for an fsync behind a
/// full cache.
const STALLED: Duration = Duration::from_secs(5);

/// How long an idle thread is kept.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

thread_local! {
    static MAY_WAIT: Cell<bool> = const { Cell::new(false) };
}

/// A pool for blocking disk I/O. Threads start on demand and exit when idle.
#[derive(Debug)]
pub(super) struct Threads {
    shared: Arc<Shared>,
}

/// A handle to submitted work. Dropping it cancels work that has not started; running work completes.
pub(super) struct Step<T>(Option<Arc<dyn Awaited<T>>>);

/// A value whose drop may block on the disk, and which is therefore dropped on a pool thread.
pub(super) struct Held<T: Send + 'static> {
    value: Option<T>,
    threads: Option<Arc<Threads>>,
}

struct Shared {
    name: String,
    limits: Limits,
    pool: Mutex<Pool>,
    filled: Condvar,
}

#[derive(Debug, Clone, Copy)]
struct Limits {
    threads: usize,
    stalled: Duration,
    keep_alive: Duration,
}

/// The queue is bounded by `Limits::stalled` and by the number of requests that the node accepts.
struct Pool {
    queue: VecDeque<Arc<dyn Run>>,
    threads: usize,
    idle: usize,
    /// When a thread last started a job.
    stirred: Instant,
    closed: bool,
}

trait Run: Send + Sync {
    fn run(&self);
    fn refuse(&self);
}

trait Awaited<T>: Send + Sync {
    fn poll(&self, cx: &mut Context<'_>) -> Poll<Result<T, Failure>>;
    fn give_up(&self);
}

/// The single allocation of a step. Holds its work, its waker and then its result.
struct Job<W, T>(Mutex<State<W, T>>);

enum State<W, T> {
    Waiting(W, Option<Waker>),
    Running(Option<Waker>),
    Done(Result<T, Failure>),
    /// The step was cancelled, or its result was taken.
    Over,
}

impl Threads {
    /// Creates the pool for the named backend.
    pub(super) fn new(name: &BackendName) -> Arc<Self> {
        Self::with(
            name,
            Limits {
                threads: THREADS,
                stalled: STALLED,
                keep_alive: KEEP_ALIVE,
            },
        )
    }

    fn with(name: &BackendName, limits: Limits) -> Arc<Self> {
        let pool = Pool {
            queue: VecDeque::new(),
            threads: 0,
            idle: 0,
            stirred: raft_time::monotonic(),
            closed: false,
        };
        Arc::new(Self {
            shared: Arc::new(Shared {
                name: format!("disk-{}", name.as_str()),
                limits,
                pool: Mutex::new(pool),
                filled: Condvar::new(),
            }),
        })
    }

    /// Submits a step. It fails if all threads are hung.
    pub(super) fn step<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> Step<T> {
        let job = Arc::new(Job(Mutex::new(State::Waiting(work, None))));
        let queued = Shared::submit(&self.shared, Arc::clone(&job) as Arc<dyn Run>, Unless::Stalled);
        Step(queued.then_some(job as Arc<dyn Awaited<T>>))
    }

    /// Submits work that cannot be cancelled. It is dropped if all threads are hung.
    pub(super) fn spawn(&self, work: impl FnOnce() + Send + 'static) {
        let mut step = self.step(move || {
            work();
            Ok(())
        });
        step.0 = None;
    }

    /// Drops `value` on a pool thread. Queued even if the pool is stalled.
    fn drop_off(&self, value: impl Send + 'static) {
        if MAY_WAIT.get() {
            return drop(value);
        }
        let work = move || {
            drop(value);
            Ok(())
        };
        let job = Arc::new(Job(Mutex::new(State::Waiting(work, None))));
        Shared::submit(&self.shared, job, Unless::Never);
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        self.shared.pool.lock().closed = true;
        self.shared.filled.notify_all();
    }
}

/// When a job is rejected instead of queued.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Unless {
    Stalled,
    Never,
}

impl Shared {
    /// Queues a job and starts a thread if none is idle. Returns whether the job was queued.
    fn submit(shared: &Arc<Self>, job: Arc<dyn Run>, unless: Unless) -> bool {
        if let Some(simulator) = raft_time::host::simulator() {
            let work = move || {
                let could_wait = MAY_WAIT.replace(true);
                job.run();
                drop(job);
                MAY_WAIT.set(could_wait);
            };
            simulator.defer(&shared.name, Box::new(work));
            return true;
        }
        let mut pool = shared.pool.lock();
        if unless == Unless::Stalled && pool.is_stalled(shared.limits) {
            return false;
        }
        let taken = pool.idle > pool.queue.len();
        pool.queue.push_back(job);
        if taken {
            drop(pool);
            shared.filled.notify_one();
        } else if pool.threads < shared.limits.threads {
            pool.threads += 1;
            drop(pool);
            Self::start(shared);
        }
        true
    }

    fn start(shared: &Arc<Self>) {
        let of_thread = Arc::clone(shared);
        let started = thread::Builder::new()
            .name(shared.name.clone())
            .spawn(move || of_thread.run());
        let Err(error) = started else { return };
        tracing::error!(%error, threads = shared.name, "failed to start an I/O thread");
        let left_behind = {
            let mut pool = shared.pool.lock();
            pool.threads -= 1;
            // As long as there is one thread it comes to everything in its turn.
            if pool.threads == 0 {
                mem::take(&mut pool.queue)
            } else {
                VecDeque::new()
            }
        };
        // Also what was to be dropped here is dropped then: there is nobody left who could wait for it.
        for job in left_behind {
            job.refuse();
        }
    }

    fn run(&self) {
        MAY_WAIT.set(true);
        while let Some(job) = self.next() {
            job.run();
        }
    }

    /// The next job, or `None` if this thread should exit.
    fn next(&self) -> Option<Arc<dyn Run>> {
        let mut pool = self.pool.lock();
        loop {
            if let Some(job) = pool.queue.pop_front() {
                pool.stirred = raft_time::monotonic();
                return Some(job);
            }
            pool.idle += 1;
            let closed = pool.closed;
            let waited = !closed
                && !self
                    .filled
                    .wait_for(&mut pool, self.limits.keep_alive)
                    .timed_out();
            pool.idle -= 1;
            if !waited && pool.queue.is_empty() {
                pool.threads -= 1;
                return None;
            }
        }
    }
}

impl Pool {
    fn is_stalled(&self, limits: Limits) -> bool {
        self.idle == 0 && self.threads >= limits.threads && self.stirred.age() >= limits.stalled
    }
}

impl<W, T> Run for Job<W, T>
where
    W: FnOnce() -> Result<T, Failure> + Send,
    T: Send,
{
    fn run(&self) {
        let work = {
            let mut state = self.0.lock();
            match mem::replace(&mut *state, State::Over) {
                State::Waiting(work, waker) => {
                    *state = State::Running(waker);
                    work
                }
                State::Running(_) | State::Done(_) | State::Over => return,
            }
        };
        // A panic in a step is a defect that must not take the node down, nor a thread away.
        let outcome = catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
            tracing::error!("a filesystem backend I/O task panicked");
            Err(Failure::of(ErrorKind::Unavailable))
        });
        self.end(outcome);
    }

    fn refuse(&self) {
        self.end(Err(Failure::busy()));
    }
}

impl<W, T> Job<W, T> {
    fn end(&self, outcome: Result<T, Failure>) {
        let mut state = self.0.lock();
        let before = mem::replace(&mut *state, State::Over);
        let waker = match before {
            State::Waiting(_, waker) | State::Running(waker) => waker,
            // What nobody waits for any more ends here, where it may take its time.
            State::Done(_) | State::Over => return drop((state, outcome)),
        };
        *state = State::Done(outcome);
        drop(state);
        if let Some(waker) = waker {
            waker.wake();
        }
    }
}

impl<W: Send, T: Send> Awaited<T> for Job<W, T> {
    fn poll(&self, cx: &mut Context<'_>) -> Poll<Result<T, Failure>> {
        let mut state = self.0.lock();
        match &mut *state {
            State::Waiting(_, waker) | State::Running(waker) => {
                if !waker.as_ref().is_some_and(|known| known.will_wake(cx.waker())) {
                    *waker = Some(cx.waker().clone());
                }
                return Poll::Pending;
            }
            State::Done(_) | State::Over => {}
        }
        match mem::replace(&mut *state, State::Over) {
            State::Done(outcome) => Poll::Ready(outcome),
            _ => Poll::Ready(Err(Failure::of(ErrorKind::Unavailable))),
        }
    }

    fn give_up(&self) {
        let before = mem::replace(&mut *self.0.lock(), State::Over);
        // Not under the lock: dropping what it holds may queue something.
        drop(before);
    }
}

impl<T> Future for Step<T> {
    type Output = Result<T, Failure>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        match &self.0 {
            Some(job) => job.poll(cx),
            None => Poll::Ready(Err(Failure::busy())),
        }
    }
}

impl<T> Drop for Step<T> {
    fn drop(&mut self) {
        if let Some(job) = &self.0 {
            job.give_up();
        }
    }
}

impl<T: Send + 'static> Held<T> {
    /// Wraps a value that must be dropped on one of `threads`.
    pub(super) fn new(value: T, threads: &Arc<Threads>) -> Self {
        Self {
            value: Some(value),
            threads: Some(Arc::clone(threads)),
        }
    }

    /// Wraps a value whose drop never blocks.
    pub(super) fn lightly(value: T) -> Self {
        Self {
            value: Some(value),
            threads: None,
        }
    }

    /// The value, or `None` once it has been taken.
    pub(super) fn get(&self) -> Option<&T> {
        self.value.as_ref()
    }

    /// Takes the value. Call this only on a thread that may block.
    pub(super) fn take(mut self) -> Option<T> {
        self.value.take()
    }
}

impl<T: Send + 'static> Drop for Held<T> {
    fn drop(&mut self) {
        if let (Some(value), Some(threads)) = (self.value.take(), &self.threads) {
            threads.drop_off(value);
        }
    }
}

impl std::fmt::Debug for Shared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Shared")
            .field("name", &self.name)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use cluster_tests_kit::wait::{SOON, soon, until_true};
    use futures_util::FutureExt;

    use super::*;

    const PATIENT: Limits = Limits {
        threads: 3,
        stalled: SOON,
        keep_alive: SOON,
    };

    fn threads(limits: Limits) -> Arc<Threads> {
        Threads::with(&BackendName::new("b").unwrap(), limits)
    }

    /// Steps that hang until the sender is dropped; returns once all of them do.
    fn hang(threads: &Threads, number: usize) -> (mpsc::Sender<()>, Vec<Step<()>>) {
        let (release, hangs) = mpsc::channel::<()>();
        let hangs = Arc::new(Mutex::new(hangs));
        let (begun, began) = mpsc::channel();
        let steps = (0..number)
            .map(|_| {
                let hangs = Arc::clone(&hangs);
                let begun = begun.clone();
                threads.step(move || {
                    begun.send(()).unwrap();
                    let _ = hangs.lock().recv();
                    Ok(())
                })
            })
            .collect();
        for _ in 0..number {
            began.recv_timeout(SOON).unwrap();
        }
        (release, steps)
    }

    #[tokio::test]
    async fn hung_thread_keeps_its_slot_after_cancellation() {
        let threads = threads(PATIENT);
        let (release, hanging) = hang(&threads, PATIENT.threads);
        drop(hanging);
        let mut waits = threads.step(|| Ok(7));
        assert!((&mut waits).now_or_never().is_none());
        assert_eq!(threads.shared.pool.lock().threads, PATIENT.threads);
        drop(release);
        assert_eq!(soon(waits).await.unwrap(), 7);
    }

    #[tokio::test]
    async fn whoever_comes_while_every_thread_hangs_is_refused_at_once() {
        let threads = threads(PATIENT);
        let let_time_pass = || threads.shared.pool.lock().stirred -= PATIENT.stalled;
        let (release, hanging) = hang(&threads, PATIENT.threads - 1);
        // One that is free is enough.
        let_time_pass();
        soon(threads.step(|| Ok(()))).await.unwrap();
        let (more, last) = hang(&threads, 1);
        let queued = threads.step(|| Ok(1));
        let_time_pass();
        let refused = threads.step(|| Ok(2));
        let failure = refused.now_or_never().expect("at once").unwrap_err();
        assert!(format!("{failure:?}").contains("Throttled"), "{failure:?}");
        drop((release, more));
        assert_eq!(soon(queued).await.unwrap(), 1);
        assert_eq!(soon(threads.step(|| Ok(3))).await.unwrap(), 3);
        for step in hanging.into_iter().chain(last) {
            soon(step).await.unwrap();
        }
    }

    #[tokio::test]
    async fn a_step_that_is_dropped_before_it_begins_never_does() {
        let threads = threads(PATIENT);
        let (release, hanging) = hang(&threads, PATIENT.threads);
        let (say, said) = mpsc::channel::<()>();
        drop(threads.step(move || {
            say.send(()).unwrap();
            Ok(())
        }));
        // Its work is gone, so that nothing it held waits on.
        assert_eq!(said.try_recv(), Err(mpsc::TryRecvError::Disconnected));
        drop((release, hanging));
        soon(threads.step(|| Ok(()))).await.unwrap();
    }

    #[tokio::test]
    async fn what_may_wait_when_it_is_dropped_is_dropped_on_a_thread_that_may() {
        struct Says(mpsc::Sender<bool>);
        impl Drop for Says {
            fn drop(&mut self) {
                let _ = self.0.send(MAY_WAIT.get());
            }
        }
        let threads = threads(PATIENT);
        let (say, said) = mpsc::channel();
        let heard = || said.recv_timeout(SOON).unwrap();
        let held = || Held::new(Says(say.clone()), &threads);
        drop(held());
        assert!(heard());
        // Within a step that never began, and as the outcome of one that nobody looked at.
        let (release, hanging) = hang(&threads, PATIENT.threads);
        let within = held();
        drop(threads.step(move || {
            drop(within);
            Ok(())
        }));
        assert_eq!(said.try_recv(), Err(mpsc::TryRecvError::Empty), "dropped here");
        drop((release, hanging));
        assert!(heard());
        let outcome = held();
        let step = threads.step(move || Ok(outcome));
        soon(threads.step(|| Ok(()))).await.unwrap();
        drop(step);
        assert!(heard());
        drop(Held::lightly(Says(say.clone())));
        assert!(!heard());
    }

    #[tokio::test]
    async fn a_panic_ends_its_step_and_no_thread() {
        let threads = threads(Limits {
            threads: 1,
            ..PATIENT
        });
        let panics = threads.step(|| -> Result<(), Failure> { panic!("a step panics, as it was told to") });
        assert!(soon(panics).await.is_err());
        assert_eq!(soon(threads.step(|| Ok(5))).await.unwrap(), 5);
        assert_eq!(threads.shared.pool.lock().threads, 1);
    }

    #[tokio::test]
    async fn threads_end_when_there_is_no_work_and_when_nobody_can_give_them_any() {
        let idle = threads(Limits {
            keep_alive: Duration::from_millis(1),
            ..PATIENT
        });
        soon(idle.step(|| Ok(()))).await.unwrap();
        gone(&idle.shared).await;
        soon(idle.step(|| Ok(()))).await.unwrap();

        let dropped = threads(PATIENT);
        soon(dropped.step(|| Ok(()))).await.unwrap();
        let shared = Arc::clone(&dropped.shared);
        drop(dropped);
        gone(&shared).await;
    }

    async fn gone(shared: &Shared) {
        until_true("the exit of all threads", SOON, || {
            shared.pool.lock().threads == 0
        })
        .await;
    }
}
