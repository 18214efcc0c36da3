//! Undelete: brings back objects and buckets.

use raft_types::history::{MAX_RESTORED_BLOBS, RestoreTarget, VersionTarget};
use raft_types::keys::{BucketDocumentsKey, BucketKey, BucketNameKey, Table};
use raft_types::records::{
    BucketNameRecord, Content, EventKind, ObjectAttributes, ObjectRecord, VersionEntry,
};
use raft_types::records::{BucketRecord, Versioning};
use raft_types::rules::DocumentDeletion;
use raft_types::{
    BucketId, BucketName, DeleteResult, Deletions, Gone, Outcome, Record, Rejection, Released, limits,
};

use super::{check_count, mark_live};
use crate::apply::context::Context;
use crate::apply::numbered::required;
use crate::apply::stop::Stop;
use crate::apply::versions::{self, Found, Place};
use crate::apply::{bucket, delete, document, events, lock, transfer};
use crate::port::ReadTables;
use crate::{history, queries};

/// A restore treats suspended versioning as enabled. A new null version would replace a noncurrent one, which undoing
/// the restore could not bring back.
fn open_for_restore<T: ReadTables>(context: &Context<'_, '_, T>, id: BucketId) -> Result<BucketRecord, Stop> {
    let mut record = bucket::open(context, id)?;
    if record.versioning == Versioning::Suspended {
        record.versioning = Versioning::Enabled;
    }
    Ok(record)
}

pub(super) fn objects<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    id: BucketId,
    targets: &[RestoreTarget],
) -> Result<Outcome, Stop> {
    check_count(targets.len())?;
    let bucket = open_for_restore(context, id)?;
    let mut blobs_left = MAX_RESTORED_BLOBS;
    let mut results = Vec::new();
    let mut created = Vec::new();
    for target in targets {
        let place = Place::new(id, &bucket, &target.key);
        let existing = versions::current(context, &place)?;
        let mut copy = match prepare_copy(context, &place, target, existing.as_ref(), &mut blobs_left) {
            Ok(copy) => copy,
            Err(Stop::Reject(rejection)) => {
                results.push(DeleteResult::Rejected(rejection));
                continue;
            }
            Err(stop) => return Err(stop),
        };
        copy.version = context.next_version()?;
        context.references.take(&copy.content);
        versions::put_current(context, &place, existing, &copy)?;
        created.push(events::of_creation(&bucket, &target.key, &copy));
        results.push(DeleteResult::Gone(Gone {
            removed: None,
            removed_marker: false,
            marker: None,
        }));
    }
    events::append(context, EventKind::Copy, &bucket, created)?;
    Ok(Outcome::Deleted(Deletions { results }))
}

/// Checks a target and returns its new record, except for the version id. The copy gets no default retention, which
/// could lock expired data for years. Its date is new, so that caches, sync tools and lifecycle rules see a change.
fn prepare_copy<T: ReadTables>(
    context: &Context<'_, '_, T>,
    place: &Place<'_>,
    target: &RestoreTarget,
    existing: Option<&ObjectRecord>,
    blobs_left: &mut usize,
) -> Result<ObjectRecord, Stop> {
    if existing.map(|existing| existing.version) != target.replaces {
        return Err(Rejection::Changed.into());
    }
    let source = match history::removed_version(&*context.tx, place.bucket, place.key, target.version)? {
        Some(removed) => Some(Found::Noncurrent(removed.entry)),
        None => versions::find_by_id(context, place, target.version)?,
    };
    let Some(Found::Current(source) | Found::Noncurrent(VersionEntry::Object(source))) = source else {
        return Err(Rejection::SourceChanged.into());
    };
    match &source.content {
        Content::External(_) => return Err(Rejection::ExternalContent.into()),
        Content::Blobs(list) => {
            *blobs_left = required(blobs_left.checked_sub(list.pieces.len()), Rejection::TooLarge)?;
        }
        Content::Blob(_) | Content::Manifest(_) => {}
    }
    let mut copy = ObjectRecord {
        is_null: place.writes_null(),
        modified: context.now,
        ..*source
    };
    if let Some(attributes) = copy.attributes().filter(|_| target.drops_acl).cloned() {
        copy.set_attributes(ObjectAttributes {
            grants: Vec::new(),
            ..attributes
        });
    }
    if copy.encoded_len() > limits::OBJECT_RECORD {
        return Err(Rejection::RecordTooLarge.into());
    }
    Ok(copy)
}

pub(super) fn delete_current<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    id: BucketId,
    targets: &[VersionTarget],
) -> Result<Outcome, Stop> {
    check_count(targets.len())?;
    let bucket = open_for_restore(context, id)?;
    let targets = targets.iter().map(|target| (&target.key, target));
    delete::delete_each(
        context,
        (id, &bucket),
        EventKind::DeleteBatch,
        targets,
        |context, place, target| {
            let seen = versions::current(context, place)?.filter(|current| current.version == target.version);
            versions::delete_current(context, place, Some(required(seen, Rejection::Changed)?), None)
        },
    )
}

pub(super) fn deleted_bucket<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    name: BucketName,
) -> Result<Outcome, Stop> {
    let mut record = required(history::record(&*context.tx, bucket)?.deleted, Rejection::Changed)?.record;
    if let Some((_, other)) = queries::bucket_by_name(&*context.tx, &name)? {
        return Err(Rejection::BucketExists(other.owner).into());
    }
    // Its transfers ended with the deletion, and their rows would mislead a new one.
    if transfer::reclaim(context, bucket, limits::ROWS_WRITTEN / 2)? {
        return Ok(Outcome::Released(Released {
            finished: false,
            after: 0,
        }));
    }
    record.transfers = 0;
    if name != record.name {
        drop_documents_of_old_name(context, bucket, &mut record)?;
    }
    if record.lock.is_some() {
        lock::add_bucket(context)?;
    }
    record.name = name.clone();
    context.put(&BucketNameKey { name }, &BucketNameRecord { bucket });
    context.put(&BucketKey { bucket }, &record);
    context.changed(Table::Buckets);
    let keys = crate::named_keys::key_rows(&*context.tx, Some(bucket))?;
    if record.key_version.is_some() || keys.iter().any(|(key, _)| crate::named_keys::wraps(key)) {
        // A rebuild takes the bucket's name from the keyring.
        context.changed(Table::Keys);
    }
    mark_live(context, bucket)?;
    Ok(Outcome::Done)
}

fn drop_documents_of_old_name<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    record: &mut BucketRecord,
) -> Result<(), Stop> {
    let names_bucket = |kind| DocumentDeletion::of(kind) == DocumentDeletion::KeptUnlessRenamed;
    document::delete_where(context, bucket, names_bucket)?;
    let key = BucketDocumentsKey { bucket };
    if let Some(mut row) = context.get(&key)? {
        row.documents
            .retain(|document| !names_bucket(document.kind.into()));
        if row.documents.is_empty() {
            record.documents_revision = 0;
            context.delete(&key);
        } else {
            record.documents_revision = context.index;
            context.put(&key, &row);
        }
    }
    Ok(())
}
