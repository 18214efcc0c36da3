//! Bucket configuration and the attributes of versions.

use raft_types::commands::{BucketTarget, ChangeObject, ConfigureBucket, ObjectChange, SetBucketOwner};
use raft_types::keys::Table;
use raft_types::records::{BucketDocument, Content, DocumentKind, Retention, Versioning};
use raft_types::{BucketId, Feature, Outcome, Rejection, limits};

use super::object::check_size;
use super::{Model, No};

impl Model {
    /// Object Lock needs versioning, which only a new bucket gets automatically.
    pub(super) fn configure_bucket(&mut self, command: &ConfigureBucket) -> Result<Outcome, No> {
        self.require(Feature::BucketConfiguration)?;
        let mut outcome = Outcome::Done;
        let id = match &command.bucket {
            BucketTarget::Existing(id) => *id,
            BucketTarget::New(create) => {
                outcome = self.create_bucket(create)?;
                let id = self.given.bucket;
                if command.lock.is_some() {
                    self.bucket_mut(id)?.versioning = Versioning::Enabled;
                }
                id
            }
        };
        let bucket = self.bucket_mut(id)?;
        if command.lock.is_some() {
            if bucket.versioning != Versioning::Enabled {
                return Err(Rejection::LockNeedsVersioning.into());
            }
            bucket.lock = command.lock;
            self.lock_clock = self.lock_clock.or(Some(self.now));
        }
        self.put_documents(id, &command.documents)?;
        self.touch(Table::Buckets);
        Ok(outcome)
    }

    pub(super) fn set_bucket_owner(&mut self, command: &SetBucketOwner) -> Result<Outcome, No> {
        self.require(Feature::Tenants)?;
        if self.bucket_or_none(command.bucket)?.owner != command.owner
            && let Some(kinds) = self.rules.get_mut(&command.bucket)
        {
            kinds.remove(&DocumentKind::Notification);
        }
        self.bucket_mut(command.bucket)?.owner = command.owner.clone();
        self.touch(Table::Buckets);
        Ok(Outcome::Done)
    }

    /// An empty text deletes a document. A bucket without documents has revision 0.
    pub(super) fn put_documents(&mut self, bucket: BucketId, documents: &[BucketDocument]) -> Result<(), No> {
        for document in documents {
            if document.text.len() > limits::BUCKET_DOCUMENT {
                return Err(Rejection::RecordTooLarge.into());
            }
            self.documents
                .insert((bucket, document.kind), document.text.clone());
        }
        self.documents.retain(|_, text| !text.is_empty());
        let has_documents = self.documents.keys().any(|(of, _)| *of == bucket);
        let revision = if has_documents { self.moment.index } else { 0 };
        self.bucket_mut(bucket)?.documents_revision = revision;
        Ok(())
    }

    /// A binding retention can only be extended. It does not freeze the other attributes.
    pub(super) fn change_object(&mut self, command: &ChangeObject) -> Result<Outcome, No> {
        self.require(Feature::BucketConfiguration)?;
        let before = self
            .version_mut(command.bucket, &command.key, command.version)?
            .clone();
        let changes_lock = !matches!(command.change, ObjectChange::Tags(_) | ObjectChange::Acl(_));
        if changes_lock && self.bucket_or_none(command.bucket)?.lock.is_none() {
            return Err(Rejection::NoObjectLock.into());
        }
        if changes_lock && matches!(before.content, Content::External(_)) {
            return Err(Rejection::ExternalContent.into());
        }
        let binding = self.binding_retention(&before, command.bypasses_governance);
        let conflicts =
            |new: Retention| binding.is_some_and(|old| new.mode != old.mode || new.until < old.until);
        let mut attributes = before.attributes().cloned().unwrap_or_default();
        match command.change.clone() {
            ObjectChange::Tags(set) => attributes.tags = set.tags,
            ObjectChange::Acl(acl) => attributes.grants = acl.grants,
            ObjectChange::LegalHold(is_held) => attributes.legal_hold = is_held,
            ObjectChange::Retention(new) if !conflicts(new) => attributes.retention = Some(new),
            ObjectChange::NoRetention if binding.is_none() => attributes.retention = None,
            ObjectChange::Retention(_) | ObjectChange::NoRetention => return Err(Rejection::Locked.into()),
        }
        let object = self.version_mut(command.bucket, &command.key, command.version)?;
        object.set_attributes(attributes);
        check_size(object)?;
        // Setting a lock counts even if the version has the same one already.
        if matches!(
            command.change,
            ObjectChange::Retention(_) | ObjectChange::LegalHold(true)
        ) {
            self.admit_lock(self.base_of_object(&before))?;
        }
        Ok(Outcome::Done)
    }
}
