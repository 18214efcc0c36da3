//! Backend quotas from the current settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_types::BackendName;
use tokio::sync::watch;

/// The byte limit of each backend that has a quota.
pub(crate) type Limits = BTreeMap<BackendName, u64>;

/// The quotas in effect on this node. Clones share the same state.
#[derive(Debug, Clone, Default)]
pub struct Quotas(watch::Sender<Stated>);

#[derive(Debug, Default)]
struct Stated {
    revision: u64,
    /// Replaced only when a limit changes, so that attempts can detect a change by pointer comparison.
    limits: Arc<Limits>,
}

impl Quotas {
    /// Applies the limits from settings revision `revision`.
    pub fn adopt(&self, revision: u64, limits: BTreeMap<BackendName, u64>) {
        self.0.send_modify(|stated| {
            stated.revision = revision;
            if *stated.limits != limits {
                stated.limits = Arc::new(limits);
            }
        });
    }

    /// The quota of a backend, if it has one.
    pub fn limit(&self, backend: &BackendName) -> Option<u64> {
        self.0.borrow().limits.get(backend).copied()
    }

    /// The current limits of all backends.
    pub(crate) fn limits(&self) -> Arc<Limits> {
        Arc::clone(&self.0.borrow().limits)
    }

    /// The revision of the settings in use; `None` if a quota has changed since `limits` were taken.
    pub(crate) fn revision_stating(&self, limits: &Arc<Limits>) -> Option<u64> {
        let stated = self.0.borrow();
        Arc::ptr_eq(&stated.limits, limits).then_some(stated.revision)
    }

    /// Resolves once the settings revision differs from `revision`.
    pub(crate) async fn changed_from(&self, revision: u64) {
        // Cannot fail, because `self` owns the sender.
        let _ = self
            .0
            .subscribe()
            .wait_for(|stated| stated.revision != revision)
            .await;
    }
}
