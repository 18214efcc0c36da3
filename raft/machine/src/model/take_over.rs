//! Take-overs: a transfer adds to the history of a key for as long as the newest entry is its own.

use raft_types::commands::{CopiedContent, CopiedOriginal, TakeOver, UploadTarget};
use raft_types::records::{
    Content, DeleteMarker, ObjectRecord, Original, ReleaseSubject, VersionEntry, VersionName, Versioning,
};
use raft_types::{BucketId, Feature, Outcome, Rejection, TransferId, VersionId};

use super::object::check_size;
use super::{Model, No};

impl Model {
    pub(super) fn take_over(
        &mut self,
        bucket: BucketId,
        id: TransferId,
        command: &TakeOver,
    ) -> Result<Outcome, No> {
        if command.skips_default_retention {
            self.require(Feature::Safeguards)?;
        }
        if self.original(bucket, id, &command.key) != command.expected {
            return Err(Rejection::Changed.into());
        }
        let copy = command.copy.as_ref();
        let version = match copy {
            Some(copy) if copy.fills_external => Some(self.fill_external(bucket, id, command, copy)?),
            _ => self.extend_history(bucket, id, command)?,
        };
        let place = (bucket, command.key.clone());
        if version.is_none() {
            self.origins.remove(&place);
            return Ok(Outcome::Done);
        }
        let originals = self.origins.entry(place).or_default();
        originals.retain(|original| original.transfer != id);
        originals.push(Original {
            transfer: id,
            tag: copy.map(|copy| copy.tag.clone()).unwrap_or_default(),
            size: copy.map_or(0, |copy| copy.object.size),
            is_adopted: copy.is_some(),
            version,
            source_version: command.source_version.clone(),
            modified: Some(command.modified),
            is_deleted: copy.is_none(),
            is_expired: copy.is_some_and(|copy| copy.fills_external)
                && command.expected.as_ref().is_some_and(|known| known.is_expired),
        });
        Ok(Outcome::Done)
    }

    /// Returns the new entry; a deletion in an unversioned bucket leaves none.
    fn extend_history(
        &mut self,
        bucket: BucketId,
        id: TransferId,
        command: &TakeOver,
    ) -> Result<Option<VersionId>, No> {
        let key = &command.key;
        let own = command.expected.as_ref().and_then(|original| original.version);
        let is_free = match self.entries(bucket, key).last() {
            Some(newest) => own == Some(newest.version()),
            None => !self.origins.contains_key(&(bucket, key.clone())),
        };
        if !is_free {
            return Err(Rejection::Changed.into());
        }
        if let Some(external) = self.imported_by(bucket, id, key) {
            self.remove_entry(bucket, key, VersionName::of(external.version, external.is_null));
        }
        let versioning = self.bucket_or_none(bucket)?.versioning;
        let modified = self.now.min(command.modified);
        let entry = match &command.copy {
            Some(copy) => {
                let mut object = self.copied_version(bucket, command, copy)?;
                object.modified = modified;
                check_size(&object)?;
                self.check_placement(object.placement)?;
                VersionEntry::Object(Box::new(object))
            }
            None if versioning == Versioning::Off => {
                self.remove_entry(bucket, key, VersionName::Null);
                return Ok(None);
            }
            None => VersionEntry::DeleteMarker(DeleteMarker {
                version: self.next_version(),
                is_null: versioning == Versioning::Suspended,
                modified,
                owner: None,
            }),
        };
        let version = entry.version();
        self.add_entry(bucket, key, entry);
        Ok(Some(version))
    }

    fn fill_external(
        &mut self,
        bucket: BucketId,
        id: TransferId,
        command: &TakeOver,
        copy: &CopiedOriginal,
    ) -> Result<VersionId, No> {
        let key = &command.key;
        let external = self.imported_by(bucket, id, key).ok_or(Rejection::Changed)?;
        let original = self.original(bucket, id, key).ok_or(Rejection::Changed)?;
        if !original.is_adopted || original.tag != copy.tag || external.size != copy.object.size {
            return Err(Rejection::Changed.into());
        }
        let copied = self.copied_version(bucket, command, copy)?;
        let object = self.version_mut(bucket, key, external.version)?;
        object.add_copied_attributes(copied.attributes().cloned().unwrap_or_default());
        object.etag = copied.etag;
        object.content = copied.content;
        check_size(object)?;
        Ok(external.version)
    }

    fn copied_version(
        &mut self,
        bucket: BucketId,
        command: &TakeOver,
        copy: &CopiedOriginal,
    ) -> Result<ObjectRecord, No> {
        let content = match &copy.content {
            CopiedContent::Blobs(written) => self.write(bucket, written, copy.object.size)?,
            CopiedContent::Parts(parts) => {
                let upload = parts.upload;
                let key = command.key.clone();
                let target = UploadTarget { bucket, key, upload };
                self.open_upload(&target)?;
                if self.add_manifest(&target, &parts.listed, &parts.digest, copy.object.size)? {
                    self.release_later(ReleaseSubject::UnlistedParts(upload));
                }
                self.uploads.remove(&(bucket, target.key, upload));
                Content::Manifest(upload)
            }
        };
        let versioning = self.bucket_or_none(bucket)?.versioning;
        let mut object = self.new_version(versioning, copy.object.clone(), content);
        let has_lock = object
            .attributes()
            .is_some_and(|attributes| attributes.legal_hold || attributes.retention.is_some());
        if has_lock && self.bucket_or_none(bucket)?.lock.is_none() {
            return Err(Rejection::NoObjectLock.into());
        }
        if !command.skips_default_retention {
            self.retain_by_default(bucket, &mut object)?;
        }
        Ok(object)
    }
}
