//! Buckets and their counters.

use raft_types::commands::{CreateBucket, DeleteBucket, SetVersioning};
use raft_types::keys::Table;
use raft_types::records::{
    BucketCounters, BucketRecord, DeadUpload, DocumentKind, ReleaseSubject, VersionEntry, Versioning,
};
use raft_types::{BucketId, BucketName, Feature, Outcome, Rejection, UploadId};

use super::{Model, No, malformed};

impl Model {
    pub(super) fn bucket_or_none(&self, bucket: BucketId) -> Result<&BucketRecord, No> {
        Ok(self.buckets.get(&bucket).ok_or(Rejection::NoSuchBucket)?)
    }

    pub(super) fn bucket_mut(&mut self, bucket: BucketId) -> Result<&mut BucketRecord, No> {
        Ok(self.buckets.get_mut(&bucket).ok_or(Rejection::NoSuchBucket)?)
    }

    pub(super) fn create_bucket(&mut self, command: &CreateBucket) -> Result<Outcome, No> {
        if let Some((_, existing)) = self.bucket_by_name(&command.name) {
            return Err(Rejection::BucketExists(existing.owner).into());
        }
        let id = BucketId(self.given.bucket.0 + 1);
        self.given.bucket = id;
        let record = BucketRecord {
            name: command.name.clone(),
            owner: command.owner.clone(),
            created: self.now,
            versioning: Versioning::Off,
            key_version: None,
            deleted_key_version: None,
            transfers: 0,
            documents_revision: 0,
            lock: None,
        };
        self.buckets.insert(id, record);
        self.follow_default_window(id);
        Ok(Outcome::BucketCreated(id))
    }

    /// Versions keep a bucket, delete markers included, and so does a store that is still being listed. Uploads do
    /// not: they are released.
    pub(super) fn delete_bucket(&mut self, command: &DeleteBucket) -> Result<Outcome, No> {
        let id = command.bucket;
        let record = self.bucket_or_none(id)?.clone();
        let transfers = self.transfers_of(id);
        let reads_through = transfers
            .iter()
            .any(|(_, transfer)| transfer.progress.reads_through);
        let has_snapshots = !self.history_mut(id).snapshots.is_empty();
        if reads_through || has_snapshots || self.versions.keys().any(|(bucket, _)| *bucket == id) {
            return Err(Rejection::BucketNotEmpty.into());
        }
        self.buckets.remove(&id);
        self.transfers.retain(|(bucket, _), _| *bucket != id);
        if self.buckets.values().all(|bucket| bucket.lock.is_none()) {
            self.lock_clock = None;
        }
        let dropped = self.rules.remove(&id).unwrap_or_default();
        if self.has(Feature::DroppedDocuments) {
            self.history_mut(id).dropped.extend(dropped);
        } else {
            let all = [
                DocumentKind::Notification,
                DocumentKind::Replication,
                DocumentKind::Website,
            ];
            self.history_mut(id).possibly_dropped.extend(all);
        }
        if !self.keep_deleted(id, &record) {
            self.destroy_bucket(id, &record);
        }
        Ok(Outcome::Done)
    }

    pub(super) fn destroy_bucket(&mut self, id: BucketId, record: &BucketRecord) {
        self.histories.remove(&id);
        self.keys.retain(|(bucket, _), _| *bucket != id);
        self.documents.retain(|(bucket, _), _| *bucket != id);
        self.touch(Table::Buckets);
        if record.transfers > 0 || self.uploads.keys().any(|(bucket, ..)| *bucket == id) {
            self.release_later(ReleaseSubject::Bucket(id));
        }
    }

    pub(super) fn set_versioning(&mut self, command: &SetVersioning) -> Result<Outcome, No> {
        if command.versioning == Versioning::Off {
            return malformed("versioning is never switched off");
        }
        let is_paired = self.sites.contains_key(&command.bucket) && !self.is_covered(command.bucket);
        let bucket = self.bucket_mut(command.bucket)?;
        if bucket.lock.is_some() && command.versioning != Versioning::Enabled {
            return Err(Rejection::LockNeedsVersioning.into());
        }
        if is_paired && command.versioning != Versioning::Enabled {
            return Err(Rejection::ReplicationNeedsVersioning.into());
        }
        bucket.versioning = command.versioning;
        Ok(Outcome::Done)
    }

    /// A bucket.
    pub fn bucket(&self, bucket: BucketId) -> Option<BucketRecord> {
        self.buckets.get(&bucket).cloned()
    }

    /// The bucket that bears a name now.
    pub fn bucket_by_name(&self, name: &BucketName) -> Option<(BucketId, BucketRecord)> {
        let found = self.buckets.iter().find(|(_, bucket)| bucket.name == *name);
        found.map(|(id, bucket)| (*id, bucket.clone()))
    }

    /// Buckets in the order of their names, those after a name.
    pub fn buckets_after(&self, after: Option<&BucketName>, limit: usize) -> Vec<(BucketId, BucketRecord)> {
        let mut buckets: Vec<_> = self
            .buckets
            .iter()
            .map(|(id, bucket)| (*id, bucket.clone()))
            .collect();
        buckets.sort_by(|(_, one), (_, other)| one.name.cmp(&other.name));
        buckets.retain(|(_, bucket)| Some(&bucket.name) > after);
        buckets.truncate(limit);
        buckets
    }

    /// What a bucket holds, summed up. Nothing is counted for one that is gone.
    pub fn bucket_counters(&self, bucket: BucketId) -> BucketCounters {
        let mut counters = BucketCounters::default();
        if !self.is_live_or_restorable(bucket) {
            return counters;
        }
        for (_, entries) in self.versions.iter().filter(|((of, _), _)| *of == bucket) {
            for (place, entry) in entries.iter().rev().enumerate() {
                match entry {
                    VersionEntry::Object(object) => {
                        counters.bytes += object.size;
                        counters.objects += u64::from(place == 0);
                        counters.versions += u64::from(place > 0);
                    }
                    VersionEntry::DeleteMarker(_) => counters.versions += 1,
                }
            }
        }
        counters.class_counts = self.bucket_class_counts(bucket);
        counters.uploads = self.uploads.keys().filter(|(of, ..)| *of == bucket).count() as u64;
        for (upload, parts) in &self.parts {
            let is_listed = |number| {
                self.manifests
                    .get(upload)
                    .is_some_and(|manifest| manifest.lists(number))
            };
            if self.bucket_of_parts(*upload) == Some(bucket) {
                let unlisted = parts.iter().filter(|(number, _)| !is_listed(**number));
                counters.part_bytes += unlisted.map(|(_, part)| part.size).sum::<u64>();
            }
        }
        counters
    }

    /// The bucket of an upload, be it open, completed or aborted.
    fn bucket_of_parts(&self, upload: UploadId) -> Option<BucketId> {
        let open = self
            .uploads
            .keys()
            .find(|(.., id)| *id == upload)
            .map(|(bucket, ..)| *bucket);
        let completed = || self.manifests.get(&upload).map(|manifest| manifest.bucket);
        let aborted = || {
            self.releases.values().find_map(|release| match release.subject {
                ReleaseSubject::Upload(DeadUpload { bucket, upload: id }) if id == upload => Some(bucket),
                _ => None,
            })
        };
        open.or_else(completed).or_else(aborted)
    }
}
