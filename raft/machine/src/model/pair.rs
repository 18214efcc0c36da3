//! A site pair: one role for all covered buckets, and removals that follow. Only empty, versioned buckets are covered.

use raft_types::commands::{BucketTarget, ChangeObject, ObjectChange};
use raft_types::pair::removals::{Removal, Removals};
use raft_types::pair::{PairChange, PairRecord, PairState};
use raft_types::records::{ClassSet, ObjectRecord, RetentionMode, VersionEntry};
use raft_types::replication::Rank;
use raft_types::{
    BucketId, Command, Committed, DeleteResult, Deletions, Feature, Gone, MillisUtc, ObjectKey, Outcome,
    Rejection,
};

use super::object::{as_object, name_of};
use super::replication::Arrival;
use super::{Model, No};

impl Model {
    pub(super) fn is_covered(&self, bucket: BucketId) -> bool {
        self.sites.get(&bucket).is_some_and(|site| site.is_covered)
    }

    /// Whether the bucket takes the other site's changes.
    pub(super) fn follows_site(&self, bucket: BucketId) -> bool {
        self.is_covered(bucket) && self.pair.as_ref().is_some_and(|pair| pair.state.receives())
    }

    /// Only the primary creates buckets and changes the covered ones.
    pub(super) fn admit_local(&self, command: &Command) -> Result<(), No> {
        let Some(pair) = self.pair.as_ref().filter(|pair| pair.state != PairState::Primary) else {
            return Ok(());
        };
        let is_refused = match command {
            Command::IfUnchanged(guarded) => return self.admit_local(&guarded.edit.clone().into()),
            Command::CreateBucket(_) => pair.peer.is_some(),
            Command::ConfigureBucket(configure) => match configure.bucket {
                BucketTarget::Existing(bucket) => self.is_covered(bucket),
                BucketTarget::New(_) => pair.peer.is_some(),
            },
            Command::DeleteBucket(delete) => self.is_covered(delete.bucket),
            Command::SetVersioning(set) => self.is_covered(set.bucket),
            Command::SetBucketOwner(set) => self.is_covered(set.bucket),
            Command::PutDocument(put) => put.kind.follows_primary() && self.is_covered(put.bucket),
            _ => false,
        };
        if is_refused {
            return Err(Rejection::Standby.into());
        }
        Ok(())
    }

    pub(super) fn change_pair(&mut self, change: &PairChange) -> Result<Outcome, No> {
        self.require(Feature::SitePairs)?;
        match change {
            PairChange::Set(set) => {
                if set.revision != self.pair.as_ref().map_or(0, |pair| pair.revision) {
                    return Err(Rejection::Changed.into());
                }
                let revision = self.moment.index;
                self.pair = set.pair.clone().map(|pair| PairRecord { revision, ..*pair });
            }
            PairChange::Cover(bucket) => {
                self.bucket_or_none(*bucket)?;
                self.pair.as_ref().ok_or(Rejection::Changed)?;
                self.site_mut(*bucket).is_covered = true;
                self.protect(*bucket)?;
            }
            PairChange::Uncover(bucket) => self.sites.retain(|id, site| id != bucket || !site.is_covered),
            PairChange::Remove(batch) => return self.follow_removals(batch),
            PairChange::EditQueue(queue) => {
                for edit in &queue.edits {
                    self.unsent.remove(&edit.version);
                    self.unsent
                        .extend(edit.removal.as_ref().map(|new| (edit.version, new.origin)));
                }
            }
        }
        let state = self.pair.as_ref().map(|pair| pair.state);
        self.sites.retain(|_, site| state.is_some() || !site.is_covered);
        for site in self.sites.values_mut().filter(|site| site.is_covered) {
            site.is_standby = state != Some(PairState::Primary);
        }
        Ok(Outcome::Done)
    }

