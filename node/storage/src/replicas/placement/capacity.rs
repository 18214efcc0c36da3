//! The free space of all directory backends, as the nodes last reported it.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use raft_time::Age as _;
use raft_types::BackendId;
use raft_types::records::BackendCounters;

use crate::node_report::{DiskSpace, LIVE_WITHIN};

/// How long a disk stays under pressure after it was last short of space, so that a large delete is freed whole.
const PRESSURE_LASTS: Duration = Duration::from_secs(120);

/// A measurement waits up to a second for its node's next report, and the report as long until it is recorded.
const MEASUREMENT_LAG: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
struct Disk {
    reported: DiskSpace,
    recorded: Instant,
    /// The bytes that the backend held at the last three reports. The oldest figure predates the measurement.
    used: [u64; 3],
}

impl Disk {
    /// The reported space, less what may have been written since. A long body cannot move to another backend once it
    /// has hit a full disk.
    fn space(&self, used: u64) -> DiskSpace {
        // Deletions since the oldest report must not hide later writes.
        let written = used - self.used.into_iter().fold(used, u64::min);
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
    /// The bytes that the data directories lack, if more metadata could cost the cluster its quorum. Otherwise 0.
    pub(crate) metadata_shortfall: u64,
    /// The size of an event log for which every data directory has space. `None` before the first report.
    pub(crate) event_space: Option<u64>,
}

impl Capacity {
    pub(crate) fn record(&mut self, backend: BackendId, reported: DiskSpace, counters: &BackendCounters) {
        let now = counters.used();
        let used = self
            .disks
            .get(&backend)
            .map_or([now; 3], |disk| [disk.used[1], disk.used[2], now]);
        let recorded = raft_time::monotonic();
        self.disks.insert(
            backend,
            Disk {
                reported,
                recorded,
                used,
            },
        );
        if reported.is_short(counters.garbage_bytes) {
            self.put_under_pressure(backend);
        }
    }

    pub(crate) fn put_under_pressure(&mut self, backend: BackendId) {
        self.short_at.insert(backend, raft_time::monotonic());
    }

    pub(crate) fn space(&self, backend: BackendId, used: u64) -> Option<DiskSpace> {
        Some(self.disks.get(&backend)?.space(used))
    }

    /// The last reported space, without an estimate of later writes.
    pub(crate) fn measured(&self, backend: BackendId) -> Option<DiskSpace> {
        Some(self.disks.get(&backend)?.reported)
    }

    /// Whether a disk is still being reported, and was measured after `time`.
    pub(crate) fn is_measured_since(&self, backend: BackendId, time: Instant) -> bool {
        self.disks
            .get(&backend)
            .is_some_and(|disk| disk.recorded >= time + MEASUREMENT_LAG && disk.recorded.age() < LIVE_WITHIN)
    }

    /// The bytes written to or deleted from a disk during its last reports. Its space may be larger by that much.
    pub(crate) fn recent_change(&self, backend: BackendId, used: u64) -> u64 {
        self.disks.get(&backend).map_or(0, |disk| {
            let [first, second, third] = disk.used;
            first.abs_diff(second) + second.abs_diff(third) + third.abs_diff(used)
        })
    }

    /// Whether garbage on the backend is deleted early.
    pub(crate) fn is_under_pressure(&self, backend: BackendId) -> bool {
        self.short_at
            .get(&backend)
            .is_some_and(|at| at.age() < PRESSURE_LASTS)
    }

    pub(crate) fn has_pressure(&self) -> bool {
        self.short_at
            .keys()
            .any(|backend| self.is_under_pressure(*backend))
    }
}
