//! Documents of buckets, and attributes of versions.

use raft_types::commands::{BucketTarget, ChangeObject, ConfigureBucket, ObjectChange};
use raft_types::keys::{BucketDocumentsKey, BucketKey, CurrentKey, Table, VersionKey};
use raft_types::records::{BucketDocumentKind, Content, VersionEntry, Versioning};
use raft_types::{Feature, Outcome, Record, Rejection, limits};

use super::changes::ChangeKind;
use super::context::Context;
use super::stop::Stop;
use super::versions::Place;
use super::{bucket, lock};
use crate::port::ReadTables;

pub(super) fn configure_bucket<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ConfigureBucket,
) -> Result<Outcome, Stop> {
    context.require(Feature::BucketConfiguration)?;
    if command
        .documents
        .iter()
        .any(|document| document.kind == BucketDocumentKind::Encryption)
    {
        context.require(Feature::EncryptionRules)?;
    }
    let (bucket, outcome) = match command.bucket {
        BucketTarget::Existing(bucket) => (bucket, Outcome::Done),
        BucketTarget::New(create) => match bucket::create(context, create)? {
            Outcome::BucketCreated(bucket) => (bucket, Outcome::BucketCreated(bucket)),
            other => return Ok(other),
        },
    };
    let mut record = bucket::open(context, bucket)?;
    if let Some(configuration) = command.lock {
        if outcome == Outcome::Done && record.versioning != Versioning::Enabled {
            return Err(Rejection::LockNeedsVersioning.into());
        }
        record.versioning = Versioning::Enabled;
        if record.lock.replace(configuration).is_none() {
            lock::add_bucket(context)?;
        }
    }
    let key = BucketDocumentsKey { bucket };
    let mut row = context.get(&key)?.unwrap_or_default();
    for document in command.documents {
        if document.text.len() > limits::BUCKET_DOCUMENT {
            return Err(Rejection::RecordTooLarge.into());
        }
        row.documents.retain(|other| other.kind != document.kind);
        row.documents
            .extend(Some(document).filter(|document| !document.text.is_empty()));
    }
    if row.documents.is_empty() {
        record.documents_revision = 0;
        context.delete(&key);
    } else {
        // Two commands of one entry share its index, but no view lies between them.
        record.documents_revision = context.index;
        context.put(&key, &row);
    }
    context.put(&BucketKey { bucket }, &record);
    context.changed(Table::Buckets);
    Ok(outcome)
}

pub(super) fn change_object<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ChangeObject,
) -> Result<Outcome, Stop> {
    context.require(Feature::BucketConfiguration)?;
    let ChangeObject {
        bucket,
        key,
        version,
        change,
        bypasses_governance,
    } = command;
    let settings = bucket::open(context, bucket)?;
    let current_key = CurrentKey {
        bucket,
        key: key.clone(),
    };
    let version_key = VersionKey { bucket, key, version };
    let current = context
        .get(&current_key)?
        .filter(|current| current.version == version);
    let is_current = current.is_some();
    let mut object = match (current, context.get(&version_key)?) {
        (Some(object), _) => object,
        (None, Some(VersionEntry::Object(object))) => *object,
        (None, _) => return Err(Rejection::Changed.into()),
    };
    let mut attributes = object.attributes().cloned().unwrap_or_default();
    let before = attributes.retention;
    let kind = match change {
        ObjectChange::Tags(_) => ChangeKind::Tags,
        ObjectChange::Acl(_) => ChangeKind::Acl,
        ObjectChange::Retention(_) | ObjectChange::NoRetention => ChangeKind::Retention,
        ObjectChange::LegalHold(_) => ChangeKind::LegalHold,
    };
    match change {
        ObjectChange::Tags(set) => attributes.tags = set.tags,
        ObjectChange::Acl(acl) => attributes.grants = acl.grants,
        _ if settings.lock.is_none() => return Err(Rejection::NoObjectLock.into()),
        _ if matches!(object.content, Content::External(_)) => return Err(Rejection::ExternalContent.into()),
        ObjectChange::Retention(retention) => attributes.retention = Some(retention),
        ObjectChange::NoRetention => attributes.retention = None,
        ObjectChange::LegalHold(is_on) => attributes.legal_hold = is_on,
    }
    lock::check_replacement(context, before, attributes.retention, bypasses_governance)?;
    object.set_attributes(attributes);
    if object.encoded_len() > limits::OBJECT_RECORD {
        return Err(Rejection::RecordTooLarge.into());
    }
    let place = Place::new(bucket, &settings, &current_key.key);
    context.changes.object(kind, &place, &object);
    if is_current {
        context.put(&current_key, &object);
    } else {
        context.put(&version_key, &VersionEntry::Object(Box::new(object)));
    }
    Ok(Outcome::Done)
}
