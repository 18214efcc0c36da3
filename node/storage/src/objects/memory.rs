//! The memory budget for bodies. A request reserves its share before it reads or sends any data.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use api_s3::port::Error;
use bytes::Bytes;
use node_backend::{BodyMemory, Taken};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::replicas::{MemoryLoan, MemoryShare};

/// How long a request waits for memory before it gets SlowDown: long enough for a burst of short requests to finish,
/// short enough not to keep a client waiting in vain.
const LONGEST_WAIT: Duration = Duration::from_secs(5);

/// The response to a request that finds a resource of this node exhausted.
pub(super) const SLOW_DOWN: Error = Error::SlowDown {
    retry_after: Duration::from_secs(1),
};

/// The most that one user must leave to the others: the floors of 512 downloads.
const MOST_LEFT_TO_OTHERS: u64 = 128 << 20;

/// A piece up to this many bytes that is on its way to its client is not counted any more: the connection
/// that carries it has as much in buffers of its own.
const UNCOUNTED: usize = 16 << 10;

/// The least memory for loans, if the budget allows: about 55 uploads or 200 downloads at full speed.
const MIN_LOANS: u64 = 192 << 20;

/// How long `status` reports a refusal.
const REPORTED_FOR: Duration = Duration::from_secs(60);

/// The memory of all bodies under way on this node, and how long one waits for some.
#[derive(Debug, Clone)]
pub struct BodyBudget {
    memory: BodyMemory,
    /// What each user may have of it. There are no more than the configuration has named since the start.
    shares: Arc<Mutex<HashMap<Arc<str>, BodyMemory>>>,
    loans: BodyMemory,
    last_refusal: Arc<Mutex<Option<Instant>>>,
    wait: Duration,
}

/// What one user may have of it.
#[derive(Debug, Clone)]
pub struct UserBudget {
    /// Whether the caller has reserved what [`take`](Self::take) would wait for. Spare memory is still counted.
    pub(super) is_prepaid: bool,
    pub(super) share: MemoryShare,
    /// The budget of all users.
    whole: BodyMemory,
    loans: BodyMemory,
}

impl BodyBudget {
    pub fn new(memory: BodyMemory) -> Self {
        let size = memory.size();
        Self {
            memory,
            loans: BodyMemory::new((size / 6).max(MIN_LOANS).min(size / 2)),
            last_refusal: Arc::default(),
            shares: Arc::default(),
            wait: LONGEST_WAIT,
        }
    }

    /// The problem for `status`, if a request was refused recently.
    pub fn problem(&self) -> Option<String> {
        let refused = (*self.last_refusal.lock())?;
        let mebibytes = self.memory.size() >> 20;
        (refused.elapsed() < REPORTED_FOR).then(|| {
            format!(
                "requests got SlowDown in the last minute because server.body_memory ({mebibytes} MiB), or one user's \
                 share of it, was in use; raise it or add a node"
            )
        })
    }

    /// Lets a test wait for as long as it says.
    #[cfg(test)]
    pub fn waiting(self, wait: Duration) -> Self {
        Self { wait, ..self }
    }

    /// Takes `bytes` for a user only if half of the whole budget stays free.
    pub(super) fn take_spare(&self, user: &Arc<str>, bytes: u64) -> Option<Taken> {
        let is_spare = self.memory.in_use() + bytes <= self.memory.size() / 2;
        is_spare.then(|| self.of(user).share.memory.try_take(bytes))?
    }

    /// Like [`take_spare`](Self::take_spare), for a background job, which has no user's share.
    pub(crate) fn take_spare_for_job(&self, bytes: u64) -> Option<Taken> {
        let is_spare = self.memory.in_use() + bytes <= self.memory.size() / 2;
        is_spare.then(|| self.memory.try_take(bytes))?
    }

    /// Takes `bytes` for a user only if a third of the whole budget stays free. That is less than
    /// [`take_spare`](Self::take_spare) leaves, so replay buffers alone do not prevent compression.
    pub(super) fn take_for_compression(&self, user: &Arc<str>, bytes: u64) -> Option<Taken> {
        let is_free = self.memory.in_use() + bytes <= self.memory.size() / 3 * 2;
        is_free.then(|| self.of(user).share.memory.try_take(bytes))?
    }

