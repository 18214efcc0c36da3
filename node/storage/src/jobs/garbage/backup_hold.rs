//! Keeps what backups need. Every job that deletes data that an object once referred to asks here first.
//!
//! Nothing is deleted until the automatic backup has the log entry that made it unneeded. Deleted objects also stay for
//! the restore window, unless that costs space that writes need. Each deletion first raises the [`RestoreFloor`], so
//! that status can tell how far back a restore is complete. `backup_outage` has the one exception.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use prost::Message;
use raft::View;
use raft_machine::{Fault, ReadTables, job_rows, queries};
use raft_types::keys::{GarbageKey, TransferKey};
use raft_types::records::{Coding, DeathCause, GarbageRecord, Original, Tally};
use raft_types::rules::JobRow;
use raft_types::{BackendId, BackendName, Command, MillisUtc};

use crate::jobs::{JobError, Pass, Shared, millis};
use crate::replicas::StoragePolicy;

type Garbage = (GarbageKey, GarbageRecord);

/// The automatic backups.
pub trait Backups: Debug + Send + Sync {
    /// The first log index that is not backed up.
    fn next_index(&self, view: &View) -> Result<u64, Fault>;

    /// The first log index that is backed up, but not yet at all the providers that need it and respond. Deletions from
    /// `backend` wait for it, unless space runs short.
    fn awaited_index(&self, _view: &View, _backend: Option<BackendId>) -> Result<u64, Fault> {
        Ok(u64::MAX)
    }

    fn restore_window(&self) -> Duration;

    /// Whether the backend may hold backup files that no other has.
    fn needs(&self, view: &View, backend: BackendId) -> Result<bool, Fault>;

    /// Tries to back up everything that is applied.
    fn flush(&self) -> BoxFuture<'_, ()>;

    /// The targets, if the backup cannot advance because each of them serves reads but refuses writes. Otherwise empty.
    fn refusing_targets(&self) -> Vec<BackendId> {
        Vec::new()
    }
}

/// The time before which a restore may lack data.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct RestoreFloor {
    /// 0 until the first automatic backup.
    #[prost(uint64, tag = "1")]
    pub time_ms: u64,
    /// Why the data was deleted regardless of the restore window; empty if it was not.
    #[prost(string, tag = "2")]
    pub reason: String,
}

impl RestoreFloor {
    const LACK_OF_SPACE: &str = "space ran short";
    pub(crate) const REMOVAL: &str = "a backend was removed";
    const IMPORT: &str = "a committed import deleted originals";

    pub fn read(tables: &impl ReadTables) -> Result<Self, Fault> {
        Ok(job_rows::read(tables, JobRow::RestoreFloor, Self::decode)?.unwrap_or_default())
    }

    /// The command that stores this in the place of the floor in `tables`.
    pub fn command(&self, tables: &impl ReadTables) -> Result<Command, Fault> {
        job_rows::replace(tables, JobRow::RestoreFloor, self.encode_to_vec())
    }
}

/// For each import, its external versions and the log index since which this process has seen them unchanged.
#[derive(Debug, Default)]
pub(crate) struct ImportHistory(Mutex<BTreeMap<TransferKey, (Tally, u64)>>);

impl ImportHistory {
    pub(crate) fn unchanged_since(&self, view: &View, key: &TransferKey) -> Result<u64, Fault> {
        let row = queries::transfer(view, key.bucket, key.transfer)?;
        let seen = (
            row.map(|row| row.external).unwrap_or_default(),
            view.applied_index(),
        );
        let mut imports = self.0.lock();
        let known = imports.entry(key.clone()).or_insert(seen);
        if known.0 != seen.0 {
            *known = seen;
        }
        Ok(known.1)
    }
}

/// Whether some replica or shard may have no other place than `backend`.
fn writes_need(policy: &StoragePolicy, backend: &BackendName, with_space: &[BackendName]) -> bool {
    let has_own_placement = policy
        .buckets
        .values()
        .any(|own| own.factor.is_some() || own.backends.is_some());
    let class_needs = policy.class_placements(None).iter().any(|class| {
        let wanted = class.coding.map_or(class.factor as usize, Coding::shards);
        let others = with_space.iter().filter(|name| class.backends.contains(name));
        class.backends.contains(backend) && others.count() < wanted
    });
    with_space.len() < policy.replication.factor as usize || has_own_placement || class_needs
}

impl Shared {
    /// Leaves in `batch` only what may be deleted. A flush clears `may_flush`, so that a scan does not retry a failing
    /// backup for every page.
    pub(crate) async fn spare_for_backups(
        &self,
        backend: BackendId,
        batch: &mut Vec<Garbage>,
        may_flush: &mut bool,
        pass: &Pass,
    ) -> Result<(), JobError> {
        let Some((newest, _)) = batch.last() else {
            return Ok(());
        };
        let mut urgency = self.urgency(backend)?;
        if let Some(backups) = &self.backups {
            let was_refusing = backups.refusing_targets().contains(&backend);
            let is_awaited = urgency.is_some() && backups.next_index(&self.metadata.local())? <= newest.died;
            if (was_refusing || is_awaited) && std::mem::take(may_flush) {
                backups.flush().await;
            }
            let next = backups.next_index(&self.metadata.local())?;
            if backups.refusing_targets().contains(&backend) {
                self.ration_garbage(batch, next, urgency.is_some(), pass).await?;
                return self.raise_floor_for(batch, RestoreFloor::LACK_OF_SPACE).await;
            }
            if was_refusing {
                self.end_backup_outage(backend, next)?;
                urgency = self.urgency(backend)?;
                if urgency.is_none() {
                    // The batch was chosen as if the backend were full.
                    batch.clear();
                }
            }
            let window = urgency.map_or(millis(backups.restore_window()), |_| 0);
            let awaited = match urgency {
                Some(_) => u64::MAX,
                None => backups.awaited_index(&self.metadata.local(), Some(backend))?,
            };
            let now = self.metadata.expiry_now();
            batch.retain(|(key, row)| {
                let reason = match row.cause {
                    DeathCause::GivenUp | DeathCause::Rejected | DeathCause::Cancelled => return true,
                    _ if key.died >= next => "waiting for the next automatic backup",
                    _ if key.died >= awaited => "waiting for the automatic backup to reach the providers",
                    DeathCause::Unreferenced if now.millis_since(row.since) < window => {
                        "kept for backup.restore_window"
                    }
                    // A restore finds a replica that has moved.
                    DeathCause::Unreferenced | DeathCause::Removed => return true,
                };
                pass.hold(reason, 1);
                false
            });
        }
        self.raise_floor_for(batch, urgency.unwrap_or_default()).await
    }

