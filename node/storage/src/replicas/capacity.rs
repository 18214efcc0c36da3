//! The free space of all directory backends, as the nodes last reported it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use node_planner::Candidate;
use raft_types::BackendId;
use raft_types::records::{BackendRecord, BackendState};

use crate::node_report::DiskSpace;

/// How long a disk stays under pressure after it was last short of space, so that a large delete is freed whole.
const PRESSURE_LASTS: Duration = Duration::from_secs(120);

#[derive(Clone, Debug, Default)]
pub(crate) struct Capacity {
    pub(crate) disks: BTreeMap<BackendId, DiskSpace>,
    /// When each disk was last short of space.
    pub(crate) short_at: BTreeMap<BackendId, Instant>,
    /// Whether more metadata could cost the cluster its quorum.
    pub(crate) is_metadata_full: bool,
}

impl Capacity {
    /// Whether garbage on the backend is deleted early.
    pub(crate) fn is_under_pressure(&self, backend: BackendId) -> bool {
        self.short_at
            .get(&backend)
            .is_some_and(|at| at.elapsed() < PRESSURE_LASTS)
    }

    pub(crate) fn has_pressure(&self) -> bool {
        self.short_at
            .keys()
            .any(|backend| self.is_under_pressure(*backend))
    }

    pub(super) fn lacks(&self, backend: BackendId, bytes: u64) -> bool {
        self.disks.get(&backend).is_some_and(|disk| disk.usable <= bytes)
    }

    /// Lowers each candidate's quota to what its disk can hold.
    ///
    /// A provider without a quota has no utilization, and `spread` would send everything to it. Beside one, backends
    /// are therefore compared by their bytes, and a disk's capacity counts only once it runs low.
    pub(super) fn limit(&self, survey: &mut [(Candidate, BackendRecord)]) {
        let has_unlimited = survey.iter().any(|(candidate, row)| {
            row.state == BackendState::Active
                && candidate.quota.is_none()
                && !self.disks.contains_key(&candidate.backend)
        });
        for (candidate, _) in survey {
            let Some(disk) = self.disks.get(&candidate.backend) else {
                continue;
            };
            if has_unlimited && !disk.is_low(candidate.used) {
                continue;
            }
            let capacity = candidate.used.saturating_add(disk.usable);
            candidate.quota = Some(candidate.quota.map_or(capacity, |quota| quota.min(capacity)));
        }
    }
}
