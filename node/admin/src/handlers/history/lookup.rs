//! Resolves names and times to buckets, snapshots and positions.

use node_common::human::moment;
use node_storage::objects::UsableBucket;
use raft::View;
use raft_machine::{history, queries};
use raft_time::{Clock, SystemClock};
use raft_types::history::{HistoryRecord, SnapshotName, SnapshotRecord};
use raft_types::{BucketId, BucketName, Feature, MillisUtc, VersionId};

use super::shared::parse;
use crate::base::error::Error;
use crate::base::service::require;

pub(super) fn find(tables: &View, name: &str) -> Result<Option<UsableBucket>, Error> {
    require(tables, Feature::History)?;
    let name: BucketName = parse(name)?;
    let found = queries::bucket_by_name(tables, &name)?;
    Ok(found.map(|(id, record)| UsableBucket { id, record }))
}

pub(super) fn live(tables: &View, name: &str) -> Result<UsableBucket, Error> {
    find(tables, name)?.ok_or_else(|| Error::NotFound(format!("there is no bucket {name}")))
}

/// The live bucket of a name, then the deleted ones, newest first. Never empty.
pub(super) fn all_named(tables: &View, name: &str) -> Result<Vec<UsableBucket>, Error> {
    let mut all = Vec::from_iter(find(tables, name)?);
    for (id, record) in history::deleted_buckets(tables)?.into_iter().rev() {
        if record.name.as_str() == name {
            all.push(UsableBucket { id, record });
        }
    }
    if all.is_empty() {
        return Err(Error::NotFound(format!(
            "there is no bucket {name}, and no deleted one within its window; `holdfast admin buckets history show` lists them"
        )));
    }
    Ok(all)
}

/// The bucket that had a name at a time. After an undelete under another name, several can qualify.
pub(super) fn named_at(
    tables: &View,
    name: &str,
    time: MillisUtc,
    preferred: Option<BucketId>,
) -> Result<UsableBucket, Error> {
    let mut all = all_named(tables, name)?;
    // The live bucket comes last, because an undelete may have given it the name only later.
    all.rotate_left(usize::from(find(tables, name)?.is_some()));
    all.sort_by_key(|bucket| Some(bucket.id) != preferred);
    let mut created_later = None;
    let mut deleted_earlier = None;
    for bucket in all {
        match history::record(tables, bucket.id)?.deleted {
            _ if bucket.record.created >= time => created_later = Some(bucket.record.created),
            Some(deleted) if deleted.time < time => deleted_earlier = deleted_earlier.max(Some(deleted.time)),
            _ => return Ok(bucket),
        }
    }
    let mut facts = vec![format!("bucket {name} did not exist at {}", moment(time.0))];
    facts.extend(deleted_earlier.map(|time| format!("it was deleted at {}", moment(time.0))));
    facts.extend(created_later.map(|time| format!("it first existed at {}", moment(time.0 + 1000))));
    Err(Error::NotFound(facts.join("; ")))
}

/// Adds the way back to an error about the live bucket `name`, if a deleted bucket had that name at `time`.
pub(super) fn point_to_undelete(tables: &View, name: &str, time: MillisUtc, error: Error) -> Error {
    let Ok(earlier) = named_at(tables, name, time, None) else {
        return error;
    };
    let advice = |option: &str| {
        format!(
            "the bucket that was named {name} at that time has been deleted; bring it back with \
             `holdfast admin undelete {name} --at TIME --bucket-only{option}`, and take the snapshot of that bucket"
        )
    };
    match find(tables, name) {
        Ok(None) => Error::NotFound(advice("")),
        Ok(Some(live)) if live.id != earlier.id => Error::Refused(advice(" --as NEWNAME")),
        _ => error,
    }
}

/// The first whole second of the window.
pub(super) fn earliest(history: &HistoryRecord, now: MillisUtc) -> Option<u64> {
    (history.window_millis > 0).then(|| history.readable_from(now).0.next_multiple_of(1000))
}

/// The start of the second of a time that is not in the future.
pub(super) fn past_second(tables: &View, millis: u64) -> Result<MillisUtc, Error> {
    let time = MillisUtc(millis / 1000 * 1000);
    let now = SystemClock.now().max(queries::clock(tables)?);
    if time > now {
        return Err(Error::Invalid(format!(
            "{} is in the future; it is now {}",
            moment(time.0),
            moment(now.0)
        )));
    }
    Ok(time)
}

pub(super) fn position(tables: &View, bucket: &UsableBucket, time: MillisUtc) -> Result<VersionId, Error> {
    if let Some(position) = history::position_at(tables, bucket.id, time)? {
        return Ok(position);
    }
    let name = &bucket.record.name;
    let record = history::record(tables, bucket.id)?;
    let now = queries::pruning_time(tables, SystemClock.now())?;
    Err(Error::Refused(match earliest(&record, now) {
        Some(earliest) => format!(
            "the history of bucket {name} does not reach back to {}; the earliest usable time is {}",
            moment(time.0),
            moment(earliest)
        ),
        None => history_is_off(name),
    }))
}

pub(super) fn history_is_off(name: &BucketName) -> String {
    format!(
        "bucket {name} keeps no history; turn it on for later changes with `holdfast admin buckets history set {name} --window 24h`"
    )
}

/// A snapshot, which must be at `position` if that is given.
pub(super) fn snapshot(
    tables: &View,
    bucket: &UsableBucket,
    name: &SnapshotName,
    position: Option<&str>,
) -> Result<SnapshotRecord, Error> {
    let Some(found) = history::snapshot(tables, bucket.id, name)? else {
        let bucket = &bucket.record.name;
        return Err(Error::NotFound(format!(
            "bucket {bucket} has no snapshot {name}; see `holdfast admin snapshots list {bucket}`"
        )));
    };
    if position
        .map(parse::<VersionId>)
        .transpose()?
        .is_some_and(|seen| seen != found.at.position)
    {
        return Err(Error::Changed(format!(
            "snapshot {name} was replaced by another of that name; start again"
        )));
    }
    Ok(found)
}
