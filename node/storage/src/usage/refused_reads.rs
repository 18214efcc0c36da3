//! Remembers that budgets have refused a client's read. The budgets' figures do not show that, because what is left
//! may still cover smaller reads.

use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_time::Age as _;
use raft_types::BackendName;

use super::{Account, Usage};

/// An account that has refused a request this recently counts as a cause of a refused read.
const CAUSE_WITHIN: Duration = Duration::from_secs(10);

/// The latest read that no backend could pay for.
#[derive(Clone, Debug)]
pub(super) struct RefusedRead {
    at: Instant,
    causes: Vec<Arc<Account>>,
}

impl Usage {
    pub(crate) fn note_refused_read(&self) {
        let mut causes = self.accounts();
        causes.retain(|account| has_refused(account, CAUSE_WITHIN));
        let at = raft_time::monotonic();
        *self.refused_read.lock() = Some(RefusedRead { at, causes });
    }

    /// The backends whose budgets have refused a client's read within `time`. Empty once one of them has new budgets or
    /// a new month, because one backend is enough to serve the read.
    pub(crate) fn refusing_reads(&self, time: Duration) -> Vec<BackendName> {
        let Some(RefusedRead { at, causes }) = self.refused_read.lock().clone() else {
            return Vec::new();
        };
        if at.age() >= time || !causes.iter().all(|account| has_refused(account, time)) {
            return Vec::new();
        }
        causes.iter().map(|account| account.name().clone()).collect()
    }
}

fn has_refused(account: &Account, within: Duration) -> bool {
    account.refused_within(within, account.now_ms()).is_some()
}
