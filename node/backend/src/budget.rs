//! Memory budget shared by all bodies in flight.
//!
//! Each body reserves its maximum memory use before its first byte is requested. A slow client therefore uses up
//! budget but cannot make the process run out of memory. A body that has started never waits for more budget, so
//! bodies cannot deadlock.

use std::iter::successors;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use tokio::sync::{Mutex, Notify};

use crate::body::CHANNEL_PIECES;

/// The piece size of a streamed file read.
pub(crate) const READ_PIECE: u64 = 256 << 10;

/// The number of pieces read ahead while the reader holds one. Overlaps disk and network I/O with at most three pieces
/// in memory per body.
pub(crate) const READ_AHEAD: usize = 2;

/// The total buffer memory of one streamed read.
const READ_BUFFERS: u64 = (READ_AHEAD as u64 + 1) * READ_PIECE;

/// Bytes collected before a file write is passed to a thread, within the memory that the body reserved in advance. Used
/// for slow bodies and under memory pressure.
pub(crate) const SMALL_BATCH: u64 = 128 << 10;

/// Maximum memory per put: one batch being written and one being collected. Each batch can exceed its size by one
/// piece.
const WRITE_BUFFERS: u64 = 2 * SMALL_BATCH;

/// A memory budget in bytes. Cheap to clone; clones share the budget.
///
/// Acquiring is lock-free while enough bytes are available. Otherwise callers wait in FIFO order, so that small bodies
/// cannot starve a large one.
#[derive(Debug, Clone)]
pub struct BodyMemory(Arc<Budget>);

/// A grant of bytes from a budget, released on drop.
#[derive(Debug)]
pub struct Taken {
    budget: Arc<Budget>,
    bytes: u64,
    /// The number of budgets charged, starting with `budget` and continuing through its parents.
    levels: usize,
}

#[derive(Debug)]
struct Budget {
    all: u64,
    free: AtomicU64,
    waiting: AtomicUsize,
    /// Held by the waiter at the head of the queue. The others wait for this lock in FIFO order.
    turn: Mutex<()>,
    freed: Notify,
    /// The parent budget, if this is a share.
    whole: Option<Arc<Self>>,
}

/// A guard that counts one waiter.
struct Waiting<'a>(&'a AtomicUsize);

/// The maximum memory that a streamed put uses in its channel and in the backend, for pieces of at most `piece` bytes.
#[must_use]
pub const fn streamed_put(piece: u64) -> u64 {
    CHANNEL_PIECES as u64 * piece + WRITE_BUFFERS + 2 * piece
}

/// The maximum memory used by a get that is longer than one buffer.
#[must_use]
pub const fn streamed_get() -> u64 {
    READ_BUFFERS
}

impl BodyMemory {
    /// Creates a budget of `bytes` bytes.
    #[must_use]
    pub fn new(bytes: u64) -> Self {
        Self::of(bytes, None)
    }

    /// Creates an unlimited budget.
    #[must_use]
    pub fn unbounded() -> Self {
        Self::new(u64::MAX)
    }

    /// Creates a child budget limited to `bytes`. Grants from it are also charged to this budget. A caller that waits
    /// for the child's limit does not block other users of this budget.
    #[must_use]
    pub fn share(&self, bytes: u64) -> Self {
        Self::of(bytes.min(self.0.all), Some(Arc::clone(&self.0)))
    }

    fn of(bytes: u64, whole: Option<Arc<Budget>>) -> Self {
        Self(Arc::new(Budget {
            all: bytes,
            free: AtomicU64::new(bytes),
            waiting: AtomicUsize::new(0),
            turn: Mutex::new(()),
            freed: Notify::new(),
            whole,
        }))
    }

    /// Acquires `bytes`, capped at the budget's size, waiting until they are available.
    pub async fn take(&self, bytes: u64) -> Taken {
        let mut taken = self.nothing_yet(bytes);
        for budget in self.0.levels() {
            budget.take(taken.bytes).await;
            taken.levels += 1;
        }
        taken
    }

