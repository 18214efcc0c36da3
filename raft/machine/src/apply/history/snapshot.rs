//! Creates and deletes snapshots.

use raft_types::history::{
    CreateSnapshot, DeleteSnapshot, MAX_SNAPSHOTS, RemovalKey, SnapshotKey, SnapshotRecord, TimeMarkKey,
};
use raft_types::{BucketId, MillisUtc, Rejection};

use super::{configure, removed};
use crate::apply::bucket;
use crate::apply::context::Context;
use crate::apply::numbered::required;
use crate::apply::stop::Stop;
use crate::port::ReadTables;
use crate::{history, queries};

pub(super) fn create<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    command: CreateSnapshot,
) -> Result<(), Stop> {
    let settings = bucket::open(context, bucket)?;
    let key = SnapshotKey {
        bucket,
        name: command.name,
    };
    if context.get(&key)?.is_some() {
        return Err(Rejection::Changed.into());
    }
    if history::snapshots(&*context.tx, bucket)?.len() >= MAX_SNAPSHOTS {
        return Err(Stop::malformed("a bucket has at most 256 snapshots"));
    }
    // A snapshot cannot keep bytes that are at another store.
    let transfers = queries::transfers_of(&*context.tx, bucket, &settings)?;
    if transfers
        .iter()
        .any(|(_, row)| row.external.objects > 0 || row.progress.reads_through)
    {
        return Err(Rejection::ExternalContent.into());
    }
    let mut at = context.point()?;
    if let Some(time) = command.at {
        let position = history::position_at(&*context.tx, bucket, time)?.filter(|_| time <= context.now);
        at.position = at.position.min(required(position, Rejection::NoSuchRow)?);
        at.time = TimeMarkKey::containing(bucket, time).time;
    }
    context.put(
        &key,
        &SnapshotRecord {
            at,
            expires: command.expires,
            is_scheduled: command.is_scheduled,
        },
    );
    configure(context, bucket, |record| {
        record.newest_snapshot = record.newest_snapshot.max(Some(at.position));
    })
}

pub(super) fn delete<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    command: DeleteSnapshot,
) -> Result<(), Stop> {
    let key = SnapshotKey {
        bucket,
        name: command.name,
    };
    let found = context
        .get(&key)?
        .filter(|snapshot| snapshot.at.position == command.position);
    let at = required(found, Rejection::NoSuchRow)?.at;
    context.delete(&key);
    let others = history::snapshots(&*context.tx, bucket)?;
    removed::limit_backdating(context, bucket)?;
    let held_since = match queries::clock_rewind(&*context.tx)? {
        // Later removals can have earlier dates than the snapshot.
        Some(rewind) if at.position < rewind.position => MillisUtc(0),
        _ => at.time,
    };
    configure(context, bucket, |record| {
        record.newest_snapshot = others.iter().map(|(_, other)| other.at.position).max();
        // Expiry examines again what the snapshot may have held.
        record.cursor = RemovalKey::bound(bucket, held_since).min(record.cursor.clone());
    })
}
