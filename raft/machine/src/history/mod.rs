//! Queries over bucket history and snapshots. See [`raft_types::history`] for positions.

mod noncurrent;
mod removal_groups;
pub(crate) mod rewind;
mod site_window;
mod walk;

use bytes::Bytes;
use raft_types::history::{
    HistoryKey, HistoryRecord, RemovalKey, RemovedVersion, RemovedVersionKey, SnapshotKey, SnapshotName,
    SnapshotRecord, TimeMarkKey, Window,
};
use raft_types::keys::{BucketCountersKey, BucketKey, KeyRange, RowKey, Table};
use raft_types::records::BucketRecord;
use raft_types::{BucketId, IncarnationCounter, MillisUtc, ObjectKey, VersionId};

use crate::clock::{clock, clock_rewind};
use crate::fault::Fault;
use crate::port::{Cursor, ReadTables};
use crate::rows;

pub use noncurrent::{live_noncurrent, removed_noncurrent};
pub use removal_groups::{GroupLimits, RemovalGroup, RemovalGroups, removal_groups};
pub use rewind::needs_merge;
pub use site_window::{needs_site_window, site_window_end};
pub use walk::{KeyAt, PastObject, Walk, object_at};

/// The position after every command.
pub const PRESENT: VersionId = VersionId {
    incarnation: IncarnationCounter(u32::MAX),
    index: u64::MAX,
    position: u32::MAX,
};

/// The history of a bucket; the default record if it never had any.
pub fn record(tables: &impl ReadTables, bucket: BucketId) -> Result<HistoryRecord, Fault> {
    Ok(rows::get(tables, &HistoryKey { bucket })?.unwrap_or_default())
}

/// The logical bytes that a history retains: its removed versions, and the open uploads of a deleted bucket.
pub fn retained_bytes(
    tables: &impl ReadTables,
    bucket: BucketId,
    history: &HistoryRecord,
) -> Result<u64, Fault> {
    if history.deleted.is_none() {
        return Ok(history.bytes);
    }
    let counters = rows::get(tables, &BucketCountersKey { bucket })?.unwrap_or_default();
    Ok(history.bytes.saturating_add(counters.part_bytes))
}

/// At most `limit` histories of live and deleted buckets, by id.
pub fn records_after(
    tables: &impl ReadTables,
    after: Option<BucketId>,
    limit: usize,
) -> Result<Vec<(BucketId, HistoryRecord)>, Fault> {
    let after = after.map_or(HistoryKey::DEFAULT, |bucket| HistoryKey { bucket });
    let page = rows::page(tables, &KeyRange::of_table(Table::History), Some(&after), limit)?;
    Ok(page
        .into_iter()
        .map(|(key, record)| (key.bucket, record))
        .collect())
}

/// The window of new buckets.
pub fn default_window(tables: &impl ReadTables) -> Result<Window, Fault> {
    Ok(record(tables, HistoryKey::DEFAULT.bucket)?.window())
}

/// The deleted buckets that can still be restored, by id. Reads one row per bucket.
pub fn deleted_buckets(tables: &impl ReadTables) -> Result<Vec<(BucketId, BucketRecord)>, Fault> {
    let mut rows = rows::scan::<_, HistoryKey>(tables, &KeyRange::of_table(Table::History))?;
    let mut found = Vec::new();
    while let Some((key, history)) = rows.take()? {
        found.extend(history.deleted.map(|deleted| (key.bucket, deleted.record)));
    }
    Ok(found)
}

/// A bucket that exists or can still be restored. For code that protects stored data, not for serving clients.
pub fn live_or_deleted_bucket(
    tables: &impl ReadTables,
    bucket: BucketId,
) -> Result<Option<BucketRecord>, Fault> {
    match rows::get(tables, &BucketKey { bucket })? {
        Some(live) => Ok(Some(live)),
        None => Ok(record(tables, bucket)?.deleted.map(|deleted| deleted.record)),
    }
}

/// The position of a bucket at the start of the second that contains `time`: [`PRESENT`] if it has not changed since,
/// and `None` if the history does not reach back that far.
pub fn position_at(
    tables: &impl ReadTables,
    bucket: BucketId,
    time: MillisUtc,
) -> Result<Option<VersionId>, Fault> {
    let history = record(tables, bucket)?;
    let second = TimeMarkKey::containing(bucket, time);
    if history.window_millis == 0 || second.time < history.intact_from() {
        return Ok(None);
    }
    let later = KeyRange {
        lower: second.to_bytes(),
        ..KeyRange::under(Table::TimeMarks, &bucket)
    };
    // Changes with stale marks count as made at the time of the rewind.
    let rewind = clock_rewind(tables)?.filter(|rewind| rewind.to < second.time);
    let mut marks = rows::scan::<_, TimeMarkKey>(tables, &later)?;
    while let Some((key, mark)) = marks.take()? {
        if rewind.is_none_or(|rewind| !rewind.is_stale(key.time, mark.position)) {
            return Ok(Some(mark.position));
        }
        if key.time > clock(tables)? {
            break;
        }
    }
    Ok(Some(PRESENT))
}

