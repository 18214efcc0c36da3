//! Imports, migrations and exports.
//!
//! An imported version has external content: its bytes stay at the store until `ReplaceBlobs` gives it blobs. A key is
//! added only if the bucket has no version of it and no row in `origins`, so a client's write or delete always wins.

use raft_types::commands::{ChangeTransfer, FoundOriginal, SaveTransfer, TransferChange};
use raft_types::keys::{BucketKey, CurrentKey, KeyRange, OriginKey, RowKey, SkippedKey, Table, TransferKey};
use raft_types::records::{
    BucketRecord, Content, ObjectRecord, OriginRecord, Original, Tally, TransferPhase, TransferProgress,
    TransferRecord, TransferSpec, VersionName,
};
use raft_types::{BucketId, Feature, ObjectKey, Outcome, Record, Rejection, TransferId, limits};

use super::commit::new_record;
use super::context::Context;
use super::counters::signed;
use super::numbered::required;
use super::stop::Stop;
use super::versions::{self, Place};
use crate::port::ReadTables;
use crate::queries::{self, Lookup};
use crate::rows;

pub(super) fn change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ChangeTransfer,
) -> Result<Outcome, Stop> {
    context.require(Feature::Transfers)?;
    let ChangeTransfer {
        bucket,
        transfer,
        revision,
        change,
    } = command;
    let (mut settings, key) = (
        super::bucket::open(context, bucket)?,
        TransferKey { bucket, transfer },
    );
    let mut row = match (context.get(&key)?, &change) {
        (None, TransferChange::Start(spec))
            if transfer.0 == settings.transfers + 1 && transfer.0 <= limits::TRANSFERS =>
        {
            settings.transfers = transfer.0;
            context.put(&BucketKey { bucket }, &settings);
            context.changed(Table::Buckets);
            new_row(spec.clone())
        }
        (row, _) => required(row, Rejection::Changed)?,
    };
    if revision.is_some_and(|revision| revision != row.revision) {
        return Err(Rejection::Changed.into());
    }
    // No lock can protect content that stays at a store.
    let place = |key| Place {
        default_retention: None,
        ..Place::new(bucket, &settings, key)
    };
    let run = |phase| TransferProgress {
        phase,
        began: context.now,
        saved: context.now,
        last_listed: row.progress.last_listed,
        ..Default::default()
    };
    match change {
        TransferChange::Import(_) if row.is_cancelled || row.spec.is_export => {
            return Err(Rejection::Changed.into());
        }
        TransferChange::Import(list) => {
            for found in bounded(&list.found)? {
                import(context, &place(&found.key), transfer, found)?;
            }
            return Ok(Outcome::Done);
        }
        TransferChange::Forget(ref list) | TransferChange::Remove(ref list) => {
            for key in bounded(&list.keys)? {
                forget(
                    context,
                    &place(key),
                    transfer,
                    matches!(change, TransferChange::Remove(_)),
                )?;
            }
            return Ok(Outcome::Done);
        }
        TransferChange::Start(spec) => {
            let located = |spec: &TransferSpec| {
                (
                    spec.is_export,
                    spec.backend,
                    spec.prefix.clone(),
                    spec.strips_prefix,
                )
            };
            if row.originals.objects > 0 && located(&spec) != located(&row.spec) {
                return Err(Rejection::Changed.into());
            }
            let phase = if spec.is_export {
                TransferPhase::Copying
            } else {
                TransferPhase::Listing
            };
            row.progress = TransferProgress {
                reads_through: !spec.is_export,
                ..run(phase)
            };
            (row.spec, row.is_cancelled) = (spec, false);
        }
        TransferChange::Commit => {
            if row.progress.phase != TransferPhase::Listing {
                row.progress = run(TransferPhase::Copying);
            }
            row.is_committed = true;
        }
        TransferChange::Cancel => {
            row.progress = run(if row.spec.is_export {
                TransferPhase::Done
            } else {
                TransferPhase::Copying
            });
            (row.is_cancelled, row.is_committed) = (true, false);
        }
        TransferChange::Save(SaveTransfer { progress, skipped }) => {
            let first = progress.skipped.saturating_sub(skipped.len() as u64);
            for (number, skipped) in (first..limits::SKIPPED_LISTED).zip(bounded(&skipped)?) {
                context.put(
                    &SkippedKey {
                        bucket,
                        transfer,
                        number,
                    },
                    skipped,
                );
            }
            row.progress = progress;
        }
    }
    row.revision += 1;
    context.put(&key, &row);
    Ok(Outcome::Done)
}

fn new_row(spec: TransferSpec) -> TransferRecord {
    TransferRecord {
        spec,
        revision: 0,
        is_committed: false,
        is_cancelled: false,
        progress: TransferProgress::default(),
        originals: Tally::default(),
        external: Tally::default(),
    }
}

fn bounded<I>(list: &[I]) -> Result<&[I], Stop> {
    if list.len() > limits::TRANSFER_KEYS {
        return Err(Stop::malformed("a command of a transfer names 100 keys at most"));
    }
    Ok(list)
}

fn origin_key(bucket: BucketId, key: &ObjectKey) -> OriginKey {
    OriginKey {
        bucket,
        key: key.as_str().to_owned(),
    }
}

