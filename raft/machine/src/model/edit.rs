//! Compare-and-set for the settings of buckets and versions.

use raft_types::commands::{BucketTarget, ChangeObject, ConfigureBucket, Edit, IfUnchanged, ObjectChange};
use raft_types::{Command, Digest, Feature, Outcome, Record, Rejection};
use sha2::{Digest as _, Sha256};

use super::object::as_object;
use super::{Model, No};

impl Model {
    /// An edit of the current revision behaves like its plain command, with all of that command's checks.
    pub(super) fn if_unchanged(
        &mut self,
        seq: u64,
        floor: u64,
        command: &IfUnchanged,
    ) -> Result<Outcome, No> {
        self.require(Feature::Safeguards)?;
        if command.seen != self.replaced_revision(&command.edit) {
            return Err(Rejection::Changed.into());
        }
        self.perform(seq, floor, &Command::from(command.edit.clone()))
    }

    /// The SHA-256 of what an edit replaces. A missing bucket or version has empty settings.
    pub(super) fn replaced_revision(&self, edit: &Edit) -> Digest {
        let content: Vec<u8> = match edit {
            Edit::Bucket(command) => self.replaced_configuration(command),
            Edit::Owner(command) => {
                let bucket = self.buckets.get(&command.bucket);
                bucket.map_or("", |bucket| bucket.owner.as_str()).into()
            }
            Edit::Object(command) => self.restoring_change(command).encode().to_vec(),
        };
        Digest(Sha256::digest(content).into())
    }

    fn replaced_configuration(&self, command: &ConfigureBucket) -> Vec<u8> {
        let BucketTarget::Existing(id) = command.bucket else {
            return Vec::new();
        };
        let texts = command
            .documents
            .iter()
            .filter_map(|new| self.documents.get(&(id, new.kind)));
        let mut content: Vec<u8> = texts.flat_map(|text| text.bytes()).collect();
        if command.lock.is_some() {
            let lock = self.buckets.get(&id).and_then(|bucket| bucket.lock);
            content.extend(lock.unwrap_or_default().encode());
        }
        content
    }

    /// The change that would undo `command`.
    fn restoring_change(&self, command: &ChangeObject) -> ObjectChange {
        let entries = self.entries(command.bucket, &command.key);
        let entry = entries.iter().find(|entry| entry.version() == command.version);
        let stored = entry.and_then(as_object).and_then(|object| object.attributes());
        let attributes = stored.cloned().unwrap_or_default();
        let mut change = command.change.clone();
        match &mut change {
            ObjectChange::Tags(set) => set.tags = attributes.tags,
            ObjectChange::Acl(acl) => acl.grants = attributes.grants,
            ObjectChange::LegalHold(is_held) => *is_held = attributes.legal_hold,
            ObjectChange::Retention(_) | ObjectChange::NoRetention => {
                return attributes
                    .retention
                    .map_or(ObjectChange::NoRetention, ObjectChange::Retention);
            }
        }
        change
    }
}
