//! Imports, migrations and exports.
//!
//! An imported version has external content: its bytes stay at the store until a copy gives it blobs. A key is
//! added only if the bucket has no version of it and no row in `origins`, so a client's write or delete always wins.

use raft_types::commands::{ChangeTransfer, ExpireTarget, SaveTransfer, TransferChange};
use raft_types::keys::{BucketKey, KeyRange, OriginKey, RowKey, SkippedKey, Table, TransferKey};
use raft_types::records::{
    BucketRecord, Content, ObjectRecord, OriginRecord, Original, SkippedRecord, Tally, TransferPhase,
    TransferProgress, TransferRecord, TransferSpec, VersionName,
};
use raft_types::{BucketId, Feature, MillisUtc, ObjectKey, Outcome, Rejection, TransferId, limits};

use super::context::Context;
use super::counters::signed;
use super::import::import;
use super::numbered::required;
use super::stop::Stop;
use super::take_over::take_over;
use super::versions::{self, Place};
use crate::effect::Effect;
use crate::port::ReadTables;
use crate::{queries, rows};

pub(super) fn change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: ChangeTransfer,
) -> Result<Outcome, Stop> {
    context.require(Feature::Transfers)?;
    if needs_level_6(&command.change) && !queries::has_live_transfers(&*context.tx)? {
        return Err(Stop::malformed("the command needs feature level 6"));
    }
    let ChangeTransfer {
        bucket,
        transfer,
        revision,
        change,
    } = command;
    let mut settings = super::bucket::open(context, bucket)?;
    let key = TransferKey { bucket, transfer };
    let mut row = find_or_create(context, &key, &mut settings, &change)?;
    if revision.is_some_and(|revision| revision != row.revision) {
        return Err(Rejection::Changed.into());
    }
    // No lock can protect content that stays at a store.
    let place = |key| Place {
        default_retention: None,
        ..Place::new(bucket, &settings, key)
    };
    let starts_run = !matches!(change, TransferChange::Save(_));
    match change {
        TransferChange::Import(_) | TransferChange::TakeOver(_) if row.is_cancelled || row.spec.is_export => {
            return Err(Rejection::Changed.into());
        }
        TransferChange::TakeOver(command) => {
            take_over(context, &key, &settings, *command)?;
            return Ok(Outcome::Done);
        }
        TransferChange::Import(list) => {
            for found in bounded(&list.found)? {
                import(context, &place(&found.key), transfer, found)?;
            }
            return Ok(Outcome::Done);
        }
        TransferChange::Forget(ref list) | TransferChange::Remove(ref list) => {
            let removes_version = matches!(change, TransferChange::Remove(_));
            for key in bounded(&list.keys)? {
                forget(context, &place(key), transfer, removes_version)?;
            }
            return Ok(Outcome::Done);
        }
        TransferChange::Start(spec) => start(&mut row, spec, context.now)?,
        TransferChange::Commit => commit(&mut row, context.now),
        TransferChange::Cancel => cancel(&mut row, context.now),
        TransferChange::Save(save) => {
            record_skipped(context, &key, &save)?;
            row.progress = save.progress;
        }
    }
    row.revision += 1;
    context.put(&key, &row);
    if starts_run {
        context.effect(Effect::Changed(Table::Transfers));
    }
    Ok(Outcome::Done)
}

/// Returns the transfer's row, or a new one if `change` starts the bucket's next transfer.
fn find_or_create<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    key: &TransferKey,
    settings: &mut BucketRecord,
    change: &TransferChange,
) -> Result<TransferRecord, Stop> {
    let number = key.transfer.0;
    match (context.get(key)?, change) {
        (None, TransferChange::Start(spec))
            if number == settings.transfers + 1 && number <= limits::TRANSFERS =>
        {
            settings.transfers = number;
            context.put(&BucketKey { bucket: key.bucket }, &*settings);
            context.changed(Table::Buckets);
            Ok(new_row(spec.clone()))
        }
        (row, _) => required(row, Rejection::Changed),
    }
}

fn start(row: &mut TransferRecord, spec: TransferSpec, now: MillisUtc) -> Result<(), Stop> {
    let has_moved = !is_same_location(&spec, &row.spec);
    if row.originals.objects > 0 && has_moved {
        return Err(Rejection::Changed.into());
    }
    let phase = if spec.is_export {
        TransferPhase::Copying
    } else {
        TransferPhase::Listing
    };
    row.progress = TransferProgress {
        reads_through: !spec.is_export,
        ..new_run(&row.progress, phase, now)
    };
    if has_moved {
        row.progress.current_as_of = MillisUtc(0);
    }
    row.spec = spec;
    row.is_cancelled = false;
    Ok(())
}