/// The oldest known position that a history has; `None` if it is off. Unlike [`position_at`], it can lie within the
/// second in which the history was cut, and it lacks some versions if the history is partly evicted.
pub fn oldest_position(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<VersionId>, Fault> {
    let history = record(tables, bucket)?;
    let first_second = MillisUtc(history.intact_from().0.next_multiple_of(1000));
    // A new delete marker removes nothing, so only the time marks show it.
    let Some(marked) = position_at(tables, bucket, first_second)? else {
        return Ok(None);
    };
    let unexpired = KeyRange {
        lower: RemovalKey::bound(bucket, history.complete_from),
        ..KeyRange::under(Table::Removals, &bucket)
    };
    let oldest = rows::scan::<_, RemovalKey>(tables, &unexpired)?.peek()?;
    Ok(Some(
        oldest.map_or(marked, |(removal, _)| removal.position.min(marked)),
    ))
}

/// A snapshot by its name.
pub fn snapshot(
    tables: &impl ReadTables,
    bucket: BucketId,
    name: &SnapshotName,
) -> Result<Option<SnapshotRecord>, Fault> {
    rows::get(
        tables,
        &SnapshotKey {
            bucket,
            name: name.clone(),
        },
    )
}

/// All snapshots of a bucket, by name.
pub fn snapshots(
    tables: &impl ReadTables,
    bucket: BucketId,
) -> Result<Vec<(SnapshotName, SnapshotRecord)>, Fault> {
    let page = rows::page::<SnapshotKey>(
        tables,
        &KeyRange::under(Table::Snapshots, &bucket),
        None,
        usize::MAX,
    )?;
    Ok(page.into_iter().map(|(key, record)| (key.name, record)).collect())
}

/// One removed version.
pub fn removed_version(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<Option<RemovedVersion>, Fault> {
    rows::get(tables, &RemovedVersionKey::new(bucket, key, version))
}

/// At most `limit` rows of a range of `removed_versions`: by bucket and key, and the newest of a key first.
pub fn removed_versions(
    tables: &impl ReadTables,
    range: &KeyRange,
    after: Option<&RemovedVersionKey>,
    limit: usize,
) -> Result<Vec<(RemovedVersionKey, RemovedVersion)>, Fault> {
    rows::page(tables, range, after, limit)
}

/// The next `limit` removals before a time that expiry has not examined, oldest first.
pub fn pending_removals(
    tables: &impl ReadTables,
    bucket: BucketId,
    history: &HistoryRecord,
    before: MillisUtc,
    limit: usize,
) -> Result<Vec<(RemovalKey, ObjectKey)>, Fault> {
    let lower = Bytes::max(RemovalKey::bound(bucket, MillisUtc(0)), history.cursor.clone());
    let upper = RemovalKey::bound(bucket, before);
    if history.versions == 0 || lower >= upper {
        return Ok(Vec::new());
    }
    let page = rows::page::<RemovalKey>(tables, &KeyRange { lower, upper }, None, limit)?;
    Ok(page.into_iter().map(|(key, record)| (key, record.key)).collect())
}

/// Whether expiry up to a time has work to do. Reads no row for a bucket whose history is empty.
pub fn has_expired(
    tables: &impl ReadTables,
    bucket: BucketId,
    history: &HistoryRecord,
    before: MillisUtc,
) -> Result<bool, Fault> {
    let marks = marks_before(bucket, before);
    Ok(history
        .deleted
        .as_ref()
        .is_some_and(|deleted| deleted.time < before)
        || history.newest_mark.is_some() && tables.cursor(&marks.lower, &marks.upper)?.entry().is_some()
        || !pending_removals(tables, bucket, history, before, 1)?.is_empty())
}

pub(crate) fn marks_before(bucket: BucketId, time: MillisUtc) -> KeyRange {
    KeyRange {
        upper: TimeMarkKey { bucket, time }.to_bytes(),
        ..KeyRange::under(Table::TimeMarks, &bucket)
    }
}