    /// Why garbage on a backend cannot wait for the restore window. It goes oldest first, and each batch asks again.
    fn urgency(&self, backend: BackendId) -> Result<Option<&'static str>, Fault> {
        let survey = self.backends.survey(&self.metadata.local())?;
        let Some(own) = survey.iter().find(|view| view.id == backend) else {
            return Ok(None);
        };
        if own.row.is_to_be_removed() {
            return Ok(Some(RestoreFloor::REMOVAL));
        }
        let wanted = 2 * own.reclaimable();
        if own.is_under_pressure || own.disk_lacks(wanted) {
            return Ok(Some(RestoreFloor::LACK_OF_SPACE));
        }
        let with_space: Vec<_> = survey
            .iter()
            .filter(|view| view.is_open() && !view.is_near_quota(wanted))
            .map(|view| view.row.name.clone())
            .collect();
        // `pack` fills quotas by design. That matters once a write may have nowhere else to go.
        let policy = self.backends.policy();
        let is_needed = own.is_near_quota(wanted) && writes_need(&policy, &own.row.name, &with_space);
        Ok(is_needed.then_some(RestoreFloor::LACK_OF_SPACE))
    }

    /// Returns whether the automatic backup, if there is one, has the log entry `index`.
    async fn back_up_through(&self, index: u64) -> Result<bool, Fault> {
        let Some(backups) = &self.backups else {
            return Ok(true);
        };
        if backups.next_index(&self.metadata.local())? <= index {
            backups.flush().await;
        }
        let view = self.metadata.local();
        Ok(backups
            .next_index(&view)?
            .min(backups.awaited_index(&view, None)?)
            > index)
    }

    /// Returns whether the automatic backup can do without the originals that no version in `view` needs.
    pub(crate) async fn release_originals(&self, view: &View) -> Result<bool, JobError> {
        if !self.back_up_through(view.applied_index()).await? {
            return Ok(false);
        }
        self.raise_floor(queries::clock(view)?, RestoreFloor::IMPORT)
            .await?;
        Ok(true)
    }

    /// Whether a backup file within `garbage.backup_hold` may need an original that no version in `view` needs.
    pub(crate) fn file_needs(
        &self,
        view: &View,
        import: &TransferKey,
        original: &Original,
    ) -> Result<bool, Fault> {
        let imported = original.version.map_or(0, |version| version.index);
        let needed = imported..self.imports.unchanged_since(view, import)?;
        let files = queries::backups(view)?;
        let mut marks = files.begun.iter().chain(&files.completed);
        let now = self.metadata.expiry_now();
        Ok(marks.any(|mark| {
            needed.contains(&mark.index) && now.millis_since(mark.at) < millis(self.times.backup_hold)
        }))
    }

    pub(crate) async fn raise_floor_for(&self, garbage: &[Garbage], reason: &str) -> Result<(), JobError> {
        let deleted = garbage
            .iter()
            .filter(|(_, row)| row.cause == DeathCause::Unreferenced);
        self.raise_floor(
            deleted.map(|(_, row)| row.since).max().unwrap_or_default(),
            reason,
        )
        .await
    }

    /// Brings the floor back after a rewind of cluster time. It goes to the present, because deletions since the rewind
    /// have not raised it.
    pub(crate) async fn rewind_floor(&self) -> Result<(), JobError> {
        loop {
            let view = self.metadata.local();
            let now = queries::clock(&view)?;
            let mut floor = RestoreFloor::read(&view)?;
            if floor.time_ms <= now.0 {
                return Ok(());
            }
            floor.time_ms = now.0;
            if self.compare_and_set(floor.command(&view)?).await? {
                return Ok(());
            }
        }
    }

    async fn raise_floor(&self, time: MillisUtc, reason: &str) -> Result<(), JobError> {
        // Garbage keeps a future date after a rewind of cluster time.
        let time = time.min(queries::clock(&self.metadata.local())?);
        let floor = RestoreFloor {
            time_ms: time.0,
            reason: reason.to_owned(),
        };
        loop {
            let view = self.metadata.local();
            let is_lower = (1..time.0).contains(&RestoreFloor::read(&view)?.time_ms);
            if !is_lower || self.compare_and_set(floor.command(&view)?).await? {
                return Ok(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_bytes_are_pinned() {
        let value = RestoreFloor {
            time_ms: 1,
            reason: "a".to_owned(),
        };
        assert_eq!(value.encode_to_vec(), [8, 1, 18, 1, 97]);
    }

    #[test]
    fn a_damaged_row_is_not_an_unset_floor() {
        let tables = raft_machine::MemoryTables::with_job_value(JobRow::RestoreFloor, &[0xff]);
        assert!(RestoreFloor::read(&tables).is_err());
    }
}
