//! Warns of the snapshots and purges that going back to an older state undoes.

use node_storage::rows;
use raft::View;
use raft_machine::queries::{self, VersionStart};
use raft_machine::{Fault, history};
use raft_types::records::{ObjectRecord, VersionEntry};
use raft_types::{MillisUtc, ObjectKey};

use super::Report;
use crate::rebuild::history::same_version;

pub(super) fn warn_of_snapshots(newer: &View, restored: &View, report: &Report<'_>) -> Result<(), Fault> {
    for (bucket, record) in queries::buckets_after(newer, None, usize::MAX)? {
        for (name, snapshot) in history::snapshots(newer, bucket)? {
            if history::snapshot(restored, bucket, &name)? != Some(snapshot) {
                (report.warn)(format!(
                    "snapshot {name} of bucket {} is lost, because it is newer than the recovered state",
                    record.name
                ));
            }
        }
    }
    Ok(())
}

/// A purge leaves no record. It shows as a version that `newer` lacks although its history reaches back far enough.
pub(super) fn warn_of_purges(
    newer: &View,
    restored: &View,
    taken: MillisUtc,
    report: &Report<'_>,
) -> Result<(), Fault> {
    for (bucket, record) in queries::live_and_deleted_buckets(restored)? {
        let later = history::record(newer, bucket)?;
        let is_same = history::live_or_deleted_bucket(newer, bucket)?
            .is_some_and(|other| other.created == record.created);
        if !is_same || later.window_millis == 0 {
            continue;
        }
        let check = |key: &ObjectKey, object: &ObjectRecord, live_at: MillisUtc| -> Result<(), Fault> {
            if live_at >= later.complete_from && same_version(newer, bucket, key, object)?.is_none() {
                (report.warn)(format!(
                    "version {} of {key:?} in bucket {} returns, but was probably purged after the backup; \
                     if so, repeat `holdfast admin buckets history purge`",
                    object.version, record.name
                ));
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
