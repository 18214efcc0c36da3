//! The free space of all directory backends, as the nodes last reported it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use node_planner::Candidate;
use raft_types::BackendId;
use raft_types::records::{BackendCounters, BackendRecord, BackendState};

use crate::node_report::DiskSpace;

/// How long a disk stays under pressure after it was last short of space, so that a large delete is freed whole.
const PRESSURE_LASTS: Duration = Duration::from_secs(120);

#[derive(Clone, Copy, Debug)]
struct Disk {
    reported: DiskSpace,
    /// The bytes that the backend held at the last three reports. The oldest figure predates the measurement.
    used: [u64; 3],
}

impl Disk {
    /// The reported space, less what may have been written since. A long body cannot move to another backend once it
    /// has hit a full disk.
    fn space(&self, used: u64) -> DiskSpace {
        let written = used.saturating_sub(self.used[0]);
        DiskSpace {
            usable: self.reported.usable.saturating_sub(written),
            ..self.reported
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Capacity {
    disks: BTreeMap<BackendId, Disk>,
    /// When each disk was last short of space.
    short_at: BTreeMap<BackendId, Instant>,
    /// Whether more metadata could cost the cluster its quorum.
    pub(crate) is_metadata_full: bool,
}

impl Capacity {
    pub(crate) fn record(&mut self, backend: BackendId, reported: DiskSpace, counters: &BackendCounters) {
        let now = counters.used();
        let used = self
            .disks
            .get(&backend)
            .map_or([now; 3], |disk| [disk.used[1], disk.used[2], now]);
        self.disks.insert(backend, Disk { reported, used });
        if reported.is_short(counters.garbage_bytes) {
            self.put_under_pressure(backend);
        }
    }

    pub(crate) fn put_under_pressure(&mut self, backend: BackendId) {
        self.short_at.insert(backend, Instant::now());
    }

    fn space(&self, candidate: &Candidate) -> Option<DiskSpace> {
        Some(self.disks.get(&candidate.backend)?.space(candidate.used))
    }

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

    /// The space that a backend's disk would regain if the bodies in flight never arrived.
    pub(crate) fn preallocated(&self, backend: BackendId) -> u64 {
        self.disks
            .get(&backend)
            .map_or(0, |disk| disk.reported.preallocated)
    }

    pub(crate) fn lacks(&self, candidate: &Candidate, bytes: u64) -> bool {
        self.space(candidate).is_some_and(|disk| disk.usable <= bytes)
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
            let Some(disk) = self.space(candidate) else {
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