fn is_same_location(new: &TransferSpec, old: &TransferSpec) -> bool {
    new.is_export == old.is_export
        && new.backend == old.backend
        && new.prefix == old.prefix
        && new.strips_prefix == old.strips_prefix
        && new.source_bucket == old.source_bucket
}

fn commit(row: &mut TransferRecord, now: MillisUtc) {
    if row.progress.phase != TransferPhase::Listing {
        row.progress = new_run(&row.progress, TransferPhase::Copying, now);
    }
    row.is_committed = true;
}

fn cancel(row: &mut TransferRecord, now: MillisUtc) {
    let phase = if row.spec.is_export {
        TransferPhase::Done
    } else {
        TransferPhase::Copying
    };
    row.progress = new_run(&row.progress, phase, now);
    row.is_cancelled = true;
    row.is_committed = false;
}

/// The progress of a run that starts now in `phase`.
fn new_run(previous: &TransferProgress, phase: TransferPhase, now: MillisUtc) -> TransferProgress {
    TransferProgress {
        phase,
        began: now,
        saved: now,
        last_listed: previous.last_listed,
        current_as_of: previous.current_as_of,
        ..Default::default()
    }
}

fn record_skipped<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    key: &TransferKey,
    save: &SaveTransfer,
) -> Result<(), Stop> {
    let first = save.progress.skipped.saturating_sub(save.skipped.len() as u64);
    for (number, skipped) in (first..limits::SKIPPED_LISTED).zip(bounded(&save.skipped)?) {
        let skipped_key = SkippedKey {
            bucket: key.bucket,
            transfer: key.transfer,
            number,
        };
        context.put(&skipped_key, skipped);
    }
    Ok(())
}

pub(super) fn add_skipped<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    key: &TransferKey,
    skipped: SkippedRecord,
) -> Result<Outcome, Stop> {
    let mut row = required(context.get(key)?, Rejection::NoSuchRow)?;
    row.progress.skipped += 1;
    let save = SaveTransfer {
        progress: row.progress.clone(),
        skipped: vec![skipped],
    };
    record_skipped(context, key, &save)?;
    context.put(key, &row);
    Ok(Outcome::Done)
}

fn needs_level_6(change: &TransferChange) -> bool {
    match change {
        TransferChange::Start(spec) => spec.needs_level_6(),
        TransferChange::Save(save) => save.progress != save.progress.for_level_5(),
        TransferChange::TakeOver(_) => true,
        _ => false,
    }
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

/// Records an original, in the place of its transfer's earlier one.
pub(super) fn put_original<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    original: Original,
) -> Result<(), Stop> {
    let key = origin_key(place.bucket, place.key);
    let mut origin = context.get(&key)?.unwrap_or_default();
    count(context, place.bucket, original.transfer, |row| {
        if let Some(earlier) = origin.of(original.transfer) {
            row.originals.remove(earlier.size);
        }
        row.originals.add(original.size);
    })?;
    origin
        .originals
        .retain(|other| other.transfer != original.transfer);
    origin.originals.push(original);
    context.put(&key, &origin);
    Ok(())
}

/// Forgets all originals of a key, so that it may be imported again, from any store.
pub(super) fn forget_key<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
) -> Result<(), Stop> {
    let key = origin_key(place.bucket, place.key);
    for original in context.get(&key)?.unwrap_or_default().originals {
        count(context, place.bucket, original.transfer, |row| {
            row.originals.remove(original.size);
        })?;
    }
    context.delete(&key);
    Ok(())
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
            versions::remove(context, &place.without_history(), found, false)?;
        }
        // No client has deleted a version that is removed here.
        return forget_key(context, place);
    }
    for original in origin
        .originals
        .extract_if(.., |original| original.transfer == transfer)
    {
        count(context, place.bucket, transfer, |row| {
            row.originals.remove(original.size);
        })?;
    }
    context.put(&key, &origin);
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

/// Records that a lifecycle rule has deleted a transfer's current version or delete marker. The originals of a
/// committed import belong to the bucket, so its rules apply to them.
pub(super) fn note_expiry<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    place: &Place<'_>,
    target: &ExpireTarget,
) -> Result<(), Stop> {
    if !queries::has_live_transfers(&*context.tx)? {
        return Ok(());
    }
    let key = origin_key(place.bucket, place.key);
    let mut origin = context.get(&key)?.unwrap_or_default();
    let expired = origin.originals.iter_mut().find(|original| {
        original.version == Some(target.version) && (target.is_current || original.is_deleted)
    });
    if let Some(original) = expired
        && queries::transfer(&*context.tx, place.bucket, original.transfer)?
            .is_some_and(|row| !row.is_committed)
    {
        original.is_expired = true;
        context.put(&key, &origin);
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
