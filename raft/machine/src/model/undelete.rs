//! Restores and purges of versions, and restores of deleted buckets.

use raft_types::history::{MAX_RESTORED_BLOBS, MAX_TARGETS, RestoreTarget, VersionTarget};
use raft_types::keys::Table;
use raft_types::records::{
    BucketDocument, BucketDocumentKind, Content, Event, EventKind, ObjectRecord, VersionEntry, VersionName,
    Versioning,
};
use raft_types::{
    BucketId, BucketName, DeleteResult, Deletions, Feature, Gone, Outcome, Rejection, Released,
};

use super::event::delete_event;
use super::object::{as_object, check_size, name_of};
use super::{Model, No, malformed};

fn check_length(targets: usize) -> Result<(), No> {
    if targets == 0 || targets > MAX_TARGETS {
        return malformed("a history command has 1 to 64 targets");
    }
    Ok(())
}

impl Model {
    pub(super) fn restore_versions(
        &mut self,
        bucket: BucketId,
        targets: &[RestoreTarget],
    ) -> Result<Outcome, No> {
        check_length(targets.len())?;
        let versioning = self.bucket_or_none(bucket)?.versioning;
        let mut results = Vec::new();
        let mut events = Vec::new();
        let mut blobs = 0;
        for target in targets {
            let mut copy = match self.restored_copy(bucket, target, &mut blobs) {
                Ok(copy) => copy,
                Err(rejection) => {
                    results.push(DeleteResult::Rejected(rejection));
                    continue;
                }
            };
            copy.version = self.next_version();
            let name = VersionName::of(copy.version, copy.is_null);
            events.push(Event {
                key: target.key.clone(),
                version: (versioning != Versioning::Off).then_some(name),
                size: copy.size,
                etag: Some(copy.etag),
                is_marker: false,
            });
            self.moment.taken.push(copy.content.clone());
            self.add_entry(bucket, &target.key, VersionEntry::Object(Box::new(copy)));
            results.push(DeleteResult::Gone(Gone {
                removed: None,
                removed_marker: false,
                marker: None,
            }));
        }
        self.record_events(EventKind::Copy, bucket, events)?;
        Ok(Outcome::Deleted(Deletions { results }))
    }

    fn restored_copy(
        &self,
        bucket: BucketId,
        target: &RestoreTarget,
        blobs: &mut usize,
    ) -> Result<ObjectRecord, Rejection> {
        if self.current(bucket, &target.key).map(|object| object.version) != target.replaces {
            return Err(Rejection::Changed);
        }
        let (.., source) = self
            .stored_objects()
            .find(|&(of, key, object)| of == bucket && *key == target.key && object.version == target.version)
            .ok_or(Rejection::SourceChanged)?;
        match &source.content {
            Content::External(_) => return Err(Rejection::ExternalContent),
            Content::Blobs(list) if *blobs + list.pieces.len() > MAX_RESTORED_BLOBS => {
                return Err(Rejection::TooLarge);
            }
            Content::Blobs(list) => *blobs += list.pieces.len(),
            Content::Blob(_) | Content::Manifest(_) => {}
        }
        let mut copy = source.clone();
        copy.modified = self.now;
        copy.is_null = self.buckets[&bucket].versioning == Versioning::Off;
        if target.drops_acl
            && let Some(mut attributes) = source.attributes().cloned()
        {
            attributes.grants.clear();
            copy.set_attributes(attributes);
        }
        check_size(&copy)?;
        Ok(copy)
    }

    pub(super) fn delete_if_current(
        &mut self,
        bucket: BucketId,
        targets: &[VersionTarget],
    ) -> Result<Outcome, No> {
        check_length(targets.len())?;
        self.bucket_or_none(bucket)?;
        let mut results = Vec::new();
        for VersionTarget { key, version } in targets {
            let result = match self.current(bucket, key) {
                Some(object) if object.version == *version => Ok(Gone {
                    removed: None,
                    removed_marker: false,
                    marker: self.delete_current(bucket, key, None, false)?,
                }),
                _ => Err(Rejection::Changed),
            };
            results.push((key, result));
        }
        self.finish_deletes(EventKind::DeleteBatch, bucket, results)
    }

    /// Removed versions go first, and without an event. No import brings a purged key back.
    pub(super) fn purge(&mut self, bucket: BucketId, targets: &[VersionTarget]) -> Result<(), No> {
        check_length(targets.len())?;
        self.limit_backdating(bucket);
        for VersionTarget { key, version } in targets {
            if let Some(row) = self.history_mut(bucket).removed.remove(&(key.clone(), *version)) {
                self.drop_content(&row.entry);
            }
        }
        let mut events = Vec::new();
        for VersionTarget { key, version } in targets {
            let entries = self.entries(bucket, key);
            let Some(entry) = entries.iter().find(|entry| entry.version() == *version).cloned() else {
                continue;
            };
            if as_object(&entry).is_some_and(|object| self.is_locked(object, false)) {
                return Err(Rejection::Locked.into());
            }
            self.take_entry(bucket, key, name_of(&entry));
            self.drop_content(&entry);
            if !self.transfers_of(bucket).is_empty() {
                self.origins.entry((bucket, key.clone())).or_default();
            }
            let gone = Gone {
                removed: Some(name_of(&entry)),
                removed_marker: as_object(&entry).is_none(),
                marker: None,
            };
            events.push(delete_event(key, &gone));
        }
        self.record_events(EventKind::DeleteBatch, bucket, events)
    }

    pub(super) fn restore_bucket(&mut self, bucket: BucketId, name: &BucketName) -> Result<Outcome, No> {
        let deleted = self.history_mut(bucket).settings.deleted.clone();
        let mut record = deleted.ok_or(Rejection::Changed)?.record;
        if let Some((_, other)) = self.bucket_by_name(name) {
            return Err(Rejection::BucketExists(other.owner).into());
        }
        if self.reclaim_transfers(bucket, usize::MAX) {
            return Ok(Outcome::Released(Released {
                finished: false,
                after: 0,
            }));
        }
        self.history_mut(bucket).settings.deleted = None;
        if !self.has(Feature::DroppedDocuments) {
            self.history_mut(bucket).possibly_dropped.clear();
        }
        if record.lock.is_some() {
            self.lock_clock = self.lock_clock.or(Some(self.now));
        }
        let old_name = std::mem::replace(&mut record.name, name.clone());
        record.transfers = 0;
        if record.key_version.is_some() || !self.named_versions(bucket).is_empty() {
            self.touch(Table::Keys);
        }
        self.buckets.insert(bucket, record);
        if old_name != *name {
            let no_policy = BucketDocument {
                kind: BucketDocumentKind::Policy,
                text: String::new(),
            };
            self.put_documents(bucket, &[no_policy])?;
        }
        Ok(Outcome::Done)
    }
}
