//! Deletes a full target's older backups, to make room for new ones and for objects.
//!
//! The target keeps its own newest intact snapshot and all later files, so it stays restorable without the others.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use node_common::chain;
use node_server::lifecycle::AssembleError as Error;
use node_storage::replicas::BackupSizes;
use raft_machine::{Fault, RecoveryHold};
use raft_time::Age as _;
use raft_types::BackendId;

use super::archive::{self, CopyFault, Kind, Name};
use super::holder::Holder;
use super::position::{JOB, Position};
use super::shipper::{Progress, Shipper};

/// The time between comparisons of each disk's backups with its reserve.
const DISK_INTERVAL: Duration = Duration::from_secs(10);
/// A target that had nothing to delete is not listed again for this long, because listings can be billed.
const REST: Duration = Duration::from_hours(1);

#[derive(Debug, Default)]
pub(super) struct Pruning {
    disks_checked: Option<Instant>,
    /// When each target had nothing to delete, and whether a recovery held the backups then.
    exhausted: BTreeMap<BackendId, (Instant, bool)>,
}

impl Pruning {
    /// A new snapshot makes older ones dispensable, and a failed one leaves pieces.
    pub(super) fn expect_snapshot(&mut self) {
        self.exhausted.clear();
    }
}

impl Shipper {
    /// Prunes the targets that have refused a file, and the full disks. Returns whether a backup was deleted.
    pub(super) async fn make_room(&self, progress: &mut Progress) -> Result<bool, Fault> {
        let mut shortfalls = self.ledger.take_shortfalls();
        if progress
            .pruning
            .disks_checked
            .is_none_or(|at| at.age() >= DISK_INTERVAL)
        {
            progress.pruning.disks_checked = Some(raft_time::monotonic());
            self.add_full_disks(&mut shortfalls)?;
        }
        let mut has_pruned = false;
        for (backend, bytes) in shortfalls {
            if self
                .backends
                .deletion_wait(&self.backup.metadata.local())?
                .contains(backend)
            {
                continue;
            }
            let is_held = RecoveryHold::on(&self.backup.metadata.local(), JOB)?.is_some();
            let exhausted = progress.pruning.exhausted.get(&backend);
            if exhausted.is_some_and(|(at, was_held)| at.age() < REST && *was_held == is_held) {
                continue;
            }
            let pruned = Box::pin(self.prune(progress, backend, bytes, is_held)).await;
            match pruned {
                Ok(true) => has_pruned = true,
                Ok(false) => {
                    progress
                        .pruning
                        .exhausted
                        .insert(backend, (raft_time::monotonic(), is_held));
                }
                Err(error) => {
                    // A target that fails reads too has another problem than space.
                    self.ledger.set_refusing(Vec::new());
                    tracing::warn!(error = chain(&*error), "cannot make room for new backups");
                }
            }
        }
        Ok(has_pruned)
    }

    /// On a disk that is short of space, backups may take no more than its reserve.
    fn add_full_disks(&self, shortfalls: &mut BTreeMap<BackendId, u64>) -> Result<(), Fault> {
        let view = self.backup.metadata.local();
        let sizes = BackupSizes::read(&view)?;
        for backend in self.backends.survey(&view)? {
            let excess = backend
                .disk
                .map_or(0, |disk| sizes.on(backend.id).saturating_sub(disk.reserve));
            let is_full = backend.disk.is_some_and(|disk| disk.is_short(0));
            if excess > 0 && is_full && self.backends.is_usable(backend.id) {
                let bytes = shortfalls.entry(backend.id).or_default();
                *bytes = excess.max(*bytes);
            }
        }
        Ok(())
    }

    /// Deletes abandoned pieces, and the oldest backups that add up to `bytes`. Returns whether a backup was deleted.
    async fn prune(
        &self,
        progress: &mut Progress,
        backend: BackendId,
        bytes: u64,
        is_held: bool,
    ) -> Result<bool, Error> {
        let metadata = &self.backup.metadata;
        let Some(attached) = self.backends.get(backend) else {
            return Ok(false);
        };
        let mut holder = Holder::new(attached, self.identity.cluster)?;
        holder.list().await?;
        let mut position = Position::read(&metadata.local())?;
        let incarnation = self.identity.incarnation.counter.0;
        let mut files = holder.files.clone();
        // After a recovery, the backups of earlier incarnations can be the only record of later changes.
        files.retain(|name, _| {
            name.incarnation == incarnation || (name.incarnation < incarnation && !is_held)
        });

        let mut unneeded = abandoned_pieces(&files, incarnation, position.next);
        let verified = self.newest_intact(&holder, &files).await?;
        let oldest = verified.map(|verified| oldest_to_keep(&files, verified, bytes));
        if let Some(oldest) = oldest {
            unneeded.extend(files.keys().filter(|name| !name.is_needed_from(&oldest)));
            self.shorten_span(&mut position, &holder, &unneeded).await?;
            self.ledger.set_oldest(backend, oldest);
        }
        if unneeded.is_empty() || !metadata.leads() {
            return Ok(false);
        }
        position.save(metadata).await?;
        // A deposed leader learns of it by that command. The pieces may be its successor's.
        if !metadata.leads() {
            return Ok(false);
        }
        if let Some(scrub) = &mut progress.scrub {
            scrub.forget(backend, &unneeded);
        }
        let freed = holder.delete(|name| unneeded.contains(name)).await;
        self.resize(backend, |_| holder.bytes() - freed)?;
        let name = holder.attached.backend.name();
        tracing::warn!(backend = %name, bytes = freed, "deleted old backup files to make room");
        Ok(oldest.is_some() && freed > 0)
    }

