//! This node's view of each backend (ADR 66). Every write builds the views, so the fields cost one row per backend.
//! Figures that need more rows are computed on request.

use node_common::QuotaUse;
use node_planner::{Availability, Candidate, FailureDomain, UnitPrices};
use raft::View;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::BackendId;
use raft_types::records::{BackendCounters, BackendRecord, BackendState};

use super::backup_sizes::BackupSizes;
use super::kept_replicas::KeptReplicas;
use crate::node_report::{About, DiskSpace};
use crate::replicas::attached::Backends;
use crate::replicas::health::condition::Condition;

/// A quota is nearly full once only one part in this many is left.
const QUOTA_MARGIN: u64 = 20;

#[derive(Clone, Debug)]
pub struct BackendView {
    pub id: BackendId,
    pub row: BackendRecord,
    pub condition: Condition,
    pub counters: BackendCounters,
    /// Its `quota_bytes`, less the room for metadata backups and the replicas that sweeps have kept.
    pub quota: Option<u64>,
    /// The last reported space, less what may have been written since. `None` for a provider.
    pub disk: Option<DiskSpace>,
    /// Whether its garbage is deleted early.
    pub is_under_pressure: bool,
    /// Its rank and domain, if the settings list it.
    location: Option<(u32, FailureDomain)>,
    max_put: u64,
    prices: UnitPrices,
    /// Whether some active backend has neither a quota nor a disk.
    has_unlimited_peer: bool,
}

/// What takes up a backend's space, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpaceSplit {
    /// Replicas, including those of history, and the originals of imports.
    pub stored: u64,
    pub garbage: u64,
    /// The automatic backups when they were last listed.
    pub backups: u64,
    /// Set aside for writes in progress.
    pub reserved: u64,
    /// `None` if there is no limit.
    pub free: Option<u64>,
    /// Other files on its file system, and the reserve for metadata. 0 if the size of the file system is unknown.
    pub other: u64,
}

impl BackendView {
    /// Takes the space of the disk from these reports alone.
    pub fn with_reports<'a>(mut self, nodes: impl IntoIterator<Item = &'a About>) -> Self {
        self.disk = DiskSpace::reported(nodes, self.row.name.as_str());
        self
    }

    /// Whether it is active and not cordoned.
    pub fn is_open(&self) -> bool {
        self.row.state == BackendState::Active && !self.row.cordoned
    }

    /// The bytes that count against its capacity.
    pub fn used(&self) -> u64 {
        self.counters.used()
    }

    /// The bytes that collecting its garbage would free.
    pub fn reclaimable(&self) -> u64 {
        self.counters.garbage_bytes
    }

    /// The used bytes that are not garbage.
    pub fn kept(&self) -> u64 {
        self.used().saturating_sub(self.reclaimable())
    }

    /// The bytes that fit both the quota and the disk now. `None` if there is no limit.
    pub fn room(&self) -> Option<u64> {
        lower(self.quota_left(), self.disk.map(|disk| disk.usable))
    }

    /// The bytes that it could hold if the bodies in flight never arrived. `None` if placement sees no limit.
    pub fn capacity(&self) -> Option<u64> {
        let deficit = self.disk.map_or(0, |disk| disk.deficit);
        let disk = self
            .disk_limit()
            .map(|limit| limit.saturating_add(self.preallocated()).saturating_sub(deficit));
        lower(self.quota, disk)
    }

    /// Whether its disk limits its capacity, rather than its quota.
    pub(crate) fn is_limited_by_disk(&self) -> bool {
        self.capacity() != self.quota
    }

    /// Whether at most `wanted` bytes, or 5 %, of the quota are left.
    pub fn is_near_quota(&self, wanted: u64) -> bool {
        let margin = self.quota.unwrap_or(0) / QUOTA_MARGIN;
        self.quota_left().is_some_and(|left| left <= wanted.max(margin))
    }

    /// Whether its disk has at most `bytes` left.
    pub(crate) fn disk_lacks(&self, bytes: u64) -> bool {
        self.disk.is_some_and(|disk| disk.usable <= bytes)
    }

    /// Whether its disk is so full that deleted data must be freed early.
    pub fn is_disk_short(&self) -> bool {
        self.disk.is_some_and(|disk| disk.is_short(self.reclaimable()))
    }

    /// Whether its disk is so full that an operator should act.
    pub fn is_disk_low(&self) -> bool {
        self.disk.is_some_and(|disk| disk.is_low(self.used()))
    }

    /// Scans the backend's reservations, so it is too slow for the request path.
    pub fn split(&self, tables: &impl ReadTables) -> Result<SpaceSplit, Fault> {
        let backups = BackupSizes::read(tables)?.on(self.id);
        let reserved = queries::occupancy(tables, self.id)?.reserved;
        let unreserved = self.quota_left().map(|left| left.saturating_sub(reserved));
        let garbage = self.present_garbage(backups);
        let other = self.disk.map_or(0, |disk| {
            let known = [disk.usable, disk.preallocated, self.kept(), garbage, backups];
            known.into_iter().fold(disk.total, u64::saturating_sub)
        });
        Ok(SpaceSplit {
            stored: self.kept(),
            garbage,
            backups,
            // Under a quota, a body in flight is in both figures.
            reserved: reserved.max(self.preallocated()),
            free: lower(unreserved, self.disk.map(|disk| disk.usable)),
            other,
        })
    }

    /// Refused puts and unconfirmed deletions count as garbage but have no file, so the disk's own figures limit it.
    /// They give no limit if even the replicas exceed them, as on a file system that compresses.
    fn present_garbage(&self, backups: u64) -> u64 {
        let limit = self.disk.filter(|disk| disk.total > 0).and_then(|disk| {
            let free_reserve = if disk.usable > 0 { disk.reserve } else { 0 };
            let known = [disk.usable, free_reserve, disk.preallocated, self.kept(), backups];
            known.into_iter().try_fold(disk.total, u64::checked_sub)
        });
        self.reclaimable().min(limit.unwrap_or(u64::MAX))
    }

    /// The planner's input. Its quota is lowered to what the disk can hold.
    pub fn candidate(&self) -> Candidate {
        let unlisted = u32::MAX - self.id.0;
        let (rank, domain) = self
            .location
            .unwrap_or((unlisted, FailureDomain::single_machine(unlisted)));
        Candidate {
            backend: self.id,
            state: self.row.state,
            availability: self
                .location
                .map_or(Availability::Down, |_| self.condition.writes),
            rank,
            domain,
            used: self.used(),
            quota: lower(self.quota, self.disk_limit()),
            max_put: self.max_put,
            prices: self.prices,
        }
    }

    /// A provider without a quota has no utilization, and `spread` would send everything to it. Beside one, backends
    /// are therefore compared by their bytes, and a disk's capacity counts only once it runs low.
    fn disk_limit(&self) -> Option<u64> {
        let disk = self
            .disk
            .filter(|_| !self.has_unlimited_peer || self.is_disk_low())?;
        Some(self.used().saturating_add(disk.usable))
    }

    pub(super) fn quota_left(&self) -> Option<u64> {
        self.quota.map(|quota| quota.saturating_sub(self.used()))
    }

    fn preallocated(&self) -> u64 {
        self.disk.map_or(0, |disk| disk.preallocated)
    }
}

