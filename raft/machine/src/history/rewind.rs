//! Finds what a rewind of cluster time has left in the future of a bucket's history.

use raft_types::commands::ClockRewind;
use raft_types::history::{HistoryKey, HistoryRecord, RemovalKey, TimeMarkKey};
use raft_types::keys::{KeyRange, RowKey, Table};
use raft_types::{BucketId, MillisUtc};

use crate::clock::{clock, clock_rewind};
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// Whether `MergeTimeMarks` has work to do in a bucket.
pub fn needs_merge(tables: &impl ReadTables, bucket: BucketId) -> Result<bool, Fault> {
    let Some(rewind) = clock_rewind(tables)? else {
        return Ok(false);
    };
    let record = rows::get(tables, &HistoryKey { bucket })?.unwrap_or_default();
    Ok(
        is_ahead(bucket, &record, clock(tables)?)
            || !stale_marks(tables, bucket, &rewind, 1)?.keys.is_empty(),
    )
}

/// Whether the start of the history or the cursor of expiry is in the future.
pub(crate) fn is_ahead(bucket: BucketId, record: &HistoryRecord, now: MillisUtc) -> bool {
    let next = now.plus_millis(1);
    record.complete_from > next || record.cursor > RemovalKey::bound(bucket, next)
}

pub(crate) fn marks_after(bucket: BucketId, time: MillisUtc) -> KeyRange {
    let time = time.plus_millis(1);
    KeyRange {
        lower: TimeMarkKey { bucket, time }.to_bytes(),
        ..KeyRange::under(Table::TimeMarks, &bucket)
    }
}

#[derive(Default)]
pub(crate) struct StaleMarks {
    pub(crate) keys: Vec<TimeMarkKey>,
    /// The time of the last mark that the scan skipped.
    pub(crate) newest_valid: Option<MillisUtc>,
}

/// The first `limit` stale marks. Also reads at most one valid mark for each second since the rewind.
pub(crate) fn stale_marks(
    tables: &impl ReadTables,
    bucket: BucketId,
    rewind: &ClockRewind,
    limit: usize,
) -> Result<StaleMarks, Fault> {
    let mut found = StaleMarks::default();
    let range = marks_after(bucket, rewind.to);
    let mut marks = rows::scan::<_, TimeMarkKey>(tables, &range)?;
    while found.keys.len() < limit
        && let Some((key, mark)) = marks.take()?
    {
        if rewind.is_stale(key.time, mark.position) {
            found.keys.push(key);
        } else {
            found.newest_valid = Some(key.time);
        }
    }
    Ok(found)
}
