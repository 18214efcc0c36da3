//! Queries on change feeds.

use std::ops::Range;

use raft_types::feed::{FeedEvent, FeedEventKey, FeedKey, FeedRecord, FormerRules, FormerRulesKey};
use raft_types::history::Point;
use raft_types::keys::{KeyRange, RowKey, Table};
use raft_types::{BucketId, MillisUtc, Record};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// The warning for a site that cannot tell whether its sequencers exceed all earlier ones.
pub const SEQUENCER_WARNING: &str =
    "if a clock was ahead, new events have lower sequencers than earlier ones; make consumers forget theirs";

/// Counted for each row beside its value.
const ROW_OVERHEAD: u64 = 64;

pub(crate) fn weight(row: &impl Record) -> u64 {
    row.encoded_len() as u64 + ROW_OVERHEAD
}

/// The feed of a bucket, if its events are recorded.
pub fn record(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<FeedRecord>, Fault> {
    rows::get(tables, &FeedKey { bucket })
}

/// The live and deleted buckets that have a feed.
pub fn buckets(tables: &impl ReadTables) -> Result<Vec<BucketId>, Fault> {
    let rows = rows::page::<FeedKey>(tables, &KeyRange::of_table(Table::Feeds), None, usize::MAX)?;
    Ok(rows.into_iter().map(|(key, _)| key.bucket).collect())
}

/// The feeds of all live and deleted buckets.
pub fn records(tables: &impl ReadTables) -> Result<Vec<(BucketId, FeedRecord)>, Fault> {
    let rows = rows::page::<FeedKey>(tables, &KeyRange::of_table(Table::Feeds), None, usize::MAX)?;
    Ok(rows.into_iter().map(|(key, feed)| (key.bucket, feed)).collect())
}

/// The latest time in any sequencer, or 0 before the first. `None` without feeds.
pub fn latest_clock(tables: &impl ReadTables) -> Result<Option<MillisUtc>, Fault> {
    let rows = rows::page::<FeedKey>(tables, &KeyRange::of_table(Table::Feeds), None, usize::MAX)?;
    Ok(rows.iter().map(|(_, feed)| feed.clock.unwrap_or_default()).max())
}

/// One event.
pub fn event(tables: &impl ReadTables, bucket: BucketId, number: u64) -> Result<Option<FeedEvent>, Fault> {
    rows::get(tables, &FeedEventKey { bucket, number })
}

/// The point of the event before `number`, which must be within the feed. `None` if it is unknown.
pub fn point_before(
    tables: &impl ReadTables,
    bucket: BucketId,
    feed: &FeedRecord,
    number: u64,
) -> Result<Option<Point>, Fault> {
    if number <= feed.first {
        return Ok(feed.last_deleted);
    }
    Ok(event(tables, bucket, number - 1)?.map(|event| event.point()))
}

/// The events with these numbers.
pub fn events(
    tables: &impl ReadTables,
    bucket: BucketId,
    numbers: Range<u64>,
) -> Result<Vec<(u64, FeedEvent)>, Fault> {
    if numbers.is_empty() {
        return Ok(Vec::new());
    }
    let bound = |number| FeedEventKey { bucket, number }.to_bytes();
    let range = KeyRange {
        lower: bound(numbers.start),
        upper: bound(numbers.end),
    };
    let rows = rows::page::<FeedEventKey>(tables, &range, None, usize::MAX)?;
    Ok(rows.into_iter().map(|(key, event)| (key.number, event)).collect())
}

/// The first replaced rules that apply to this event or to later ones, with the end of their events.
pub fn former_rules(
    tables: &impl ReadTables,
    bucket: BucketId,
    number: u64,
) -> Result<Option<(u64, FormerRules)>, Fault> {
    let range = KeyRange::under(Table::FormerRules, &bucket);
    let after = FormerRulesKey { bucket, end: number };
    let row = rows::page(tables, &range, Some(&after), 1)?.pop();
    Ok(row.map(|(key, rules)| (key.end, rules)))
}
