//! Commits what a transfer has copied from its store, or found deleted there. A client's write or delete always wins.
//!
//! A bucket with Object Lock is versioned and external content has no lock, so no locked version is ever removed here.

use raft_types::commands::{CopiedContent, CopiedOriginal, ReplaceBlobs, TakeOver, UploadTarget};
use raft_types::keys::TransferKey;
use raft_types::records::{BucketRecord, Content, ObjectAttributes, ObjectRecord, Original};
use raft_types::reserved::is_portable;
use raft_types::{Feature, Outcome, Rejection};

use super::changes::ChangeKind;
use super::commit::new_record;
use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use super::versions::{self, Found, Place};
use super::{bucket, complete, transfer, upload, written};
use crate::port::ReadTables;
use crate::queries::{self, Lookup};

pub(super) fn take_over<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    &TransferKey { bucket, transfer: id }: &TransferKey,
    settings: &BucketRecord,
    command: TakeOver,
) -> Result<(), Stop> {
    let mut place = Place::new(bucket, settings, &command.key);
    if command.skips_default_retention {
        context.require(Feature::Safeguards)?;
        place.default_retention = None;
    }
    let place = &place;
    let origin = queries::origin(&*context.tx, bucket, place.key.as_str())?.unwrap_or_default();
    let mut external = queries::external_version(&*context.tx, bucket, place.key)?
        .filter(|object| object.content == Content::External(id));
    let filling = command.copy.as_ref().filter(|copy| copy.fills_external);
    let is_allowed = match filling {
        Some(copy) => {
            external
                .as_ref()
                .is_some_and(|object| object.size == copy.object.size)
                && origin
                    .of(id)
                    .is_some_and(|known| known.is_adopted && known.tag == copy.tag)
        }
        None => queries::key_writer(&*context.tx, bucket, place.key)?.allows(id),
    };
    if !is_allowed || origin.of(id) != command.expected.as_ref() {
        return Err(Rejection::Changed.into());
    }
    // The transfer wrote the key last, so its external version is the current one.
    if let Some(replaced) = external.take_if(|_| filling.is_none()) {
        versions::remove(context, place, Found::Current(Box::new(replaced)), false)?;
    }
    let modified = command.modified.min(context.now);
    let existing = versions::current(context, place)?;
    let mut original = Original {
        transfer: id,
        tag: String::new(),
        size: 0,
        is_adopted: command.copy.is_some(),
        version: None,
        source_version: command.source_version,
        modified: Some(command.modified),
        is_deleted: command.copy.is_none(),
        is_expired: filling.is_some() && origin.of(id).is_some_and(|known| known.is_expired),
    };
    let Some(copy) = command.copy else {
        versions::delete_current_at(context, place, existing, None, modified)?;
        let Lookup::DeleteMarker(marker) = queries::lookup(&*context.tx, bucket, place.key, None)? else {
            return transfer::forget_key(context, place);
        };
        original.version = Some(marker.version);
        return transfer::put_original(context, place, original);
    };
    let content = commit_content(context, place, settings, &copy)?;
    let version = context.next_version()?;
    let mut record = new_record(context, place, version, copy.object, content);
    let attributes = record.attributes().cloned().unwrap_or_default();
    if settings.lock.is_none() && (attributes.legal_hold || attributes.retention.is_some()) {
        return Err(Rejection::NoObjectLock.into());
    }
    original.tag = copy.tag;
    original.size = record.size;
    if let Some(mut external) = external {
        original.version = Some(external.version);
        external.etag = record.etag;
        // Only the copy has a named key.
        record.metadata.retain(|pair| !is_portable(&pair.name));
        external.metadata.append(&mut record.metadata);
        fill(context, place, external, record.content, attributes)?;
    } else {
        original.version = Some(version);
        record.modified = modified;
        versions::put_current(context, place, existing, &record)?;
    }
    transfer::put_original(context, place, original)
}

fn commit_content<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    settings: &BucketRecord,
    copy: &CopiedOriginal,
) -> Result<Content, Stop> {
    let size = copy.object.size;
    match &copy.content {
        CopiedContent::Blobs(blobs) => {
            written::commit(context, place.bucket, settings, blobs, size).map(written::content_of)
        }
        CopiedContent::Parts(parts) => {
            let target = UploadTarget {
                bucket: place.bucket,
                key: place.key.clone(),
                upload: parts.upload,
            };
            let open = required(context.get(&upload::key_of(&target))?, Rejection::NoSuchUpload)?;
            let has_unlisted = complete::put_manifest(
                context,
                &target,
                open.placement,
                &parts.listed,
                &parts.digest,
                size,
            )?;
            complete::close_upload(context, &target, open.placement, size, has_unlisted);
            Ok(Content::Manifest(parts.upload))
        }
    }
}

/// Gives an external version its copied content, tags and lock.
fn fill<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    mut object: ObjectRecord,
    content: Content,
    copied: ObjectAttributes,
) -> Result<(), Stop> {
    transfer::let_go(context, place.bucket, &object)?;
    object.content = content;
    context.references.label(&object);
    let before = object.attributes().cloned().unwrap_or_default();
    object.add_copied_attributes(copied);
    let after = object.attributes().cloned().unwrap_or_default();
    for (kind, has_changed) in [
        (ChangeKind::Tags, before.tags != after.tags),
        (ChangeKind::Retention, before.retention != after.retention),
        (ChangeKind::LegalHold, before.legal_hold != after.legal_hold),
    ] {
        if has_changed {
            context.changes.object(kind, place, &object);
        }
    }
    versions::update(context, place, object)
}

/// Repeats the copy of an external version that a rebuild has found.
pub(super) fn recover<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &ReplaceBlobs,
    copied: ObjectAttributes,
) -> Result<Outcome, Stop> {
    let settings = bucket::open(context, command.bucket)?;
    let place = Place::new(command.bucket, &settings, &command.key);
    let external = queries::external_version(&*context.tx, command.bucket, &command.key)?
        .filter(|object| object.version == command.version);
    let mut object = required(external, Rejection::Changed)?;
    object.etag = command.etag.unwrap_or(object.etag);
    let pieces = written::commit(context, command.bucket, &settings, &command.written, object.size)?;
    fill(context, &place, object, written::content_of(pieces), copied)?;
    Ok(Outcome::Done)
}
