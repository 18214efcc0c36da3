//! Writes time marks, and merges those that a rewind of cluster time has left [stale](ClockRewind::is_stale).

use raft_types::commands::ClockRewind;
use raft_types::history::{HistoryKey, HistoryRecord, TimeMark, TimeMarkKey};
use raft_types::{BucketId, Feature, Outcome};

use crate::apply::context::Context;
use crate::apply::stop::Stop;
use crate::history::rewind::{is_ahead, marks_after, stale_marks};
use crate::port::ReadTables;
use crate::{queries, rows};

const MERGED_AT_ONCE: usize = 100;

/// Writes a mark if this is the bucket's first change in this second. Returns whether `record` needs to be stored.
pub(super) fn note_change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    record: &mut HistoryRecord,
) -> Result<bool, Stop> {
    let second = TimeMarkKey::containing(bucket, context.now);
    if record.newest_mark < Some(second.time) {
        let position = context.point()?.position;
        context.put(&second, &TimeMark { position });
        record.newest_mark = Some(second.time);
        return Ok(true);
    }
    if let Some(rewind) = queries::clock_rewind(&*context.tx)?
        && !is_marked(context, &second, &rewind)?
    {
        keep_lowest_position(context, bucket, &rewind)?;
        if !is_marked(context, &second, &rewind)? {
            let position = context.point()?.position;
            context.put(&second, &TimeMark { position });
        }
    }
    Ok(false)
}

fn is_marked<T: ReadTables>(
    context: &Context<'_, '_, T>,
    second: &TimeMarkKey,
    rewind: &ClockRewind,
) -> Result<bool, Stop> {
    let mark = context.get(second)?;
    Ok(mark.is_some_and(|mark| !rewind.is_stale(second.time, mark.position)))
}

/// Copies the first stale mark to the second of the rewind, so that earlier times still resolve to it.
fn keep_lowest_position<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    rewind: &ClockRewind,
) -> Result<(), Stop> {
    let merged = TimeMarkKey::containing(bucket, rewind.to);
    let first = rows::page::<TimeMarkKey>(&*context.tx, &marks_after(bucket, rewind.to), None, 1)?.pop();
    if let Some((key, mark)) = first
        && rewind.is_stale(key.time, mark.position)
        && context.get(&merged)?.is_none()
    {
        context.put(&merged, &mark);
    }
    Ok(())
}

/// Takes the start of the history and the cursor of expiry out of the future. Every change calls this, so nothing that
/// was removed since the rewind has expired yet. Returns whether `record` needs to be stored.
pub(super) fn follow_rewind<T: ReadTables>(
    context: &Context<'_, '_, T>,
    bucket: BucketId,
    record: &mut HistoryRecord,
) -> Result<bool, Stop> {
    if !is_ahead(bucket, record, context.now) {
        return Ok(false);
    }
    let Some(rewind) = queries::clock_rewind(&*context.tx)? else {
        return Ok(false);
    };
    record.cursor.clear();
    if record.complete_from > context.now.plus_millis(1) {
        record.complete_from = rewind.to.plus_millis(1);
    }
    Ok(true)
}

pub(crate) fn merge<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
) -> Result<Outcome, Stop> {
    context.require(Feature::ClockRewind)?;
    let Some(rewind) = queries::clock_rewind(&*context.tx)? else {
        return Ok(Outcome::Done);
    };
    let Some(mut record) = context.get(&HistoryKey { bucket })? else {
        return Ok(Outcome::Done);
    };
    follow_rewind(context, bucket, &mut record)?;
    keep_lowest_position(context, bucket, &rewind)?;
    let found = stale_marks(&*context.tx, bucket, &rewind, MERGED_AT_ONCE + 1)?;
    for key in found.keys.iter().take(MERGED_AT_ONCE) {
        context.delete(key);
    }
    if (1..=MERGED_AT_ONCE).contains(&found.keys.len()) {
        let merged = TimeMarkKey::containing(bucket, rewind.to);
        record.newest_mark = Some(found.newest_valid.unwrap_or(merged.time));
    }
    context.put(&HistoryKey { bucket }, &record);
    Ok(Outcome::Done)
}
