//! Repeats the other cluster's removals in a standby. Only delete markers are removed.

use raft_types::keys::VersionKey;
use raft_types::records::{EventKind, VersionEntry};
use raft_types::replication::{Origin, Removal};
use raft_types::{BucketId, Feature};

use crate::apply::context::Context;
use crate::apply::stop::Stop;
use crate::apply::versions::{self, Found, Place};
use crate::apply::{bucket, events};
use crate::port::ReadTables;
use crate::{replication, rows};

pub(super) fn remove<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    removal: &Removal,
) -> Result<(), Stop> {
    context.require(Feature::ReplicatedDeletes)?;
    let settings = bucket::open(context, bucket)?;
    let place = Place::new(bucket, &settings, &removal.key);
    let entry = replication::entry_by_origin(&*context.tx, bucket, place.key, removal.origin)?;
    // The standby keeps versions that the primary has deleted for good, and those must stay hidden.
    if let Some(marker @ VersionEntry::DeleteMarker(_)) = entry
        && let Some(newest) = removal.newest.filter(|newest| *newest != removal.origin)
        && has_only_markers_above(context, &place, newest)?
    {
        let gone = versions::remove(context, &place, Found::Noncurrent(marker), false)?;
        let removed = vec![events::of_delete(place.key, &gone)];
        events::append(context, EventKind::Delete, &settings, removed)?;
    }
    Ok(())
}

/// `false` also if the key has no entry of this origin.
fn has_only_markers_above<T: ReadTables>(
    context: &Context<'_, '_, T>,
    place: &Place<'_>,
    origin: Origin,
) -> Result<bool, Stop> {
    let tables = &*context.tx;
    let Some(wanted) = replication::entry_by_origin(tables, place.bucket, place.key, origin)? else {
        return Ok(false);
    };
    if let Some(current) = versions::current(context, place)? {
        return Ok(current.version == wanted.version());
    }
    let mut entries = rows::scan::<_, VersionKey>(tables, &VersionKey::of_object(place.bucket, place.key))?;
    for _ in 0..replication::MAX_DEPTH {
        match entries.take()? {
            Some((row, _)) if row.version == wanted.version() => return Ok(true),
            Some((_, VersionEntry::DeleteMarker(_))) => {}
            _ => break,
        }
    }
    Ok(false)
}
