//! Imports, migrations and exports: their runs and tallies.

use std::collections::BTreeMap;

use raft_types::commands::{ChangeTransfer, SaveTransfer, TransferChange};
use raft_types::records::{
    Content, SkippedRecord, Tally, TransferPhase, TransferProgress, TransferRecord, TransferSpec,
};
use raft_types::{BackendId, BucketId, Feature, MillisUtc, Outcome, Rejection, TransferId, limits};

use super::{Model, No, malformed};

pub(super) fn check_length(keys: usize) -> Result<(), No> {
    if keys > limits::TRANSFER_KEYS {
        return malformed("too many keys");
    }
    Ok(())
}

fn has_same_location(old: &TransferSpec, new: &TransferSpec) -> bool {
    old.is_export == new.is_export
        && old.backend == new.backend
        && old.prefix == new.prefix
        && old.strips_prefix == new.strips_prefix
        && old.source_bucket == new.source_bucket
}

/// Removes the first `limit` matching items, and returns whether there was one.
fn remove_first<K: Ord + Clone, V>(
    map: &mut BTreeMap<K, V>,
    limit: usize,
    matches: impl Fn(&K) -> bool,
) -> bool {
    let keys: Vec<K> = map
        .keys()
        .filter(|key| matches(key))
        .take(limit)
        .cloned()
        .collect();
    map.retain(|key, _| !keys.contains(key));
    !keys.is_empty()
}

impl Model {
    pub(super) fn has_live_transfers(&self) -> bool {
        let identity = self.identity.as_ref();
        identity.is_some_and(|identity| identity.feature_level >= Feature::LiveTransfers.since())
    }

    pub(super) fn change_transfer(&mut self, command: &ChangeTransfer) -> Result<Outcome, No> {
        self.require(Feature::Transfers)?;
        let is_of_level_5 = match &command.change {
            TransferChange::TakeOver(_) => false,
            TransferChange::Start(spec) => !spec.needs_level_6(),
            TransferChange::Save(save) => save.progress.for_level_5() == save.progress,
            _ => true,
        };
        if !is_of_level_5 && !self.has_live_transfers() {
            return malformed("the feature level is too low");
        }
        let bucket = command.bucket;
        let id = command.transfer;
        let next = self.bucket_or_none(bucket)?.transfers + 1;
        if let TransferChange::Start(spec) = &command.change
            && id.0 == next
            && next <= limits::TRANSFERS
        {
            self.add_transfer(bucket, id, spec)?;
        }
        let mut transfer = self
            .transfers
            .get(&(bucket, id))
            .cloned()
            .ok_or(Rejection::Changed)?;
        if command.revision.unwrap_or(transfer.revision) != transfer.revision {
            return Err(Rejection::Changed.into());
        }
        match &command.change {
            // Changes of originals leave the revision as it is.
            TransferChange::Import(_) | TransferChange::TakeOver(_)
                if transfer.spec.is_export || transfer.is_cancelled =>
            {
                return Err(Rejection::Changed.into());
            }
            TransferChange::Import(list) => return self.import_originals(bucket, id, &list.found),
            TransferChange::TakeOver(change) => return self.take_over(bucket, id, change),
            TransferChange::Forget(list) => return self.forget_originals(bucket, id, &list.keys),
            TransferChange::Remove(list) => return self.remove_originals(bucket, id, &list.keys),
            TransferChange::Start(spec) => {
                // Known originals must stay reachable.
                if self.originals_of(bucket, id).objects > 0 && !has_same_location(&transfer.spec, spec) {
                    return Err(Rejection::Changed.into());
                }
                if !has_same_location(&transfer.spec, spec) {
                    transfer.progress.current_as_of = MillisUtc(0);
                }
                transfer.spec = spec.clone();
                transfer.is_cancelled = false;
                let phase = if spec.is_export {
                    TransferPhase::Copying
                } else {
                    TransferPhase::Listing
                };
                self.begin_run(&mut transfer, phase);
            }
            TransferChange::Commit => {
                transfer.is_committed = true;
                // A listing is followed by the copy phase anyway.
                if transfer.progress.phase != TransferPhase::Listing {
                    self.begin_run(&mut transfer, TransferPhase::Copying);
                }
            }
            TransferChange::Cancel => {
                transfer.is_cancelled = true;
                transfer.is_committed = false;
                // An import still has its external versions to remove.
                let phase = if transfer.spec.is_export {
                    TransferPhase::Done
                } else {
                    TransferPhase::Copying
                };
                self.begin_run(&mut transfer, phase);
            }
            TransferChange::Save(save) => {
                transfer.progress = save.progress.clone();
                self.save_skipped(bucket, id, save)?;
            }
        }
        transfer.revision += 1;
        self.transfers.insert((bucket, id), transfer);
        Ok(Outcome::Done)
    }

