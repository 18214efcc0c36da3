//! Storage class transitions. They change only rows; repair then moves the bytes.

use raft_types::commands::{ExpireTarget, RelabelParts, SetClass};
use raft_types::keys::{ManifestKey, PartKey, RelabelKey, VersionKey};
use raft_types::records::{
    ClassSet, Content, ManifestRecord, ObjectRecord, RelabelRecord, StorageClass, VersionEntry,
};
use raft_types::{BucketId, Feature, Outcome, PartNumber, Record, Rejection, Released, UploadId, limits};

use super::bucket;
use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use super::versions::{self, Place};
use crate::effect::Effect;
use crate::port::ReadTables;
use crate::{listed, queries};

/// Rows of versions, parts and blobs that one command may rewrite. The rest is for the manifest or the counters.
const ROWS: usize = limits::ROWS_WRITTEN - limits::ROWS_OF_NUMBER - 16;

const _: () = assert!(limits::CLASS_TARGETS * (1 + limits::INLINE_BLOBS) <= ROWS);

/// Counts a version or upload that enters a class.
pub(super) fn enter<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    class: StorageClass,
) -> Result<(), Stop> {
    if class != StorageClass::Standard {
        context.require(Feature::StorageClasses)?;
        context.deltas.bucket(bucket).classes.add(ClassSet::of(class), 1);
    }
    Ok(())
}

/// Counts a version or upload that leaves a class.
pub(super) fn leave<T: ReadTables>(context: &mut Context<'_, '_, T>, bucket: BucketId, class: StorageClass) {
    if class != StorageClass::Standard {
        context.deltas.bucket(bucket).classes.add(ClassSet::of(class), -1);
    }
}

pub(super) fn set_class<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &SetClass,
) -> Result<Outcome, Stop> {
    context.require(Feature::StorageClasses)?;
    if !(1..=limits::CLASS_TARGETS).contains(&command.targets.len()) {
        return Err(Stop::malformed("a command changes the class of 1 to 12 versions"));
    }
    let bucket = bucket::open(context, command.bucket)?;
    if bucket.documents_revision != command.documents_revision {
        return Err(Rejection::Changed.into());
    }
    let mut changed = 0;
    for target in &command.targets {
        let place = Place::new(command.bucket, &bucket, &target.key);
        if let Some(object) = find_unchanged(context, &place, target)? {
            changed += u64::from(transition(context, &place, object, command.class)?);
        }
    }
    Ok(Outcome::Released(Released {
        finished: true,
        after: changed,
    }))
}

/// The version, if it is still as the job saw it.
fn find_unchanged<T: ReadTables>(
    context: &Context<'_, '_, T>,
    place: &Place<'_>,
    target: &ExpireTarget,
) -> Result<Option<ObjectRecord>, Stop> {
    let found = if target.is_current {
        versions::current(context, place)?
    } else {
        let key = VersionKey {
            bucket: place.bucket,
            key: target.key.clone(),
            version: target.version,
        };
        match context.get(&key)? {
            Some(VersionEntry::Object(object)) => Some(*object),
            Some(VersionEntry::DeleteMarker(_)) | None => None,
        }
    };
    Ok(found.filter(|object| object.version == target.version && object.tags() == target.tags))
}

/// Returns whether the version has changed.
fn transition<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    mut object: ObjectRecord,
    class: StorageClass,
) -> Result<bool, Stop> {
    let before = object.placement;
    let label = class.label();
    let is_done = before == class && object.storage_class == label;
    if is_done || matches!(object.content, Content::External(_)) {
        return Ok(false);
    }
    object.placement = class;
    object.storage_class = label;
    if object.encoded_len() > limits::OBJECT_RECORD {
        return Ok(false);
    }
    leave(context, place.bucket, before);
    enter(context, place.bucket, class)?;
    context
        .references
        .relabel(&object.content, ClassSet::of(before), ClassSet::of(class));
    versions::update(context, place, object)?;
    Ok(true)
}

/// Queues a manifest, or restarts its relabelling at the first part. The caller writes `record`.
pub(super) fn begin_relabel<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    manifest: UploadId,
    record: &mut ManifestRecord,
) {
    record.relabel_after = Some(0);
    context.put(&RelabelKey { manifest }, &RelabelRecord {});
    context.effect(Effect::Release);
}

/// Takes a manifest out of the queue. The caller writes `record`.
pub(super) fn end_relabel<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    manifest: UploadId,
    record: &mut ManifestRecord,
) {
    if record.relabel_after.take().is_some() {
        context.delete(&RelabelKey { manifest });
    }
}

pub(super) fn relabel_parts<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &RelabelParts,
) -> Result<Outcome, Stop> {
    context.require(Feature::StorageClasses)?;
    let upload = command.manifest;
    let key = ManifestKey { manifest: upload };
    let mut record = required(context.get(&key)?, Rejection::NoSuchRow)?;
    let mut after = required(record.relabel_after, Rejection::NoSuchRow)?;
    let limit = (command.limit as usize).clamp(1, ROWS / 2);
    let start = u16::try_from(after).ok().and_then(PartNumber::new);
    // One more is read than may be taken, so that the step with the last part finishes.
    let parts = queries::list_parts(&*context.tx, upload, start, limit + 1)?;
    context.scanned(parts.len())?;
    let mut finished = parts.len() <= limit;
    let mut rows = 0;
    for (number, mut part) in parts.into_iter().take(limit) {
        rows += 1 + part.pieces.len();
        if rows > ROWS {
            finished = false;
            break;
        }
        let before = std::mem::replace(&mut part.classes, record.classes());
        if before != part.classes && listed::contains(&record.listed, number) {
            context.references.label_part(&part, before);
            context.put(&PartKey { upload, number }, &part);
        }
        after = u32::from(number.get());
    }
    record.relabel_after = Some(after);
    if finished {
        end_relabel(context, upload, &mut record);
    }
    context.put(&key, &record);
    Ok(Outcome::Released(Released {
        finished,
        after: u64::from(after),
    }))
}
