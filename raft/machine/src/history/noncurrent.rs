//! Counts the versions of a key that were noncurrent at a position. Delete markers do not count.

use raft_types::history::RemovedVersionKey;
use raft_types::keys::VersionKey;
use raft_types::records::VersionEntry;
use raft_types::{BucketId, VersionId};

use super::walk::KeyAt;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// Those that have been removed since. `entry` comes from a walk at `at`.
pub fn removed_noncurrent(
    tables: &impl ReadTables,
    bucket: BucketId,
    entry: &KeyAt,
    at: VersionId,
) -> Result<u64, Fault> {
    let range = RemovedVersionKey::of_object(bucket, &entry.key);
    let mut removed = rows::scan::<_, RemovedVersionKey>(tables, &range)?;
    let mut count = 0;
    while let Some((_, row)) = removed.take()? {
        if let VersionEntry::Object(object) = &row.entry {
            count += u64::from(at <= row.removed.position && was_noncurrent(object.version, entry, at));
        }
    }
    Ok(count)
}

/// Those that the bucket still has. `entry` comes from a walk at `at`.
pub fn live_noncurrent(
    tables: &impl ReadTables,
    bucket: BucketId,
    entry: &KeyAt,
    at: VersionId,
) -> Result<u64, Fault> {
    let range = VersionKey::of_object(bucket, &entry.key);
    let mut versions = rows::scan::<_, VersionKey>(tables, &range)?;
    let mut count = u64::from(entry.now.is_some_and(|now| was_noncurrent(now, entry, at)));
    while let Some((_, row)) = versions.take()? {
        if let VersionEntry::Object(object) = &row {
            count += u64::from(was_noncurrent(object.version, entry, at));
        }
    }
    Ok(count)
}

fn was_noncurrent(version: VersionId, entry: &KeyAt, at: VersionId) -> bool {
    let current = entry.then.as_ref().map(|past| past.record.version);
    version.precedes(at) && current != Some(version)
}
