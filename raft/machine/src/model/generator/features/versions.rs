//! Commands that lock, change, expire or rewrite versions.

use raft_types::commands::{
    Acl, ChangeObject, ExpireObjects, ExpireTarget, ObjectChange, ReplaceBlobs, TagSet,
};
use raft_types::records::{
    AclGrant, AclPermission, Content, Grantee, MetadataPair, ObjectAttributes, ObjectRecord, Retention,
    RetentionMode,
};
use raft_types::{BucketId, Command, ETag, MillisUtc, ObjectKey, PartNumber, SessionId, limits};

use crate::model::blob::pieces_of;
use crate::model::generator::action::Action;
use crate::model::generator::choice::some_key;
use crate::model::generator::dice::Dice;
use crate::model::generator::history::History;
use crate::model::object::as_object;

impl History {
    /// A version with content, occasionally under the wrong bucket or key.
    fn some_stored_version(&self, dice: &mut Dice) -> Option<(BucketId, ObjectKey, ObjectRecord)> {
        let objects: Vec<_> = self.model.stored_objects().collect();
        let (bucket, key, object) = dice.pick(&objects)?;
        Some(match dice.below(16) {
            14 => (self.some_bucket(dice), key.clone(), object.clone()),
            15 => (bucket, some_key(dice), object.clone()),
            _ => (bucket, key.clone(), object.clone()),
        })
    }

    /// Like the gateway, this locks a version only in a bucket with Object Lock.
    pub(super) fn some_put_with_attributes(
        &mut self,
        session: SessionId,
        dice: &mut Dice,
    ) -> Option<Command> {
        let mut attributes = ObjectAttributes {
            tags: some_tags(dice),
            retention: dice.once_in(2).then(|| some_retention(self.at.now, dice)),
            legal_hold: dice.once_in(4),
            ..ObjectAttributes::default()
        };
        let Command::CommitObject(mut put) = self.object_command(Action::Put, session, dice)? else {
            return None;
        };
        if self.model.bucket(put.bucket)?.lock.is_none() {
            attributes.retention = None;
            attributes.legal_hold = false;
        }
        put.object.headers.get_or_insert_default().attributes = attributes.stored();
        Some(Command::CommitObject(put))
    }

    pub(super) fn some_object_change(&self, dice: &mut Dice) -> Option<Command> {
        let (bucket, key, object) = self.some_stored_version(dice)?;
        let retention = object.attributes().and_then(|attributes| attributes.retention);
        let until = retention.map_or(self.at.now, |retention| retention.until);
        let change = match dice.below(10) {
            0 | 1 => ObjectChange::Tags(TagSet {
                tags: some_tags(dice),
            }),
            2 => ObjectChange::Acl(Acl {
                grants: vec![AclGrant {
                    grantee: Grantee::AllUsers,
                    permission: dice.one(AclPermission::ALL),
                }],
            }),
            3 | 4 => ObjectChange::LegalHold(dice.once_in(2)),
            5 | 6 => ObjectChange::NoRetention,
            _ => ObjectChange::Retention(some_retention(until, dice)),
        };
        Some(Command::ChangeObject(Box::new(ChangeObject {
            bucket,
            key,
            version: object.version,
            change,
            bypasses_governance: dice.once_in(3),
        })))
    }

    pub(super) fn some_bypass(&mut self, session: SessionId, dice: &mut Dice) -> Option<Command> {
        let action = if dice.once_in(6) {
            Action::Delete
        } else {
            Action::DeleteVersion
        };
        match self.object_command(action, session, dice)? {
            Command::DeleteObjects(delete) => Some(Command::DeleteBypassingGovernance(delete)),
            _ => None,
        }
    }

    /// Versions and delete markers, mostly as they are now.
    pub(super) fn some_expiry(&self, dice: &mut Dice) -> Option<Command> {
        let bucket = self.some_bucket(dice);
        let entries = self.listed_versions(bucket);
        let mut targets = Vec::new();
        for _ in 0..dice.one(&[1, 1, 1, 2, 2, 4, 0]) {
            let (key, entry) = dice.pick(&entries)?;
            let version = entry.version();
            let is_current = self
                .model
                .current(bucket, &key)
                .is_some_and(|object| object.version == version);
            let tags = match as_object(&entry) {
                Some(object) if !dice.once_in(6) => object.tags().to_vec(),
                _ => some_tags(dice),
            };
            targets.push(ExpireTarget {
                key,
                version,
                is_current: is_current != dice.once_in(8),
                tags,
            });
        }
        let revision = self
            .model
            .bucket(bucket)
            .map_or(0, |record| record.documents_revision);
        Some(Command::ExpireObjects(ExpireObjects {
            bucket,
            documents_revision: revision + u64::from(dice.once_in(10)),
            targets,
        }))
    }

    pub(super) fn some_rewrite(&mut self, session: SessionId, dice: &mut Dice) -> Option<Command> {
        let (bucket, key, object) = self.some_stored_version(dice)?;
        let mut part = None;
        let mut pieces = pieces_of(&object.content, object.size);
        let mut size = object.size;
        if let Content::Manifest(upload) = object.content {
            let (number, record) = dice.pick(&self.model.list_parts(upload, None, usize::MAX))?;
            part = Some(number);
            pieces = record.pieces;
            size = record.size;
        }
        let mut old = pieces.first().map(|piece| piece.blob);
        match dice.below(20) {
            15 => old = None,
            16 => old = Some(self.some_blob(dice)),
            17 => part = None,
            18 => part = PartNumber::new(1),
            19 => size += 1,
            _ => {}
        }
        let corrects_etag = matches!(object.content, Content::External(_)) && dice.once_in(2);
        let mut written = self.some_written(session, bucket, dice);
        let count = written.blobs.len() as u64;
        for blob in &mut written.blobs {
            blob.size = size / count;
        }
        written.blobs[0].size += size % count;
        Some(Command::ReplaceBlobs(Box::new(ReplaceBlobs {
            bucket,
            key,
            version: object.version,
            part,
            old,
            written,
            etag: corrects_etag.then(|| ETag::of_whole([7; 16])),
        })))
    }
}

/// Ends just before `around`, exactly then, or later.
pub(super) fn some_retention(around: MillisUtc, dice: &mut Dice) -> Retention {
    Retention {
        mode: dice.one(RetentionMode::ALL),
        until: MillisUtc(around.0 - 1).plus_millis(dice.one(&[0, 1, 2, 5_000, 86_400_000])),
    }
}

pub(super) fn some_tags(dice: &mut Dice) -> Vec<MetadataPair> {
    let length = if dice.once_in(16) {
        limits::OBJECT_RECORD
    } else {
        dice.below(2)
    };
    let tag = MetadataPair {
        name: "tag".to_owned(),
        value: "x".repeat(length),
    };
    if dice.once_in(3) { Vec::new() } else { vec![tag] }
}