    /// Acquires `bytes` if they are available and no caller is waiting. A request for zero bytes always succeeds.
    #[must_use]
    pub fn try_take(&self, bytes: u64) -> Option<Taken> {
        let mut taken = self.nothing_yet(bytes);
        for budget in self.0.levels() {
            if !budget.try_take(taken.bytes) {
                return None;
            }
            taken.levels += 1;
        }
        Some(taken)
    }

    /// The total size in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.0.all
    }

    /// The number of bytes currently granted.
    #[must_use]
    pub fn in_use(&self) -> u64 {
        self.0.all - self.0.free.load(Ordering::SeqCst)
    }

    fn nothing_yet(&self, bytes: u64) -> Taken {
        Taken {
            budget: Arc::clone(&self.0),
            bytes: bytes.min(self.0.all),
            levels: 0,
        }
    }
}

impl Taken {
    /// Holds the grant until the last slice of `bytes` is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        Bytes::from_owner(Attached { bytes, _taken: self })
    }
}

struct Attached {
    bytes: Bytes,
    _taken: Taken,
}

impl AsRef<[u8]> for Attached {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Budget {
    /// This budget, followed by its ancestors.
    fn levels(&self) -> impl Iterator<Item = &Self> {
        successors(Some(self), |budget| budget.whole.as_deref())
    }

    async fn take(&self, bytes: u64) {
        if self.try_take(bytes) {
            return;
        }
        let _waiting = Waiting::new(&self.waiting);
        let _turn = self.turn.lock().await;
        loop {
            // Listened for before it is looked, or what is given back in between would go unheard.
            let freed = self.freed.notified();
            if self.take_free(bytes) {
                return;
            }
            freed.await;
        }
    }

    fn try_take(&self, bytes: u64) -> bool {
        (bytes == 0 || self.waiting.load(Ordering::SeqCst) == 0) && self.take_free(bytes)
    }

    fn take_free(&self, bytes: u64) -> bool {
        self.free
            .try_update(Ordering::SeqCst, Ordering::SeqCst, |free| free.checked_sub(bytes))
            .is_ok()
    }