/// Changes the derived fields of a transfer, and with them the counters of its backend.
pub(super) fn count<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    transfer: TransferId,
    change: impl FnOnce(&mut TransferRecord),
) -> Result<(), Stop> {
    let key = TransferKey { bucket, transfer };
    let mut row = required(context.get(&key)?, Rejection::NoSuchRow)?;
    let before = row.originals.bytes;
    change(&mut row);
    if let Some(backend) = row.spec.backend {
        context.deltas.backend(backend).original_bytes += signed(row.originals.bytes) - signed(before);
    }
    context.put(&key, &row);
    Ok(())
}

fn import<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    transfer: TransferId,
    found: &FoundOriginal,
) -> Result<(), Stop> {
    let (bucket, size, key) = (
        place.bucket,
        found.object.size,
        origin_key(place.bucket, place.key),
    );
    let known = context.get(&key)?;
    let earlier = known.as_ref().and_then(|row| row.of(transfer)).cloned();
    if earlier.as_ref().is_some_and(|earlier| earlier.tag == found.tag) {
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
    let is_adopted = match queries::lookup(&*context.tx, bucket, place.key, None)? {
        Lookup::Nothing if known.is_none() => {
            versions::put_current(context, place, None, &record)?;
            count(context, bucket, transfer, |row| row.external.add(size))?;
            true
        }
        // The original was overwritten at the store, so the old version has no bytes left to keep.
        Lookup::Object(stale)
            if stale.content == record.content && record.encoded_len() <= limits::OBJECT_RECORD =>
        {
            record.is_null = stale.is_null;
            context.put(
                &CurrentKey {
                    bucket,
                    key: place.key.clone(),
                },
                &record,
            );
            context.deltas.bucket(bucket).bytes += signed(size) - signed(stale.size);
            let_go(context, bucket, &stale)?;
            count(context, bucket, transfer, |row| row.external.add(size))?;
            true
        }
        // A duplicate, such as a replica on a second backend.
        Lookup::Object(object) => held.is_none() && (object.etag, object.size) == (record.etag, size),
        Lookup::Nothing | Lookup::DeleteMarker(_) => false,
    };
    let mut origin = known.unwrap_or_default();
    origin.originals.retain(|original| original.transfer != transfer);
    origin.originals.push(Original {
        transfer,
        tag: found.tag.clone(),
        size,
        is_adopted,
        version: if is_adopted {
            Some(version)
        } else {
            held.map(|held| held.version)
        },
    });
    context.put(&key, &origin);
    count(context, bucket, transfer, |row| {
        earlier
            .iter()
            .for_each(|earlier| row.originals.remove(earlier.size));
        row.originals.add(size);
    })
}

fn forget<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    transfer: TransferId,
    removes_version: bool,
) -> Result<(), Stop> {
    let key = origin_key(place.bucket, place.key);
    let Some(mut origin) = context.get(&key)? else {
        return Ok(());
    };
    let external = queries::external_version(&*context.tx, place.bucket, place.key)?;
    let external = external.filter(|object| object.content == Content::External(transfer));
    if let Some(object) = &external {
        if !removes_version {
            return Ok(());
        }
        if let Some(found) = versions::find(context, place, &VersionName::of(object.version, object.is_null))?
        {
            versions::remove(context, place, found, false)?;
        }
    }
    // No client has deleted a version that is removed here, so its key may be imported again, from any store.
    for original in origin
        .originals
        .extract_if(.., |original| original.transfer == transfer || external.is_some())
    {
        count(context, place.bucket, original.transfer, |row| {
            row.originals.remove(original.size);
        })?;
    }
    if external.is_some() {
        context.delete(&key);
    } else {
        context.put(&key, &origin);
    }
    Ok(())
}

/// Counts a version that is deleted or gets other content.
pub(super) fn let_go<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    object: &ObjectRecord,
) -> Result<(), Stop> {
    match object.content {
        Content::External(transfer) => {
            count(context, bucket, transfer, |row| row.external.remove(object.size))
        }
        _ => Ok(()),
    }
}

/// Keeps a key that a client has deleted from being imported.
pub(super) fn remember_key<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    key: &ObjectKey,
) -> Result<(), Stop> {
    let key = origin_key(bucket, key);
    if context.get(&key)?.is_none() {
        context.put(&key, &OriginRecord::default());
    }
    Ok(())
}

/// Deletes the transfers of a bucket that is being deleted. Originals stay at their stores.
pub(super) fn delete_all<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    record: &BucketRecord,
) -> Result<(), Stop> {
    for (transfer, row) in queries::transfers_of(&*context.tx, bucket, record)? {
        if row.progress.reads_through {
            return Err(Rejection::BucketNotEmpty.into());
        }
        count(context, bucket, transfer, |row| row.originals = Tally::default())?;
        context.delete(&TransferKey { bucket, transfer });
    }
    Ok(())
}

/// Deletes up to `limit` rows that the transfers of a deleted bucket have left. Returns whether there were any.
pub(super) fn reclaim<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    limit: usize,
) -> Result<bool, Stop> {
    Ok(delete_page::<_, OriginKey>(context, bucket, limit)?
        || delete_page::<_, SkippedKey>(context, bucket, limit)?)
}

fn delete_page<T: ReadTables, K: RowKey>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    limit: usize,
) -> Result<bool, Stop> {
    let page = rows::page::<K>(
        &*context.tx,
        &KeyRange::under(K::TABLE, &bucket),
        None,
        limit.max(1),
    )?;
    context.scanned(page.len())?;
    page.iter().for_each(|(key, _)| context.delete(key));
    Ok(!page.is_empty())
}
