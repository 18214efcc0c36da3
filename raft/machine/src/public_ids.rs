//! Translates between the version ids that users see and log positions.
//!
//! Commands, queries and peers name a version by its position. That is also its public id, unless it has a row in
//! `public_ids`. The row lasts while the version is live or in the history.

use raft_types::keys::{KeyRange, Table, VersionKey};
use raft_types::records::VersionName;
use raft_types::replication::{PublicIdKey, PublicIndexKey, ReceivedKey, TrackedKey};
use raft_types::{BucketId, Feature, ObjectKey, VersionId};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::{history, queries, replication, rows};

/// Noncurrent versions that [`by_source_id`] searches: as many as a page of a listing.
const MAX_SEARCHED: usize = 1000;

/// The public id of the version at a position.
pub fn of(tables: &impl ReadTables, bucket: BucketId, version: VersionId) -> Result<VersionId, Fault> {
    Ok(rows::get(tables, &PublicIdKey { bucket, version })?.map_or(version, |row| row.id))
}

/// The name that users see.
pub fn shown(tables: &impl ReadTables, bucket: BucketId, name: VersionName) -> Result<VersionName, Fault> {
    match name {
        VersionName::Id(version) => of(tables, bucket, version).map(VersionName::Id),
        VersionName::Null => Ok(name),
    }
}

/// The inverse of [`shown`]. An unknown id yields a name that matches no version. Where the id need not be a position
/// of this cluster, that name is above all versions, so a listing restarts the key and skips nothing.
pub fn resolve(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    name: VersionName,
) -> Result<VersionName, Fault> {
    let VersionName::Id(id) = name else {
        return Ok(name);
    };
    if let Some(version) = holder(tables, bucket, key, id)? {
        return Ok(VersionName::Id(version));
    }
    let is_position = of(tables, bucket, id)? == id && !has_replicas(tables, bucket)?;
    Ok(VersionName::Id(if is_position {
        id
    } else {
        id.above_positions()
    }))
}

/// Like [`resolve`], but also finds a replica [`by_source_id`].
pub fn resolve_for_read(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    name: VersionName,
) -> Result<VersionName, Fault> {
    match by_source_id(tables, bucket, key, name)? {
        Some(version) => Ok(VersionName::Id(version)),
        None => resolve(tables, bucket, key, name),
    }
}

/// The position of a replica that has this id at its source but another one here, unless the id has a local meaning.
pub fn by_source_id(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    name: VersionName,
) -> Result<Option<VersionId>, Fault> {
    let VersionName::Id(id) = name else {
        return Ok(None);
    };
    if !has_replicas(tables, bucket)? || holder(tables, bucket, key, id)?.is_some() {
        return Ok(None);
    }
    let current = queries::current(tables, bucket, key)?.map(|object| object.version);
    let older = rows::page::<VersionKey>(tables, &VersionKey::of_object(bucket, key), None, MAX_SEARCHED)?;
    for version in current
        .into_iter()
        .chain(older.iter().map(|(row, _)| row.version))
    {
        if source_id(tables, bucket, version)? == Some(id) {
            return Ok(Some(version));
        }
    }
    Ok(None)
}

/// Whether the id that the replica at this position has at its source names another version of the key here.
pub fn collides(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    version: VersionId,
) -> Result<bool, Fault> {
    let Some(id) = source_id(tables, bucket, version)? else {
        return Ok(false);
    };
    Ok(holder(tables, bucket, key, id)?.is_some_and(|holder| holder != version))
}

/// The position of a version in the key's history that has this public id.
pub fn removed(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    id: VersionId,
) -> Result<Option<VersionId>, Fault> {
    for version in positions(tables, bucket, id)? {
        if history::removed_version(tables, bucket, key, version)?.is_some() {
            return Ok(Some(version));
        }
    }
    Ok(None)
}

/// The position of the key's live version with this public id. A replica comes before a new version at that position.
pub(crate) fn live(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    id: VersionId,
) -> Result<Option<VersionId>, Fault> {
    for version in positions(tables, bucket, id)? {
        if replication::entry(tables, bucket, key, version)?.is_some() {
            return Ok(Some(version));
        }
    }
    Ok(None)
}

fn holder(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    id: VersionId,
) -> Result<Option<VersionId>, Fault> {
    live(tables, bucket, key, id)?
        .map_or_else(|| removed(tables, bucket, key, id), |version| Ok(Some(version)))
}

/// Where a version with this id can be. Keys can share an id, as can a removed version and its resent replica.
fn positions(tables: &impl ReadTables, bucket: BucketId, id: VersionId) -> Result<Vec<VersionId>, Fault> {
    let index = rows::page::<PublicIndexKey>(tables, &PublicIndexKey::of_id(bucket, id), None, usize::MAX)?;
    let own = (of(tables, bucket, id)? == id).then_some(id);
    Ok(index.iter().map(|(row, _)| row.version).chain(own).collect())
}

fn source_id(
    tables: &impl ReadTables,
    bucket: BucketId,
    version: VersionId,
) -> Result<Option<VersionId>, Fault> {
    let tracked = rows::get(tables, &TrackedKey { bucket, version })?;
    Ok(tracked
        .filter(|row| row.received.is_some())
        .map(|row| row.origin.public_id()))
}

/// Whether ids of another cluster are in use.
fn has_replicas(tables: &impl ReadTables, bucket: BucketId) -> Result<bool, Fault> {
    let first = rows::page::<ReceivedKey>(tables, &KeyRange::under(Table::Received, &bucket), None, 1)?;
    Ok(!first.is_empty() && queries::has_feature(tables, Feature::PublicVersionIds)?)
}