    fn give_back(&self, bytes: u64) {
        // Either this sees who waits, or they see what was given back here: both orders are total.
        self.free.fetch_add(bytes, Ordering::SeqCst);
        if self.waiting.load(Ordering::SeqCst) > 0 {
            self.freed.notify_one();
        }
    }
}

impl Taken {
    /// Splits the grant into `parts` grants that are released independently.
    pub fn split(mut self, parts: usize) -> impl Iterator<Item = Self> {
        let share = self.bytes / (parts.max(1) as u64);
        (0..parts).rev().map(move |left| {
            let bytes = if left == 0 { self.bytes } else { share };
            self.bytes -= bytes;
            Self {
                budget: Arc::clone(&self.budget),
                bytes,
                levels: self.levels,
            }
        })
    }
}

impl Drop for Taken {
    fn drop(&mut self) {
        if self.bytes > 0 {
            for budget in self.budget.levels().take(self.levels) {
                budget.give_back(self.bytes);
            }
        }
    }
}

impl<'a> Waiting<'a> {
    fn new(count: &'a AtomicUsize) -> Self {
        count.fetch_add(1, Ordering::SeqCst);
        Self(count)
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures_util::FutureExt;
    use tokio::time::timeout;

    use super::*;

    #[tokio::test]
    async fn whoever_finds_no_room_waits_and_is_not_overtaken_by_what_is_smaller() {
        let memory = BodyMemory::new(10);
        let eight = memory.take(8).await;
        assert_eq!(memory.in_use(), 8);
        let mut large = Box::pin(memory.take(5));
        assert!((&mut large).now_or_never().is_none());
        assert!(memory.try_take(1).is_none(), "overtakes who waits");
        let mut small = Box::pin(memory.take(1));
        assert!((&mut small).now_or_never().is_none());
        drop(eight);
        let large = large.now_or_never().expect("room");
        assert_eq!(memory.in_use(), 5);
        let small = small.now_or_never().expect("room");
        assert_eq!(memory.in_use(), 6);
        assert!(memory.try_take(4).is_some());
        drop((large, small));
        assert_eq!(memory.in_use(), 0);
    }

    #[tokio::test]
    async fn who_gives_up_waiting_holds_nobody_up() {
        let memory = BodyMemory::new(10);
        let all = memory.take(10).await;
        let mut first = Box::pin(memory.take(10));
        let mut second = Box::pin(memory.take(2));
        assert!((&mut first).now_or_never().is_none());
        assert!((&mut second).now_or_never().is_none());
        drop(first);
        drop(all);
        assert!((&mut second).now_or_never().is_some());
        assert!(memory.try_take(10).is_some(), "somebody still counts as waiting");
    }

    #[tokio::test]
    async fn more_than_there_is_is_all_there_is() {
        let memory = BodyMemory::new(10);
        let all = memory.take(11).await;
        assert_eq!(memory.in_use(), 10);
        drop(all);
        assert_eq!(memory.in_use(), 0);
        let _much = BodyMemory::unbounded().take(u64::MAX).await;
    }

    #[tokio::test]
    async fn who_has_used_up_a_share_waits_and_holds_up_nobody_else() {
        let memory = BodyMemory::new(10);
        let greedy = memory.share(6);
        let modest = memory.share(6);
        let all_of_it = greedy.take(8).await;
        assert_eq!((greedy.in_use(), memory.in_use()), (6, 6));
        assert!(greedy.try_take(1).is_none());
        let mut more = Box::pin(greedy.take(2));
        assert!((&mut more).now_or_never().is_none());
        let other = modest.try_take(3).expect("room for somebody else");
        // Of the whole there is too little now, which gives the share back what was taken from it.
        assert!(modest.try_take(2).is_none());
        assert_eq!((modest.in_use(), memory.in_use()), (3, 9));
        let mut waits = Box::pin(modest.take(2));
        assert!((&mut waits).now_or_never().is_none());
        drop(waits);
        assert_eq!((modest.in_use(), memory.in_use()), (3, 9));
        drop(all_of_it.split(2));
        let more = more.now_or_never().expect("its turn");
        assert_eq!((greedy.in_use(), memory.in_use()), (2, 5));
        drop((more, other));
        assert_eq!((greedy.in_use(), modest.in_use(), memory.in_use()), (0, 0, 0));
    }

    #[tokio::test]
    async fn parts_are_given_back_each_for_itself() {
        let memory = BodyMemory::new(100);
        let mut parts: Vec<Taken> = memory.take(10).await.split(3).collect();
        assert_eq!((parts.len(), memory.in_use()), (3, 10));
        for left in [7, 4, 0] {
            drop(parts.remove(0));
            assert_eq!(memory.in_use(), left);
        }
        drop(memory.take(10).await.split(3));
        assert_eq!(memory.in_use(), 0);
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 4)]
    async fn many_at_once_never_hold_more_than_there_is_and_all_get_their_turn() {
        let memory = BodyMemory::new(100);
        let held = Arc::new(AtomicU64::new(0));
        let takers = (0..64_u64).map(|number| {
            let memory = memory.clone();
            let held = Arc::clone(&held);
            tokio::spawn(async move {
                for round in 0..200 {
                    let bytes = 1 + (number * 31 + round * 17) % 60;
                    // Some give up in the middle.
                    if (number + round) % 5 == 0 {
                        let _ = timeout(Duration::from_micros(round % 50), memory.take(bytes)).await;
                        continue;
                    }
                    let taken = memory.take(bytes).await;
                    let now = held.fetch_add(bytes, Ordering::SeqCst) + bytes;
                    assert!(now <= 100, "{now} at once");
                    tokio::task::yield_now().await;
                    held.fetch_sub(bytes, Ordering::SeqCst);
                    drop(taken);
                }
            })
        });
        let all = futures_util::future::join_all(takers);
        for taker in timeout(Duration::from_secs(60), all)
            .await
            .expect("somebody waits for ever")
        {
            taker.unwrap();
        }
        assert_eq!(memory.in_use(), 0);
    }
}
