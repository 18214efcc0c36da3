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
///
/// A thread takes two queued MD5 lanes at once, and interleaves them. It never waits for a second lane.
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
        if raft_time::host::simulator().is_some() {
            return Ok(pool);
        }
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
        if raft_time::host::simulator().is_some() {
            while work.go_on() {}
            return;
        }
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
        let mut unfinished = [None, None];
        while let Some(turn) = self.next(unfinished) {
            unfinished = turn.hash();
        }
    }

    /// Moves `unfinished` to the back of the queue and waits for the work at the front.
    fn next(&self, unfinished: [Option<Arc<Work>>; 2]) -> Option<Turn> {
        let mut queue = self.queue.lock();
        queue.jobs.extend(unfinished.into_iter().flatten());
        loop {
            if let Some(turn) = queue.pop() {
                if !queue.jobs.is_empty() {
                    self.filled.notify_one();
                }
                return Some(turn);
            }
            if queue.closed {
                return None;
            }
            self.filled.wait(&mut queue);
        }
    }
}

impl Queue {
    fn pop(&mut self) -> Option<Turn> {
        let work = self.jobs.pop_front()?;
        let partner = if work.is_md5 {
            let position = self.jobs.iter().position(|other| other.is_md5);
            position.and_then(|position| self.jobs.remove(position))
        } else {
            None
        };
        Some(Turn { work, partner })
    }
}

/// The lanes that a thread hashes at once.
struct Turn {
    work: Arc<Work>,
    partner: Option<Arc<Work>>,
}

impl Turn {
    /// Returns the lanes that have pieces left.
    fn hash(self) -> [Option<Arc<Work>>; 2] {
        let Some(partner) = self.partner else {
            return [self.work.go_on().then_some(self.work), None];
        };
        let [has_more, partner_has_more] = self.work.go_on_with(&partner);
        [has_more.then_some(self.work), partner_has_more.then_some(partner)]
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Poll, Waker};

    use bytes::Bytes;

    use super::super::engine::Engine;
    use super::super::lane::Lane;
    use super::*;

    #[test]
    fn md5_lanes_share_a_turn() {
        let pool = HashPool {
            shared: Arc::default(),
        };
        let bytes: Bytes = (0..251).cycle().take(200_001).collect();
        let inputs = [(Engine::md5(), 0), (Engine::sha256(), 0), (Engine::md5(), 999)];
        let mut lanes = inputs.map(|(mut expected, start)| {
            let mut lane = Lane::new(expected.clone());
            lane.add(&bytes.slice(start..), &pool);
            expected.update(&bytes[start..]);
            (lane, expected)
        });
        let unfinished = pool.shared.next([None, None]).unwrap().hash();
        assert_eq!(unfinished.each_ref().map(Option::is_some), [true, false]);
        assert_eq!(pool.shared.queue.lock().jobs.len(), 1);

        // These pieces must follow the leftover of the longer batch.
        for (lane, expected) in &mut lanes {
            lane.add(&bytes, &pool);
            expected.update(&bytes);
        }
        let mut queue = pool.shared.queue.lock();
        queue.jobs.extend(unfinished.into_iter().flatten());
        queue.closed = true;
        drop(queue);
        pool.shared.run();
        for (mut lane, expected) in lanes {
            let hash = lane.poll_finish(&pool, &mut Context::from_waker(Waker::noop()));
            assert_eq!(hash, Poll::Ready(Ok(expected.finish())));
        }
    }
}
