//! The threads that hash large bodies.

use std::collections::VecDeque;
use std::io;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::thread;

use parking_lot::{Condvar, Mutex};

use super::lane::Work;

/// A few threads that only hash.
///
/// A thread hashes one body's queued pieces and moves on, so a slow client ties up no thread, and any number of bodies
/// share one thread per core, round-robin. The runtime's blocking pool is meant for waiting: hundreds of CPU-bound
/// threads there would starve every other task in the process.
#[derive(Debug)]
pub(super) struct HashPool {
    shared: Arc<Shared>,
}

#[derive(Debug, Default)]
struct Shared {
    queue: Mutex<Queue>,
    filled: Condvar,
}

/// Holds at most one job per lane of an open body.
#[derive(Debug, Default)]
struct Queue {
    jobs: VecDeque<Arc<Work>>,
    closed: bool,
}

impl HashPool {
    /// Starts the threads; they end when the pool is dropped.
    pub(super) fn new(threads: NonZeroUsize) -> io::Result<Self> {
        let pool = Self {
            shared: Arc::new(Shared::default()),
        };
        for number in 0..threads.get() {
            let shared = Arc::clone(&pool.shared);
            thread::Builder::new()
                .name(format!("body-hash-{number}"))
                .spawn(move || shared.run())?;
        }
        Ok(pool)
    }

    /// Queues work for a pool thread.
    pub(super) fn submit(&self, work: Arc<Work>) {
        self.shared.queue.lock().jobs.push_back(work);
        self.shared.filled.notify_one();
    }
}

impl Drop for HashPool {
    fn drop(&mut self) {
        self.shared.queue.lock().closed = true;
        self.shared.filled.notify_all();
    }
}

impl Shared {
    fn run(&self) {
        while let Some(mut work) = self.next() {
            while work.go_on() {
                work = self.take_turns(work);
            }
        }
    }

    /// Moves `work` to the back of the queue and returns the work at the front.
    fn take_turns(&self, work: Arc<Work>) -> Arc<Work> {
        let mut queue = self.queue.lock();
        match queue.jobs.pop_front() {
            Some(next) => {
                queue.jobs.push_back(work);
                next
            }
            None => work,
        }
    }

    fn next(&self) -> Option<Arc<Work>> {
        let mut queue = self.queue.lock();
        loop {
            if let Some(job) = queue.jobs.pop_front() {
                return Some(job);
            }
            if queue.closed {
                return None;
            }
            self.filled.wait(&mut queue);
        }
    }
}