    fn add_transfer(&mut self, bucket: BucketId, id: TransferId, spec: &TransferSpec) -> Result<(), No> {
        self.bucket_mut(bucket)?.transfers += 1;
        let transfer = TransferRecord {
            spec: spec.clone(),
            revision: 0,
            is_committed: false,
            is_cancelled: false,
            progress: TransferProgress::default(),
            originals: Tally::default(),
            external: Tally::default(),
        };
        self.transfers.insert((bucket, id), transfer);
        Ok(())
    }

    /// Requests consult the store until it is listed.
    fn begin_run(&self, transfer: &mut TransferRecord, phase: TransferPhase) {
        transfer.progress = TransferProgress {
            phase,
            reads_through: phase == TransferPhase::Listing,
            began: self.now,
            saved: self.now,
            last_listed: transfer.progress.last_listed,
            current_as_of: transfer.progress.current_as_of,
            ..TransferProgress::default()
        };
    }

    /// The listed objects are the last ones that the progress counts.
    fn save_skipped(&mut self, bucket: BucketId, id: TransferId, save: &SaveTransfer) -> Result<(), No> {
        check_length(save.skipped.len())?;
        let earlier = save.progress.skipped.saturating_sub(save.skipped.len() as u64);
        for (number, record) in (earlier..).zip(&save.skipped) {
            self.skipped.insert((bucket, id, number), record.clone());
        }
        self.skipped
            .retain(|(.., number), _| *number < limits::SKIPPED_LISTED);
        Ok(())
    }

    /// One step of reclaiming a deleted bucket's transfers. Returns whether anything was left.
    pub(super) fn reclaim_transfers(&mut self, bucket: BucketId, limit: usize) -> bool {
        remove_first(&mut self.origins, limit, |(of, _)| *of == bucket)
            || remove_first(&mut self.skipped, limit, |(of, ..)| *of == bucket)
    }

    /// A transfer, with its tallies.
    pub fn transfer(&self, bucket: BucketId, id: TransferId) -> Option<TransferRecord> {
        let mut transfer = self.transfers.get(&(bucket, id))?.clone();
        transfer.originals = self.originals_of(bucket, id);
        for (of, _, object) in self.objects() {
            if of == bucket && object.content == Content::External(id) {
                transfer.external.add(object.size);
            }
        }
        Some(transfer)
    }

    pub(super) fn transfers_of(&self, bucket: BucketId) -> Vec<(TransferId, TransferRecord)> {
        let own = self.transfers.keys().filter(|(of, _)| *of == bucket);
        own.filter_map(|&(_, id)| Some((id, self.transfer(bucket, id)?)))
            .collect()
    }

    pub(super) fn imports_from(&self, backend: BackendId) -> impl Iterator<Item = TransferRecord> {
        self.transfers
            .iter()
            .filter(move |(_, transfer)| transfer.spec.backend == Some(backend))
            .filter_map(move |(&(bucket, id), _)| self.transfer(bucket, id))
    }

    /// The objects that the last run of a transfer has skipped.
    pub fn skipped(&self, bucket: BucketId, id: TransferId) -> Vec<SkippedRecord> {
        let count = self
            .transfers
            .get(&(bucket, id))
            .map_or(0, |transfer| transfer.progress.skipped);
        let listed = self.skipped.range((bucket, id, 0)..(bucket, id, count));
        listed.map(|(_, record)| record.clone()).collect()
    }
}
