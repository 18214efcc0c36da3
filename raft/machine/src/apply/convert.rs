//! Encryption and decryption of existing objects.

use raft_types::commands::{ClearBucketKey, ReplaceBlobs, Written};
use raft_types::history::RemovedVersionKey;
use raft_types::keys::{BucketKey, CurrentKey, PartKey, Table, VersionKey};
use raft_types::records::{ClassSet, Content, VersionEntry};
use raft_types::{BlobId, BucketId, Feature, Outcome, Record, Rejection, limits};

use super::context::Context;
use super::history::removed::limit_backdating;
use super::numbered::required;
use super::stop::Stop;
use super::{bucket, transfer, written};
use crate::port::ReadTables;
use crate::queries;

pub(super) fn replace_blobs<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ReplaceBlobs,
) -> Result<Outcome, Stop> {
    context.require(Feature::KeyRotation)?;
    let ReplaceBlobs {
        bucket,
        key,
        version,
        part,
        old,
        written,
        etag,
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
    let removed_key = RemovedVersionKey(version_key.clone());
    // The original of a removed external version no longer belongs to the bucket.
    let removed = context.get(&removed_key)?.filter(|_| old.is_some());
    let other = context
        .get(&version_key)?
        .or_else(|| removed.as_ref().map(|row| row.entry.clone()));
    let mut object = match (current, other) {
        (Some(object), _) => object,
        (None, Some(VersionEntry::Object(object))) => *object,
        (None, _) => return Err(Rejection::Changed.into()),
    };
    let first = match (&object.content, part) {
        (Content::Blob(blob), None) => Some(*blob),
        (Content::Blobs(list), None) => list.pieces.first().map(|piece| piece.blob),
        // Copies of the object share the part row.
        (&Content::Manifest(upload), Some(number)) => {
            return replace_part(context, bucket, &PartKey { upload, number }, old, &written);
        }
        (Content::External(_), None) => None,
        _ => return Err(Rejection::Changed.into()),
    };
    if first != old {
        return Err(Rejection::Changed.into());
    }
    transfer::let_go(context, bucket, &object)?;
    object.etag = etag.unwrap_or(object.etag);
    context.references.let_go(&object);
    limit_backdating(context, bucket)?;
    object.content = written::content_of(written::commit(
        context,
        bucket,
        &settings,
        &written,
        object.size,
    )?);
    context.references.label(&object);
    if object.encoded_len() > limits::OBJECT_RECORD {
        return Err(Rejection::RecordTooLarge.into());
    }
    if is_current {
        context.put(&current_key, &object);
    } else if let Some(mut row) = removed {
        row.entry = VersionEntry::Object(Box::new(object));
        context.put(&removed_key, &row);
    } else {
        context.put(&version_key, &VersionEntry::Object(Box::new(object)));
    }
    Ok(Outcome::Done)
}

pub(super) fn replace_part<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    key: &PartKey,
    old: Option<BlobId>,
    written: &Written,
) -> Result<Outcome, Stop> {
    let settings = bucket::open(context, bucket)?;
    let row = context
        .get(key)?
        .filter(|row| row.pieces.first().is_some_and(|piece| Some(piece.blob) == old));
    let mut row = required(row, Rejection::Changed)?;
    context.references.let_go_list(&row.pieces, row.classes);
    row.pieces = written::commit(context, bucket, &settings, written, row.size)?;
    context.references.label_part(&row, ClassSet::STANDARD);
    context.put(key, &row);
    Ok(Outcome::Done)
}

pub(super) fn clear_key<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    &ClearBucketKey { bucket }: &ClearBucketKey,
) -> Result<Outcome, Stop> {
    context.require(Feature::KeyRotation)?;
    let mut record = bucket::open(context, bucket)?;
    context.changed(Table::Keys);
    // Writes that are in flight still need the keys, so the first command never deletes them.
    if record.key_version.take().is_none()
        && let Some(keys) = queries::unused_keys(&*context.tx, bucket)?
    {
        for key in keys.iter().take(limits::REWRAPPED_KEYS) {
            context.delete(key);
            record.deleted_key_version = record.deleted_key_version.max(Some(key.version));
        }
    }
    context.put(&BucketKey { bucket }, &record);
    context.changed(Table::Buckets);
    Ok(Outcome::Done)
}