    /// Takes `bytes` for a user only if two thirds of the whole budget stay free.
    pub fn take_for_read_ahead(&self, user: &Arc<str>, bytes: u64) -> Option<Taken> {
        self.of(user).take_for_read_ahead(bytes)
    }

    /// What a user may have of it.
    pub(super) fn of(&self, user: &Arc<str>) -> UserBudget {
        let mut shares = self.shares.lock();
        let memory = match shares.get(user) {
            Some(share) => share.clone(),
            None => {
                let share = self.memory.share(share_of(self.memory.size()));
                shares.insert(Arc::clone(user), share.clone());
                share
            }
        };
        UserBudget {
            is_prepaid: false,
            share: MemoryShare {
                memory,
                last_refusal: Arc::clone(&self.last_refusal),
                wait: self.wait,
            },
            whole: self.memory.clone(),
            loans: self.loans.clone(),
        }
    }

    pub(crate) fn size(&self) -> u64 {
        self.memory.size()
    }

    /// Bytes that are taken.
    pub fn in_use(&self) -> u64 {
        self.memory.in_use()
    }
}

/// One user's limit: three quarters of the budget or more. A lone user loses little, and a user with stalled uploads or
/// downloads cannot starve the others.
fn share_of(all: u64) -> u64 {
    all - (all / 4).min(MOST_LEFT_TO_OTHERS)
}

impl UserBudget {
    /// A loan of `bytes` for a body that has its floor.
    pub(super) fn loan(&self, bytes: u64) -> MemoryLoan {
        MemoryLoan::new(self.loans.clone(), self.share.memory.clone(), bytes)
    }

    /// Takes `bytes` only if half of this share stays free.
    pub(super) fn take_spare(&self, bytes: u64) -> Option<Taken> {
        let memory = &self.share.memory;
        (memory.in_use() + bytes <= memory.size() / 2).then(|| memory.try_take(bytes))?
    }

    /// Takes `bytes` only if half of the whole budget stays free, so that several users cannot fill it together.
    pub(super) fn take_spare_of_all(&self, bytes: u64) -> Option<Taken> {
        let is_spare = self.whole.in_use() + bytes <= self.whole.size() / 2;
        is_spare.then(|| self.share.memory.try_take(bytes))?
    }

    /// Takes `bytes` only if two thirds of the whole budget stay free, so that read-ahead alone does not prevent the
    /// other uses of spare memory.
    pub(super) fn take_for_read_ahead(&self, bytes: u64) -> Option<Taken> {
        let is_spare = self.whole.in_use() + bytes <= self.whole.size() / 3;
        is_spare.then(|| self.share.memory.try_take(bytes))?
    }

    /// Takes so many bytes.
    ///
    /// # Errors
    /// [`Error::SlowDown`] when they are held for too long by others, or by other requests of this user.
    pub(super) async fn take(&self, bytes: u64) -> Result<Taken, Error> {
        let bytes = if self.is_prepaid { 0 } else { bytes };
        self.share.take(bytes).await.ok_or(SLOW_DOWN)
    }
}

/// Ties the memory of an answer to its last bytes: they may wait long for a client that takes nothing.
pub(super) fn held_by(bytes: Bytes, taken: Option<Taken>) -> Bytes {
    match taken {
        Some(taken) if bytes.len() > UNCOUNTED => taken.attach(bytes),
        _ => bytes,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn last_bytes_that_wait_for_their_client_hold_their_memory() {
        let memory = BodyMemory::new(1 << 20);
        for (length, counted) in [(UNCOUNTED, false), (UNCOUNTED + 1, true)] {
            let bytes = held_by(Bytes::from(vec![7; length]), memory.try_take(1 << 19));
            assert_eq!(memory.in_use() > 0, counted);
            let part = bytes.slice(1..);
            drop(bytes);
            assert_eq!(memory.in_use() > 0, counted, "a part of them still waits");
            assert!(part.iter().all(|byte| *byte == 7));
            drop(part);
            assert_eq!(memory.in_use(), 0);
        }
    }
}
