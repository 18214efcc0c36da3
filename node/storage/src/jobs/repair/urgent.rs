//! Suspends pacing while a blob is under-replicated.

use tokio::sync::watch;

/// Whether any of a job's tasks is for an at-risk blob. That task may be waiting for a transfer slot, so no transfer
/// is paced meanwhile.
#[derive(Debug, Default)]
pub(super) struct UrgentWork(watch::Sender<()>);

/// Suspends pacing until it is dropped.
pub(super) type UrgentWorkGuard = watch::Receiver<()>;

impl UrgentWork {
    pub(super) fn begin(&self) -> UrgentWorkGuard {
        self.0.subscribe()
    }

    pub(super) fn exists(&self) -> bool {
        !self.0.is_closed()
    }
}
