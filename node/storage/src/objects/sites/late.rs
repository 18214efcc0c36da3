//! What the footers of a late replica record, so that a rebuild puts it between the right versions.

use api_s3::port::Caller;
use raft_machine::{Fault, ReadTables, queries, replication};
use raft_types::commands::OrderStamp;
use raft_types::records::{Content, ObjectRecord, VersionEntry};
use raft_types::{BlobId, BucketId, Feature, IncarnationCounter, MillisUtc, ObjectKey, VersionId};

use crate::objects::writes::footer::LatePlace;

/// Older versions that are searched for the source of a copy.
const MAX_SEARCHED: usize = 1000;

/// A replicated write that arrives after a newer version of its key.
pub(crate) struct LateWrite {
    pub(crate) order: OrderStamp,
    pub(crate) place: Option<LatePlace>,
}

/// The stamp for the footers of a late replica. It precedes all other writes, so a rebuild that knows no place does not
/// put it on top.
pub(crate) fn late_order(
    tables: &impl ReadTables,
    caller: &Caller,
    bucket: BucketId,
    key: &ObjectKey,
) -> Result<Option<OrderStamp>, Fault> {
    let Some(replica) = &caller.context().replica else {
        return Ok(None);
    };
    let Some(newest) = replication::named_entry(tables, bucket, key, None)? else {
        return Ok(None);
    };
    let newest = replication::tracked(tables, bucket, newest.version(), newest.modified())?;
    Ok((newest.rank() > replica.rank()).then_some(OrderStamp {
        incarnation: IncarnationCounter(1),
        read_index: 0,
        time: replica.origin.time,
    }))
}

/// `None` unless the request is a late replica.
pub(crate) fn late_write(
    tables: &impl ReadTables,
    caller: &Caller,
    bucket: BucketId,
    key: &ObjectKey,
) -> Result<Option<Box<LateWrite>>, Fault> {
    let order = late_order(tables, caller, bucket, key)?;
    let Some((order, replica)) = order.zip(caller.context().replica.as_deref()) else {
        return Ok(None);
    };
    // The commit takes this number or a later one, and any write that begins after the commit sees that.
    let site = replication::site(tables, bucket)?.unwrap_or_default();
    let number = site.late_versions.saturating_add(1);
    let newer = replication::successor(tables, bucket, key, replica.rank())?;
    let place = match newer.and_then(|newer| newer.beneath(number)) {
        Some(version) => place(tables, bucket, key, version, replica.modified)?,
        None => None,
    };
    Ok(Some(Box::new(LateWrite { order, place })))
}

/// The place of the version with this id and date, if it is a late replica.
pub(crate) fn place(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
    modified: MillisUtc,
) -> Result<Option<LatePlace>, Fault> {
    if !version.is_late() || !queries::has_feature(tables, Feature::LateReplicaOrder)? {
        return Ok(None);
    }
    let mut place = LatePlace {
        version,
        newer_blob: None,
        current_blob: None,
        newer_time: modified.plus_millis(1),
    };
    if let Some(current) = queries::current(tables, bucket, key)?
        && current.version > version
    {
        place.current_blob = newer_blob(tables, bucket, key, version, &current)?;
    }
    // Unless it was deleted, the next newer version is the key's oldest one in the next log entry.
    let next_entry = VersionId {
        index: version.index.saturating_add(1),
        position: 0,
        ..version
    };
    let mut bound = VersionId {
        position: u32::MAX,
        ..next_entry
    };
    while let Some(newer) = replication::entry_before(tables, bucket, key, bound)?
        && newer.version() >= next_entry
    {
        bound = newer.version();
        place.newer_time = newer.modified();
        place.newer_blob = match &newer {
            VersionEntry::Object(object) => newer_blob(tables, bucket, key, version, object)?,
            VersionEntry::DeleteMarker(_) => None,
        };
    }
    Ok(Some(place))
}

/// The blob that identifies the write of `newer`. A copy of a version beneath `late` has none, because it shares that
/// version's blobs.
fn newer_blob(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    late: VersionId,
    newer: &ObjectRecord,
) -> Result<Option<BlobId>, Fault> {
    let Some(blob) = first_blob(newer) else {
        return Ok(None);
    };
    if queries::blob(tables, blob)?.is_some_and(|row| row.references > 1) {
        let mut bound = late;
        for _ in 0..MAX_SEARCHED {
            match replication::entry_before(tables, bucket, key, bound)? {
                Some(VersionEntry::Object(older)) if first_blob(&older) == Some(blob) => return Ok(None),
                Some(older) => bound = older.version(),
                None => break,
            }
        }
    }
    Ok(Some(blob))
}

fn first_blob(object: &ObjectRecord) -> Option<BlobId> {
    match &object.content {
        Content::Blob(blob) => Some(*blob),
        Content::Blobs(list) => list.pieces.first().map(|piece| piece.blob),
        Content::Manifest(_) | Content::External(_) => None,
    }
}
