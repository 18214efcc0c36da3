//! The ways in which history loses versions: expiry, eviction and purge.

use raft_types::history::{
    EvictHistory, ExpireHistory, HistoryKey, HistoryRecord, MAX_EXPIRED, RemovalKey, RemovedVersionKey,
    TimeMarkKey, VersionTarget,
};
use raft_types::keys::{BucketKey, RowKey};
use raft_types::records::{EventKind, IncidentKind};
use raft_types::{BucketId, Feature, MillisUtc, Outcome, Released};

use super::{check_count, removed};
use crate::apply::context::Context;
use crate::apply::stop::Stop;
use crate::apply::versions::{self, Place};
use crate::apply::{bucket, events, transfer};
use crate::port::ReadTables;
use crate::{history, rows};

/// Removals that one step reads in a bucket with snapshots, which may hold most of them.
const EXAMINED_AT_ONCE: usize = 1_000;

/// Time marks that one step deletes. With six rows per version, this leaves over 200 rows for backend counters.
const MARKS_AT_ONCE: usize = 100;

pub(super) fn evict<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    command: EvictHistory,
) -> Result<Outcome, Stop> {
    context.require(Feature::ExactEviction)?;
    let earlier = ExpireHistory {
        before: command.time,
        for_space: true,
    };
    step(context, bucket, earlier, Some(command))
}

/// `partial` extends the command into the millisecond `command.before`.
pub(super) fn step<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    command: ExpireHistory,
    partial: Option<EvictHistory>,
) -> Result<Outcome, Stop> {
    let mut record = history::record(&*context.tx, bucket)?;
    // A recovery shortens any window whose bytes are gone.
    let may_shorten = context.adopts() || command.for_space && !record.is_protected;
    let regular = record.expires_before(context.now);
    let before = command
        .before
        .min(if may_shorten { context.now } else { regular });
    if before > regular && command.for_space {
        record.shortened = Some(context.now);
    }
    record.complete_from = record.complete_from.max(before);
    // `complete_from` stays at the start of this millisecond, so regular expiry spares its other removals.
    let partial =
        partial.filter(|last| may_shorten && last.time <= context.now && last.time == record.complete_from);
    if let Some(last) = partial {
        record.evicted_within = Some(last.time);
        record.shortened = Some(context.now);
    }

    let has_ended = record
        .deleted
        .as_ref()
        .is_some_and(|deleted| deleted.time < record.complete_from);
    let is_empty = record.versions == 0 && record.newest_mark.is_none();
    if let Some(deleted) = record.deleted.take_if(|_| has_ended && is_empty) {
        bucket::destroy(context, bucket, &deleted.record)?;
        return Ok(Outcome::Released(Released {
            finished: true,
            after: 0,
        }));
    }
    let mut progress = expire_versions(context, bucket, &mut record, partial)?;
    progress.finished &= expire_marks(context, bucket, &mut record)? && !has_ended;
    context.put(&HistoryKey { bucket }, &record);
    Ok(Outcome::Released(progress))
}

fn expire_versions<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    record: &mut HistoryRecord,
    partial: Option<EvictHistory>,
) -> Result<Released, Stop> {
    let snapshots = history::snapshots(&*context.tx, bucket)?;
    let limit = if snapshots.is_empty() {
        MAX_EXPIRED
    } else {
        EXAMINED_AT_ONCE
    };
    let end = partial.map_or(record.complete_from, |last| last.time.plus_millis(1));
    let mut due = history::pending_removals(&*context.tx, bucket, record, end, limit + 1)?;
    context.scanned(due.len())?;
    due.retain(|(removal, _)| partial.is_none_or(|last| last.includes(removal)));
    let mut expired = 0;
    let mut bytes = 0_u64;
    context.unreferenced_since = MillisUtc(0);
    for (examined, (removal, key)) in due.iter().enumerate() {
        if expired == MAX_EXPIRED || examined == limit {
            return Ok(Released {
                finished: false,
                after: bytes,
            });
        }
        record.cursor = [&removal.to_bytes()[..], &[0]].concat().into();
        if snapshots
            .iter()
            .any(|(_, snapshot)| snapshot.holds(removal.version, removal.position))
        {
            continue;
        }
        let Some(size) = removed::forget(context, &RemovedVersionKey::new(bucket, key, removal.version))?
        else {
            let detail = format!(
                "bucket {bucket}, key {key}: no removed version {}",
                removal.version
            );
            return Err(Stop::broken(IncidentKind::DanglingReference, detail));
        };
        expired += 1;
        bytes = bytes.saturating_add(size);
        context.unreferenced_since =
            context
                .unreferenced_since
                .max(last_needed(record, removal, context.now));
    }
    Ok(Released {
        finished: true,
        after: bytes,
    })
}

/// The last time at which an object or a snapshot may have had a version's bytes. Their garbage dates from then, so
/// that the restore window of backups runs beside the history window and not after it.
fn last_needed(record: &HistoryRecord, removal: &RemovalKey, now: MillisUtc) -> MillisUtc {
    if record.window_millis == 0 {
        // A copy that shares the bytes may have been deleted later, without a trace.
        return now;
    }
    removal.time.max(record.needed_until.unwrap_or_default())
}

/// Returns whether no expired mark is left.
fn expire_marks<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    record: &mut HistoryRecord,
) -> Result<bool, Stop> {
    let range = history::marks_before(bucket, record.complete_from);
    let marks = rows::page::<TimeMarkKey>(&*context.tx, &range, None, MARKS_AT_ONCE + 1)?;
    context.scanned(marks.len())?;
    for (key, _) in marks.iter().take(MARKS_AT_ONCE) {
        context.delete(key);
        record.newest_mark.take_if(|newest| *newest == key.time);
    }
    Ok(marks.len() <= MARKS_AT_ONCE)
}

pub(super) fn purge<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    targets: &[VersionTarget],
) -> Result<(), Stop> {
    check_count(targets.len())?;
    removed::limit_backdating(context, bucket)?;
    for target in targets {
        removed::forget(
            context,
            &RemovedVersionKey::new(bucket, &target.key, target.version),
        )?;
    }
    let Some(settings) = context.get(&BucketKey { bucket })? else {
        return Ok(());
    };
    let mut deleted = Vec::new();
    for target in targets {
        let place = Place::new(bucket, &settings, &target.key).without_history();
        if let Some(found) = versions::find_by_id(context, &place, target.version)? {
            let gone = versions::remove(context, &place, found, false)?;
            deleted.push(events::of_delete(&target.key, &gone));
            if settings.transfers > 0 {
                transfer::remember_key(context, bucket, &target.key)?;
            }
        }
    }
    events::append(context, EventKind::DeleteBatch, &settings, deleted)
}
