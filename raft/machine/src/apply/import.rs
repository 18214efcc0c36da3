//! Records an original, and gives it a version with external content if its key is free.

use raft_types::commands::FoundOriginal;
use raft_types::keys::CurrentKey;
use raft_types::records::{Content, ObjectAttributes, ObjectRecord, Original, VersionEntry};
use raft_types::{Record, TransferId, limits};

use super::changes::ChangeKind;
use super::class;
use super::commit::new_record;
use super::context::Context;
use super::counters::signed;
use super::history::removed;
use super::stop::Stop;
use super::transfer::{count, let_go, put_original};
use super::versions::{self, Place};
use crate::port::ReadTables;
use crate::queries::{self, Lookup};

pub(super) fn import<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    transfer: TransferId,
    found: &FoundOriginal,
) -> Result<(), Stop> {
    let bucket = place.bucket;
    let size = found.object.size;
    let known = queries::origin(&*context.tx, bucket, place.key.as_str())?;
    let earlier = known.as_ref().and_then(|row| row.of(transfer));
    if earlier.is_some_and(|earlier| earlier.tag == found.tag) {
        return Ok(());
    }
    let version = context.next_version()?;
    let mut record = new_record(
        context,
        place,
        version,
        found.object.clone(),
        Content::External(transfer),
    );
    record.modified = found.modified.min(context.now);
    let held = queries::external_version(&*context.tx, bucket, place.key)?
        .filter(|held| held.content == record.content);
    let is_level_6 = queries::has_live_transfers(&*context.tx)?;
    if let Some(held) = held
        .as_ref()
        .filter(|held| is_level_6 && may_be_touched(held, &record))
    {
        // Not its ACL, which could publish other content.
        record.version = held.version;
        record.set_attributes(ObjectAttributes {
            tags: held.tags().to_vec(),
            ..ObjectAttributes::default()
        });
    }
    let fits = record.encoded_len() <= limits::OBJECT_RECORD;
    if is_level_6 && !fits {
        return Ok(());
    }
    let mut original = Original {
        transfer,
        tag: found.tag.clone(),
        size,
        is_adopted: true,
        version: Some(record.version),
        source_version: earlier.and_then(|earlier| earlier.source_version.clone()),
        modified: earlier.and_then(|earlier| earlier.modified),
        is_deleted: false,
        is_expired: earlier.is_some_and(|earlier| earlier.is_expired),
    };
    match queries::lookup(&*context.tx, bucket, place.key, None)? {
        Lookup::Nothing if known.is_none() => {
            versions::put_current(context, place, None, &record)?;
            count(context, bucket, transfer, |row| row.external.add(size))?;
        }
        // The original was overwritten at the store, so the old version has no bytes left to keep.
        Lookup::Object(stale) if stale.content == record.content && fits => {
            record.is_null = stale.is_null;
            let key = place.key.clone();
            context.put(&CurrentKey { bucket, key }, &record);
            context.changes.object(ChangeKind::Replaced, place, &stale);
            context.changes.object(ChangeKind::Created, place, &record);
            context.deltas.bucket(bucket).bytes += signed(size) - signed(stale.size);
            class::enter(context, bucket, record.placement)?;
            let_go(context, bucket, &stale)?;
            if stale.version == record.version {
                class::leave(context, bucket, stale.placement);
            } else {
                context.deltas.bucket(bucket).changes_entries = true;
                removed::keep_or_drop(context, place, VersionEntry::Object(stale))?;
            }
            count(context, bucket, transfer, |row| row.external.add(size))?;
        }
        // A noncurrent version keeps its tag, so that it is readable again once the original is restored.
        _ if is_level_6 && held.is_some() => return Ok(()),
        newest => {
            // Such as a replica on a second backend.
            let is_duplicate =
                matches!(newest, Lookup::Object(object) if object.etag == record.etag && object.size == size);
            let is_unproven = is_level_6 && has_weak_etag(&record);
            original.is_adopted = held.is_none() && is_duplicate && !is_unproven;
            let own_version = if is_level_6 {
                earlier.and_then(|earlier| earlier.version)
            } else {
                held.map(|held| held.version)
            };
            original.version = own_version.or(original.is_adopted.then_some(version));
        }
    }
    put_original(context, place, original)
}

/// Whether the ETag has the form that is derived from a file's size and time.
fn has_weak_etag(object: &ObjectRecord) -> bool {
    object.etag.parts == Some(1)
}

/// Whether only the time of the original is known to have changed.
fn may_be_touched(old: &ObjectRecord, new: &ObjectRecord) -> bool {
    old.size == new.size && has_weak_etag(new)
}
