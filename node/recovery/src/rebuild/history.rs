//! Fits the bucket history of a recovered state to what the backends still hold.

use node_storage::rows::{self, RemovedObject};
use raft::View;
use raft_machine::apply::{RecoveryStep, Undelete};
use raft_machine::queries::{self, Lookup, VersionStart};
use raft_machine::{Fault, history, public_ids, replication};
use raft_types::history::{ExpireHistory, HistoryChange, VersionTarget, VersionTargets};
use raft_types::records::{Content, FindingKind, FindingRecord, ObjectRecord, VersionEntry, VersionName};
use raft_types::{BucketId, BucketName, ETag, MillisUtc, ObjectKey, VersionId};

use super::backup::{Backup, blobs_of, have_replicas, is_readable};
use super::draft::Draft;
use super::named_keys::has_destroyed_key;
use super::scan::Scan;
use super::{RebuildError, Remains};

pub(super) const DESTROYED_KEY: &str = "its named key is destroyed; cannot undelete version";

/// Cuts each history after the last version whose bytes were collected since the backup. Snapshots keep their versions.
/// Returns a message for each bucket that it has changed.
pub(crate) fn shorten(draft: &mut Draft, backup: &Backup) -> Result<Vec<(BucketName, String)>, RebuildError> {
    let view = draft.view();
    let mut messages = Vec::new();
    for (bucket, record) in queries::live_and_deleted_buckets(&view)? {
        let snapshots = history::snapshots(&view, bucket)?;
        let mut last = None;
        for row in rows::removed_objects(&view, bucket) {
            let row = row?;
            if row.held_by(&snapshots).is_some() || !was_collected(&view, backup, &row.object)? {
                continue;
            }
            last = last.max(Some(row.removed.time));
            // Expiry does not reach what the recovery itself has just removed.
            if is_after(row.removed.position, backup) {
                let targets = vec![VersionTarget {
                    key: row.key,
                    version: row.object.version,
                }];
                draft.change_history(bucket, HistoryChange::Purge(VersionTargets { targets }))?;
            }
        }
        let Some(last) = last else { continue };
        let expire = ExpireHistory {
            before: last.plus_millis(1),
            for_space: false,
        };
        draft.change_history(bucket, HistoryChange::Expire(expire))?;
        let time = jiff::Timestamp::from_millisecond(last.0.cast_signed()).unwrap_or_default();
        let message = format!("its history now starts after {time}, because data deleted by then is gone");
        messages.push((record.name, message));
    }
    if !messages.is_empty() {
        draft.reclaim_all()?;
    }
    Ok(messages)
}

