//! Lets the collector look past young garbage. Garbage from history dates from the version's removal, so it can be due
//! long before the rows ahead of it. So can garbage behind rows that a backup outage must keep.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use raft_machine::{Fault, queries};
use raft_time::Age as _;
use raft_types::BackendId;
use raft_types::keys::GarbageKey;
use raft_types::limits::CONFIRM_ROWS;

use crate::jobs::Shared;

const TICKS_BETWEEN_SCANS: u32 = 6;

/// When all garbage of each backend was last read.
#[derive(Debug, Default)]
pub(crate) struct FullScans(Mutex<BTreeMap<BackendId, Instant>>);

impl Shared {
    /// Whether this pass reads all garbage of the backend. Such passes are at least a millisecond per row apart.
    pub(crate) fn begin_full_scan(&self, backend: BackendId) -> Result<bool, Fault> {
        if !self.has_used_history()? && !self.refusing_backups().contains(&backend) {
            return Ok(false);
        }
        let rows = queries::backend_counters(&self.metadata.local(), backend)?.garbage;
        let ticks = if self.shortage.is_urgent() {
            0
        } else {
            TICKS_BETWEEN_SCANS
        };
        let rest = Duration::from_millis(rows).max(self.times.tick * ticks);
        let mut scans = self.full_scans.0.lock();
        let is_due = rows > CONFIRM_ROWS as u64 && scans.get(&backend).is_none_or(|at| at.age() >= rest);
        if is_due {
            scans.insert(backend, raft_time::monotonic());
        }
        Ok(is_due)
    }

    /// The end of the page after `after`, unless it is the last or all later rows wait for the automatic backup.
    pub(crate) fn skip_page(
        &self,
        backend: BackendId,
        after: Option<&GarbageKey>,
    ) -> Result<Option<GarbageKey>, Fault> {
        let view = self.metadata.local();
        let not_backed_up = self
            .backups
            .as_ref()
            // While clients need space, the collector writes the backup itself.
            .filter(|_| !self.shortage.is_urgent())
            .filter(|backups| !backups.refusing_targets().contains(&backend))
            .map_or(Ok(u64::MAX), |backups| backups.next_index(&view))?;
        let page = queries::garbage(
            &view,
            backend,
            not_backed_up.saturating_sub(1),
            after,
            CONFIRM_ROWS,
        )?;
        Ok(page.get(CONFIRM_ROWS - 1).map(|(key, _)| key.clone()))
    }
}
