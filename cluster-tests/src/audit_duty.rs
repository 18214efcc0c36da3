//! Requires every test in which a node became ready to end with an [audit](crate::audit) of the backends, or to
//! give a reason for skipping it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};

/// Shared by the nodes that were prepared with one backend. The last of them to go fails the test where one has become
/// ready since the last audit.
#[derive(Debug, Default)]
pub(crate) struct AuditDuty {
    is_due: AtomicBool,
}

impl AuditDuty {
    /// That of the nodes over this folder.
    pub(crate) fn of(backend: &Path) -> Arc<Self> {
        static DUTIES: Mutex<BTreeMap<PathBuf, Weak<AuditDuty>>> = Mutex::new(BTreeMap::new());
        let mut duties = DUTIES.lock().unwrap_or_else(PoisonError::into_inner);
        let known = duties.entry(backend.to_owned()).or_default();
        let duty = known.upgrade().unwrap_or_default();
        *known = Arc::downgrade(&duty);
        duty
    }

    pub(crate) fn incur(&self) {
        self.is_due.store(true, Ordering::Relaxed);
    }

    pub(crate) fn discharge(&self) {
        self.is_due.store(false, Ordering::Relaxed);
    }
}

impl Drop for AuditDuty {
    fn drop(&mut self) {
        assert!(
            !*self.is_due.get_mut() || std::thread::panicking(),
            "a node has served since the last audit: end with `assert_no_orphans`, or `waive_audit` with the reason"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "since the last audit")]
    fn a_start_after_the_audit_calls_for_another() {
        let duty = AuditDuty::of(Path::new("restarted"));
        duty.incur();
        duty.discharge();
        duty.incur();
    }

    #[test]
    fn one_node_audits_for_those_that_have_gone() {
        let [gone, last] = ["shared"; 2].map(|backend| AuditDuty::of(Path::new(backend)));
        gone.incur();
        drop(gone);
        last.discharge();
    }
}