    fn follow_removals(&mut self, batch: &Removals) -> Result<Outcome, No> {
        let receiver = self.pair.as_ref().filter(|pair| pair.state.receives());
        let period = receiver.ok_or(Rejection::NotStandby)?.period;
        if batch.removals.iter().any(|removal| removal.period != period) {
            return Err(Rejection::Changed.into());
        }
        let locked = DeleteResult::Rejected(Rejection::Locked);
        let mut results: Vec<DeleteResult> = Vec::new();
        for removal in &batch.removals {
            let mut earlier = batch.removals.iter().zip(&results);
            let result = if earlier.any(|(other, result)| other.key == removal.key && *result == locked) {
                locked.clone()
            } else {
                self.follow_removal(removal, batch.now)?
            };
            results.push(result);
        }
        Ok(Outcome::Deleted(Deletions { results }))
    }

    fn follow_removal(&mut self, removal: &Removal, now: MillisUtc) -> Result<DeleteResult, No> {
        let key = &removal.key;
        let found = self.bucket_by_name(&removal.bucket);
        let Some((bucket, _)) = found.filter(|(bucket, _)| self.is_covered(*bucket)) else {
            return Ok(DeleteResult::Rejected(Rejection::NoSuchVersion));
        };
        let rank = Rank::new(removal.origin, removal.expired);
        let earlier_null = self
            .entries(bucket, key)
            .iter()
            .find(|entry| removal.is_null && entry.is_null() && self.tracking(bucket, entry).rank() <= rank);
        let named = self.entry_with_origin(bucket, key, removal.origin);
        let Some(entry) = named.or(earlier_null).cloned() else {
            return Ok(DeleteResult::Rejected(self.withhold_null(bucket, removal)));
        };
        self.protect(bucket)?;
        if let Some(object) = as_object(&entry)
            && let Some(attributes) = object.attributes()
        {
            let is_lifted = removal.legal_hold > self.tracking(bucket, &entry).revisions.legal_hold;
            let is_retained = attributes
                .retention
                .is_some_and(|held| held.mode == RetentionMode::Compliance && now < held.until);
            if is_retained
                || self.binding_retention(object, true).is_some()
                || (attributes.legal_hold && !is_lifted)
            {
                return Ok(DeleteResult::Rejected(Rejection::Locked));
            }
            if attributes.legal_hold {
                self.change_object(&ChangeObject {
                    bucket,
                    key: key.clone(),
                    version: object.version,
                    change: ObjectChange::LegalHold(false),
                    bypasses_governance: true,
                })?;
            }
        }
        self.remove_entry(bucket, key, name_of(&entry));
        Ok(DeleteResult::Gone(Gone {
            removed: Some(name_of(&entry)),
            removed_marker: as_object(&entry).is_none(),
            marker: None,
        }))
    }

    /// A null object that was written here leaves the queue if the other site has deleted its predecessor.
    fn withhold_null(&mut self, bucket: BucketId, removal: &Removal) -> Rejection {
        let applies = self.has(Feature::OrderedRemovals) && removal.is_null && removal.expired.is_none();
        let own = self
            .entries(bucket, &removal.key)
            .iter()
            .find(|entry| applies && entry.is_null() && self.tracking(bucket, entry).received.is_none());
        let Some(version) = own.and_then(as_object).map(|object| object.version) else {
            return Rejection::NoSuchVersion;
        };
        self.site_mut(bucket).queued.remove(&version);
        Rejection::Changed
    }

    /// The version keeps everything but its content.
    pub(super) fn replace_lost(
        &mut self,
        bucket: BucketId,
        key: &ObjectKey,
        arrival: Arrival,
        new: ObjectRecord,
    ) -> Result<Committed, No> {
        let wanted = (arrival.version, new.size, new.etag);
        let found = self
            .entries(bucket, key)
            .iter()
            .filter_map(as_object)
            .find(|old| (old.version, old.size, old.etag) == wanted);
        let old = found.cloned().ok_or(Rejection::Changed)?;
        self.limit_backdating(bucket);
        for entry in self.versions.entry((bucket, key.clone())).or_default() {
            if let VersionEntry::Object(object) = entry
                && object.version == old.version
            {
                object.content = new.content.clone();
            }
        }
        self.moment.lost.push((old.content, ClassSet::of(old.placement)));
        Ok(Committed {
            version: old.version,
            is_null: old.is_null,
            versioning: self.bucket_or_none(bucket)?.versioning,
            etag: old.etag,
            size: old.size,
            checksums: Vec::new(),
            modified: old.modified,
        })
    }
}