/// The lower of two optional limits.
fn lower(one: Option<u64>, other: Option<u64>) -> Option<u64> {
    one.into_iter().chain(other).min()
}

impl Backends {
    /// The part of a backend's `quota_bytes` that is unavailable to new replicas. `None` if it has no quota.
    pub fn quota_use(&self, backend: &BackendView) -> Option<QuotaUse> {
        let limit = self.quotas().limit(&backend.row.name)?;
        let used = limit.saturating_sub(backend.quota_left()?);
        Some(QuotaUse { used, limit })
    }

    /// The view of every backend that is not removed.
    pub fn survey(&self, tables: &View) -> Result<Vec<BackendView>, Fault> {
        self.survey_rows(tables, tables.backends()?)
    }

    /// Like [`survey`](Self::survey), for a caller that has read the backend records.
    pub fn survey_rows(
        &self,
        tables: &impl ReadTables,
        rows: &[(BackendId, BackendRecord)],
    ) -> Result<Vec<BackendView>, Fault> {
        let policy = self.policy();
        let capacity = self.capacity.load();
        let backups = if self.quotas().limits().is_empty() {
            BackupSizes::default()
        } else {
            BackupSizes::read(tables)?
        };
        let mut views = Vec::with_capacity(rows.len());
        for (id, row) in rows.iter().filter(|(_, row)| row.state != BackendState::Removed) {
            let counters = queries::backend_counters(tables, *id)?;
            let disk = capacity.space(*id, counters.used());
            let mut quota = self.quotas().limit(&row.name);
            if let Some(quota) = &mut quota {
                let kept = KeptReplicas::charged_bytes(tables, *id)?;
                *quota = backups.quota_for_replicas(*id, *quota).saturating_sub(kept);
            }
            views.push(BackendView {
                id: *id,
                row: row.clone(),
                condition: self.condition(*id),
                counters,
                quota,
                disk,
                is_under_pressure: capacity.is_under_pressure(*id),
                location: policy.locate(&row.name),
                max_put: self
                    .get(*id)
                    .map_or(u64::MAX, |attached| attached.backend.capabilities().max_put),
                prices: policy.unit_prices(&row.name),
                has_unlimited_peer: false,
            });
        }
        let has_unlimited = views
            .iter()
            .any(|view| view.row.state == BackendState::Active && view.room().is_none());
        for view in &mut views {
            view.has_unlimited_peer = has_unlimited;
        }
        Ok(views)
    }
}
