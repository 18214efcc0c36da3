//! The revisions that compare-and-set commands check.

use raft_types::commands::{
    Acl, BucketTarget, ChangeObject, ConfigureBucket, Edit, IfUnchanged, ObjectChange, TagSet,
};
use raft_types::keys::VersionKey;
use raft_types::records::{ObjectRecord, VersionEntry};
use raft_types::{Command, Digest, Feature, Record};
use sha2::{Digest as _, Sha256};

use super::{bucket, bucket_documents, current, has_feature};
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// The revision of a setting with this content; see [`Edit`].
pub fn revision_of(content: impl AsRef<[u8]>) -> Digest {
    Digest(Sha256::digest(content).into())
}

/// The revision of what an edit would replace.
pub fn replaced_revision(tables: &impl ReadTables, edit: &Edit) -> Result<Digest, Fault> {
    Ok(match edit {
        Edit::Bucket(command) => revision_of(replaced_configuration(tables, command)?),
        Edit::Owner(command) => {
            let record = bucket(tables, command.bucket)?;
            revision_of(record.as_ref().map_or("", |record| record.owner.as_str()))
        }
        Edit::Object(command) => revision_of(replaced_attribute(tables, command)?.encode()),
    })
}

/// The command for an edit of revision `seen`, or `None` if that is outdated. Below level 7 this is the only check.
pub fn if_unchanged(tables: &impl ReadTables, seen: Digest, edit: Edit) -> Result<Option<Command>, Fault> {
    if replaced_revision(tables, &edit)? != seen {
        return Ok(None);
    }
    if !has_feature(tables, Feature::Safeguards)? {
        return Ok(Some(edit.into()));
    }
    Ok(Some(Command::IfUnchanged(Box::new(IfUnchanged::new(seen, edit)))))
}

fn replaced_configuration(tables: &impl ReadTables, command: &ConfigureBucket) -> Result<Vec<u8>, Fault> {
    let mut content = Vec::new();
    let BucketTarget::Existing(id) = command.bucket else {
        return Ok(content);
    };
    let stored = bucket_documents(tables, id)?;
    for new in &command.documents {
        content.extend(
            stored
                .iter()
                .filter(|old| old.kind == new.kind)
                .flat_map(|old| old.text.bytes()),
        );
    }
    if command.lock.is_some() {
        content.extend(
            bucket(tables, id)?
                .and_then(|record| record.lock)
                .unwrap_or_default()
                .encode(),
        );
    }
    Ok(content)
}

fn replaced_attribute(tables: &impl ReadTables, command: &ChangeObject) -> Result<ObjectChange, Fault> {
    let key = VersionKey {
        bucket: command.bucket,
        key: command.key.clone(),
        version: command.version,
    };
    let object = match rows::get(tables, &key)? {
        Some(VersionEntry::Object(object)) => Some(*object),
        _ => {
            current(tables, command.bucket, &command.key)?.filter(|object| object.version == command.version)
        }
    };
    let held = object
        .as_ref()
        .and_then(ObjectRecord::attributes)
        .cloned()
        .unwrap_or_default();
    Ok(match command.change {
        ObjectChange::Tags(_) => ObjectChange::Tags(TagSet { tags: held.tags }),
        ObjectChange::Acl(_) => ObjectChange::Acl(Acl { grants: held.grants }),
        ObjectChange::LegalHold(_) => ObjectChange::LegalHold(held.legal_hold),
        ObjectChange::Retention(_) | ObjectChange::NoRetention => held
            .retention
            .map_or(ObjectChange::NoRetention, ObjectChange::Retention),
    })
}
