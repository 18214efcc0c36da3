//! Slow disks (ADR 62). A request that waits for a disk only raises a suspicion, because every disk may be busy. The
//! `disks` job then compares it with the others, and requests leave it once that has found a fault.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::poll;
use parking_lot::Mutex;
use raft_types::BackendName;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::replicas::Backends;

/// How long a request waits before it suspects the disk.
const SUSPECT_AFTER: Duration = Duration::from_millis(500);

/// The wait that each transferred byte excuses: 20 MB/s.
const ALLOWANCE_PER_BYTE: Duration = Duration::from_nanos(50);

/// How often a waiting request checks for a fault.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum DiskFault {
    Slow,
    Hung,
    /// No connection to its node can be opened.
    Unreachable,
    Failing(String),
}

/// What this node knows of one disk. A provider never has a fault here.
#[derive(Debug, Default)]
pub(crate) struct DiskCondition {
    is_suspected: AtomicBool,
    /// Wakes the `disks` job. Set when the disk is attached.
    suspicions: OnceLock<Arc<Notify>>,
    /// With the time at which it was last confirmed.
    fault: Mutex<Option<(DiskFault, Instant)>>,
}

impl DiskCondition {
    /// Requests a comparison, and returns whether one has found a fault.
    pub(crate) fn suspect(&self) -> bool {
        self.is_suspected.store(true, Ordering::Relaxed);
        if let Some(suspicions) = self.suspicions.get() {
            suspicions.notify_one();
        }
        self.has_fault()
    }

    /// Notifies `suspicions` of every later suspicion.
    pub(crate) fn report_to(&self, suspicions: &Arc<Notify>) {
        self.suspicions.get_or_init(|| Arc::clone(suspicions));
    }

    pub(crate) fn take_suspicion(&self) -> bool {
        self.is_suspected.swap(false, Ordering::Relaxed)
    }

    pub(crate) fn has_fault(&self) -> bool {
        self.fault.lock().is_some()
    }

    pub(crate) fn set_fault(&self, fault: Option<DiskFault>) {
        *self.fault.lock() = fault.map(|fault| (fault, Instant::now()));
    }

    /// Whether requests wait for the disk instead of failing.
    pub(super) fn is_stalling(&self) -> bool {
        matches!(*self.fault.lock(), Some((DiskFault::Slow | DiskFault::Hung, _)))
    }

    pub(crate) fn was_unreachable_after(&self, time: Instant) -> bool {
        matches!(*self.fault.lock(), Some((DiskFault::Unreachable, found)) if found > time)
    }

    /// Completes if a request that starts now should stop waiting for this disk.
    pub(crate) async fn until_slow(&self) {
        StallTimer::default()
            .unless(|| self.suspect(), std::future::pending::<()>())
            .await;
    }
}

/// The time that one request has waited for a disk, beyond what its bytes excuse.
#[derive(Debug, Default)]
pub(crate) struct StallTimer(Duration);

impl StallTimer {
    pub(crate) fn add(&mut self, waited: Duration) {
        self.0 += waited;
    }

    pub(crate) fn credit(&mut self, bytes: usize) {
        self.0 = self.0.saturating_sub(ALLOWANCE_PER_BYTE * bytes as u32);
    }

    pub(crate) fn is_long(&self) -> bool {
        self.0 >= SUSPECT_AFTER
    }

    /// Waits for `work`, but drops it if the stall is long and `leaves` agrees.
    pub(crate) async fn unless<T>(
        &mut self,
        mut leaves: impl FnMut() -> bool,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let mut work = pin!(work);
        if let std::task::Poll::Ready(done) = poll!(&mut work) {
            return Some(done);
        }
        while !(self.is_long() && leaves()) {
            let began = Instant::now();
            let done = timeout(CHECK_INTERVAL, &mut work).await;
            self.add(began.elapsed());
            if let Ok(done) = done {
                return Some(done);
            }
        }
        *self = Self::default();
        None
    }
}

impl Backends {
    /// Has a disk compared with the others.
    pub fn suspect_disk(&self, name: &BackendName) {
        for attached in self
            .all()
            .iter()
            .filter(|attached| **attached.backend.name() == *name)
        {
            attached.condition.suspect();
        }
    }
}