    /// The newest snapshot among `files` that reads back from this holder, unless no file is older.
    async fn newest_intact(
        &self,
        holder: &Holder,
        files: &BTreeMap<Name, u64>,
    ) -> Result<Option<Name>, CopyFault> {
        let snapshots: Vec<_> = archive::snapshots(files).rev().collect();
        'snapshots: for snapshot in snapshots {
            if bytes_before(files, &snapshot) == 0 {
                break;
            }
            let mut after = None;
            for piece in snapshot.pieces() {
                let copy = holder.copy(files[&piece]);
                match copy.read(&piece, after, &self.backup.secret).await {
                    Ok((_, next)) => after = next,
                    Err(CopyFault::Damaged(_) | CopyFault::OtherSecret) => continue 'snapshots,
                    Err(fault) => return Err(fault),
                }
            }
            return Ok(Some(snapshot));
        }
        Ok(None)
    }

    /// Raises the start of the restorable span to what all backends hold without these files of one holder.
    async fn shorten_span(
        &self,
        position: &mut Position,
        pruned: &Holder,
        unneeded: &BTreeSet<Name>,
    ) -> Result<(), Error> {
        let mut left = pruned.files.clone();
        left.retain(|name, _| !unneeded.contains(name));
        for holder in self.list_holders().await? {
            if holder.attached.id != pruned.attached.id {
                left.extend(holder.files);
            }
        }
        left.retain(|name, _| !position.is_lost(name));
        let since = archive::complete_since(&left, position.incarnation, position.next).unwrap_or(0);
        if since > position.since_ms {
            position.pruned_until_ms = since;
        }
        position.since_ms = since;
        Ok(())
    }
}

/// The pieces of the incomplete snapshots from the log index `next` on. Earlier ones may continue on another backend.
fn abandoned_pieces(files: &BTreeMap<Name, u64>, incarnation: u32, next: u64) -> BTreeSet<Name> {
    let complete: BTreeSet<_> = archive::snapshots(files).flat_map(Name::pieces).collect();
    let is_abandoned = |name: &Name| {
        name.kind == Kind::Part
            && name.incarnation == incarnation
            && name.index >= next
            && !complete.contains(name)
    };
    files.keys().copied().filter(is_abandoned).collect()
}

/// The oldest snapshot before which there are `bytes` to delete, but none later than `verified`.
fn oldest_to_keep(files: &BTreeMap<Name, u64>, verified: Name, bytes: u64) -> Name {
    archive::snapshots(files)
        .find(|snapshot| bytes_before(files, snapshot) >= bytes)
        .map_or(verified, |snapshot| snapshot.min(verified))
}

fn bytes_before(files: &BTreeMap<Name, u64>, snapshot: &Name) -> u64 {
    let older = files.iter().filter(|(name, _)| !name.is_needed_from(snapshot));
    older.map(|(_, size)| size).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn files(names: &str) -> BTreeMap<Name, u64> {
        names
            .split(' ')
            .map(|name| (Name::parse(name).unwrap(), 10))
            .collect()
    }

    #[test]
    fn pruning_stops_at_the_shortfall_or_the_verified_snapshot() {
        let files =
            files("1-10-1.0.last 1-11-19.0.log 1-20-2.0.last 1-20-29.0.log 1-30-3.0.last 1-40-4.0.last");
        let verified = Name::parse("1-30-3.0.last").unwrap();
        for (bytes, index) in [(1, 20), (20, 20), (21, 30), (50, 30), (999, 30)] {
            assert_eq!(oldest_to_keep(&files, verified, bytes).index, index, "{bytes}");
        }
    }

    #[test]
    fn pieces_of_recorded_or_complete_snapshots_stay() {
        let files = files("1-50-1.0.part 2-19-2.0.part 2-20-3.0.part 2-21-4.0.part 2-21-4.1.last");
        let abandoned = Name::parse("2-20-3.0.part").unwrap();
        assert_eq!(abandoned_pieces(&files, 2, 20), BTreeSet::from([abandoned]));
    }
}