/// Neither damage that the backup knows of nor a backend that cannot be read is a reason to drop history.
fn was_collected(view: &View, backup: &Backup, object: &ObjectRecord) -> Result<bool, Fault> {
    for blob in blobs_of(view, object)? {
        if !have_replicas(view, [blob], |_| true)? && have_replicas(&backup.view, [blob], |_| true)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Shortens the histories, and reports that and the versions that snapshots have lost.
pub(super) fn note_losses(draft: &mut Draft, backup: &Backup, remains: &Remains) -> Result<(), RebuildError> {
    for (name, detail) in shorten(draft, backup)? {
        note_bucket(draft, &name, detail)?;
    }
    let view = draft.view();
    for (bucket, record) in queries::buckets_after(&view, None, usize::MAX)? {
        let snapshots = history::snapshots(&view, bucket)?;
        for row in rows::removed_objects(&view, bucket) {
            let row = row?;
            if let Some(name) = row.held_by(&snapshots)
                && !is_readable(&view, &row.object, |backend| remains.reads(backend))?
            {
                let detail = format!("in snapshot {name}");
                draft.note(FindingKind::Missing, finding(&record.name, &row, detail))?;
            }
        }
    }
    Ok(())
}

/// Whether the history has a version and its bytes.
pub(super) fn has_readable(
    view: &View,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<bool, Fault> {
    match history::removed_version(view, bucket, key, version)?.map(|row| row.entry) {
        Some(VersionEntry::Object(object)) if !matches!(object.content, Content::External(_)) => {
            is_readable(view, &object, |_| true)
        }
        _ => Ok(false),
    }
}

/// Looks up a version of `source` in `view`, where the other site may have returned it to a new position.
pub(super) fn find_live(
    view: &View,
    source: &View,
    bucket: BucketId,
    key: &ObjectKey,
    name: VersionName,
    etag: Option<ETag>,
) -> Result<Lookup, Fault> {
    let holder = public_ids::resolve(view, bucket, key, public_ids::shown(source, bucket, name)?)?;
    let entry = replication::named_entry(view, bucket, key, Some(&holder))?;
    let is_same = entry.is_some_and(|entry| replication::etag(&entry) == etag);
    queries::lookup(view, bucket, key, Some(if is_same { &holder } else { &name }))
}

/// Brings back the versions that were written and deleted after `earlier`, and returns their number. The scan passes
/// over their footers, because their blobs are live.
pub(super) fn undelete_later_writes(
    scan: &Scan<'_>,
    draft: &mut Draft,
    earlier: &Backup,
    bucket: BucketId,
    name: &BucketName,
) -> Result<u64, RebuildError> {
    let view = draft.view();
    let mut count = 0;
    for row in rows::removed_objects(&view, bucket) {
        let row = row?;
        let version = VersionName::of(row.object.version, row.object.is_null);
        if !is_after(row.object.version, earlier) {
            continue;
        }
        let etag = Some(row.object.etag);
        let found = find_live(&draft.view(), &view, bucket, &row.key, version, etag)?;
        let blob = blobs_of(&view, &row.object)?.first().copied();
        let (kind, what) = if blob.is_some_and(|blob| scan.rebuild.choices.skip.contains(&blob)) {
            (FindingKind::Skipped, "--skip names version")
        } else if !matches!(found, Lookup::Nothing) {
            (FindingKind::Superseded, "a later write replaced version")
        } else if has_destroyed_key(&view, &view, &row.object)? {
            (FindingKind::Missing, DESTROYED_KEY)
        } else if is_readable(&view, &row.object, |_| true)? {
            let step = Undelete::Removed(bucket, row.key.clone(), row.object.version);
            draft.apply(RecoveryStep::Undelete(Box::new(step)), "a removed version")?;
            count += 1;
            (FindingKind::Object, "undeleted version")
        } else {
            (FindingKind::Missing, "cannot undelete version")
        };
        let version = public_ids::shown(&view, bucket, version)?;
        let record = finding(name, &row, format!("{what} {version}"));
        draft.note(kind, FindingRecord { blob, ..record })?;
    }
    Ok(count)
}

/// A version that is put back keeps its id, so it looks as if it had never been deleted.
pub(super) fn note_changed_snapshots(
    draft: &mut Draft,
    earlier: &Backup,
    bucket: BucketId,
    name: &BucketName,
) -> Result<(), RebuildError> {
    for (snapshot, record) in history::snapshots(&draft.view(), bucket)? {
        if is_after(record.at.position, earlier) {
            let detail = format!("snapshot {snapshot} now also shows the undeleted versions older than it");
            note_bucket(draft, name, detail)?;
        }
    }
    Ok(())
}

/// The record that a state has of the same version, live or removed.
pub(crate) fn same_version(
    view: &View,
    bucket: BucketId,
    key: &ObjectKey,
    object: &ObjectRecord,
) -> Result<Option<Box<ObjectRecord>>, Fault> {
    let name = VersionName::of(object.version, object.is_null);
    if let Lookup::Object(live) = queries::lookup(view, bucket, key, Some(&name))?
        && live.version == object.version
    {
        return Ok(Some(live));
    }
    let removed = history::removed_version(view, bucket, key, object.version)?;
    Ok(match removed.map(|row| row.entry) {
        Some(VersionEntry::Object(object)) => Some(object),
        _ => None,
    })
}

fn is_after(position: VersionId, state: &Backup) -> bool {
    (u64::from(position.incarnation.0), position.index) > state.position()
}

pub(super) fn note_bucket(draft: &mut Draft, name: &BucketName, detail: String) -> Result<(), RebuildError> {
    let finding = FindingRecord {
        bucket: Some(name.to_string()),
        detail,
        ..FindingRecord::default()
    };
    draft.note(FindingKind::Bucket, finding)
}

fn finding(bucket: &BucketName, row: &RemovedObject, detail: String) -> FindingRecord {
    FindingRecord {
        bucket: Some(bucket.to_string()),
        key: Some(row.key.as_str().to_owned()),
        size: Some(row.object.size),
        written: Some(row.object.modified),
        detail,
        ..FindingRecord::default()
    }
}

/// A purge leaves no record. It shows as a version that `newer` lacks although its history reaches back far enough.
/// Both states must be of one history, or every write that `newer` has never seen would look purged.
pub(crate) fn report_purges(
    newer: &View,
    restored: &View,
    taken: MillisUtc,
    mut report: impl FnMut(&BucketName, String) -> Result<(), RebuildError>,
) -> Result<(), RebuildError> {
    for (bucket, record) in queries::live_and_deleted_buckets(restored)? {
        let later = history::record(newer, bucket)?;
        let is_same = history::live_or_deleted_bucket(newer, bucket)?
            .is_some_and(|other| other.created == record.created);
        if !is_same || later.window_millis == 0 {
            continue;
        }
        let mut check = |key: &ObjectKey,
                         object: &ObjectRecord,
                         live_at: MillisUtc|
         -> Result<(), RebuildError> {
            if live_at >= later.intact_from() && same_version(newer, bucket, key, object)?.is_none() {
                report(
                    &record.name,
                    format!(
                        "version {} of {key:?} in bucket {} returns, but was probably purged after the backup; \
                     if so, repeat `holdfast admin buckets history purge`",
                        object.version, record.name
                    ),
                )?;
            }
            Ok(())
        };
        for row in rows::versions(restored, bucket, VersionStart::Beginning) {
            if let (key, VersionEntry::Object(object)) = row? {
                check(&key, &object, taken)?;
            }
        }
        for row in rows::removed_objects(restored, bucket) {
            let row = row?;
            check(&row.key, &row.object, row.removed.time)?;
        }
    }
    Ok(())
}
