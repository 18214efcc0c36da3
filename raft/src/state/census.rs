//! Keeps the [`Census`] of one generation current.
//!
//! The apply thread records the difference that each batch makes, before it writes the batch. A reader takes a view and
//! the differences up to that view in one step, and adds them to the counts of the previous reader. Without such counts
//! it scans the view. So applying never waits for a scan, and reading never waits for a write.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use raft_machine::Fault;
use raft_machine::census::Census;

use super::view::View;

#[derive(Default)]
pub(super) struct LiveCensus {
    /// As of the last reader's view. Locked during a scan, and before `changes`.
    counts: Mutex<Option<Arc<Census>>>,
    changes: Mutex<Changes>,
    is_closed: AtomicBool,
}

/// The differences since the last reader's view.
#[derive(Default)]
struct Changes {
    written: Census,
    /// The latest batch and its last log index. It may not be written yet.
    latest: Option<(u64, Census)>,
    /// The index of the latest batch whose difference is unknown.
    unknown_at: Option<u64>,
}

impl Changes {
    /// Takes the difference up to a log index. `None` if it may be incomplete.
    fn take_until(&mut self, applied: u64) -> Option<Census> {
        let mut difference = std::mem::take(&mut self.written);
        if let Some((_, latest)) = self.latest.take_if(|(index, _)| *index <= applied) {
            difference.merge(latest);
        }
        let is_complete = self.unknown_at.is_none();
        self.unknown_at = self.unknown_at.filter(|index| *index > applied);
        is_complete.then_some(difference)
    }
}

impl LiveCensus {
    /// Sets the counts of the state as it was opened.
    pub(super) fn restore(&self, census: Census) {
        *self.counts.lock() = Some(Arc::new(census));
    }

    /// Must precede the write of the batch that ends at `index`. After `None`, the next reader scans.
    pub(super) fn record(&self, index: u64, difference: Option<Census>) {
        let mut changes = self.changes.lock();
        if let Some((_, previous)) = changes.latest.take() {
            changes.written.merge(previous);
        }
        match difference {
            Some(difference) => changes.latest = Some((index, difference)),
            None => changes.unknown_at = Some(index),
        }
    }

    /// The counts of the view that `snapshot` takes, which must be a new one of this generation.
    ///
    /// If there are no counts yet, this scans while `goes_on` and returns `None`, because the view is old by then.
    pub(super) fn read(
        &self,
        snapshot: impl FnOnce() -> View,
        goes_on: impl Fn() -> bool,
    ) -> Result<Option<(Arc<Census>, View)>, Fault> {
        let mut counts = self.counts.lock();
        let mut changes = self.changes.lock();
        let view = snapshot();
        let difference = changes.take_until(view.last_applied()?.index);
        drop(changes);
        let Some((mut census, difference)) = counts.take().zip(difference) else {
            *counts = Census::scan(&view.for_scan(), || goes_on() && !self.is_closed())?.map(Arc::new);
            return Ok(None);
        };
        if !difference.is_empty() {
            Arc::make_mut(&mut census).merge(difference);
        }
        *counts = Some(Arc::clone(&census));
        Ok(Some((census, view)))
    }

    /// Ends the running scan and all later ones.
    pub(super) fn close(&self) {
        self.is_closed.store(true, Ordering::Relaxed);
    }

    pub(super) fn is_closed(&self) -> bool {
        self.is_closed.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use raft_types::BlobId;

    use super::*;

    fn pending(attempts: u64) -> Census {
        Census {
            pending: [(BlobId([1; 16]), attempts)].into(),
            ..Census::default()
        }
    }

    #[test]
    fn an_unwritten_batch_is_left_for_the_next_reader() {
        let live = LiveCensus::default();
        live.record(4, Some(pending(1)));
        live.record(7, Some(pending(2)));
        let mut changes = live.changes.lock();
        assert_eq!(changes.take_until(4), Some(pending(1)));
        assert_eq!(changes.take_until(7), Some(pending(2)));
        assert_eq!(changes.take_until(7), Some(Census::default()));
    }

    #[test]
    fn an_unknown_difference_needs_a_scan_that_includes_it() {
        let live = LiveCensus::default();
        live.record(7, None);
        let mut changes = live.changes.lock();
        assert_eq!(changes.take_until(4), None);
        assert_eq!(changes.take_until(7), None);
        assert_eq!(changes.take_until(7), Some(Census::default()));
    }
}
