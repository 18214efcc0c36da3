//! The event queue. A command that changes objects appends one row, in the same commit.

use raft_types::commands::AdvanceEvents;
use raft_types::keys::{EventQueueKey, EventsKey};
use raft_types::records::{
    BucketRecord, Event, EventCursor, EventKind, EventQueueRecord, EventsRecord, ObjectRecord, VersionName,
    Versioning,
};
use raft_types::{Feature, Gone, ObjectKey, Outcome, Record, limits};

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::queries;

/// Counted for each row beside its length, which also bounds the number of rows.
const ROW_OVERHEAD: u64 = 512;
/// Rows that an append may drop from a full queue, within what a delete of 100 keys leaves of the row limit.
const DROPPED_AT_ONCE: usize = 16;
/// Rows that one `AdvanceEvents` deletes.
const TRIMMED_AT_ONCE: usize = 900;

pub(super) fn created<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    kind: EventKind,
    bucket: &BucketRecord,
    key: &ObjectKey,
    object: &ObjectRecord,
) -> Result<(), Stop> {
    if object.version.is_late() {
        return Ok(());
    }
    append(context, kind, bucket, vec![of_creation(bucket, key, object)])
}

pub(super) fn of_creation(bucket: &BucketRecord, key: &ObjectKey, object: &ObjectRecord) -> Event {
    let version =
        (bucket.versioning != Versioning::Off).then(|| VersionName::of(object.version, object.is_null));
    Event {
        key: key.clone(),
        version,
        size: object.size,
        etag: Some(object.etag),
        is_marker: false,
    }
}

pub(super) fn of_delete(key: &ObjectKey, gone: &Gone) -> Event {
    let is_marker = gone.marker.is_some() || gone.removed_marker;
    Event {
        key: key.clone(),
        version: gone.marker.or(gone.removed),
        size: 0,
        etag: None,
        is_marker,
    }
}

pub(super) fn append<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    kind: EventKind,
    bucket: &BucketRecord,
    events: Vec<Event>,
) -> Result<(), Stop> {
    context.changes.cause = Some(kind);
    let queue = context.get(&EventQueueKey)?.filter(|_| !context.is_from_site);
    let Some(mut queue) =
        queue.filter(|queue| !queue.cursors.is_empty() && !events.is_empty() && !context.adopts())
    else {
        return Ok(());
    };
    let row = EventsRecord {
        kind,
        bucket: bucket.name.clone(),
        time: context.now,
        events,
    };
    context.put(&EventsKey { number: queue.next }, &row);
    context.changes.event_rows.push(EventsKey { number: queue.next });
    queue.next += 1;
    queue.events += row.events.len() as u64;
    queue.bytes += weight(&row);
    // From level 11 the leader drops events, because only it knows the settings and the free space of the disks.
    if queue.bytes > limits::EVENT_QUEUE && !queries::has_feature(&*context.tx, Feature::EventBacklog)? {
        for _ in 0..DROPPED_AT_ONCE {
            if queue.bytes > limits::EVENT_QUEUE {
                queue.dropped += pop(context, &mut queue)?;
            }
        }
    }
    context.put(&EventQueueKey, &queue);
    Ok(())
}

pub(super) fn advance<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: AdvanceEvents,
) -> Result<Outcome, Stop> {
    context.require(Feature::BucketConfiguration)?;
    if command.max_bytes.is_some() {
        context.require(Feature::EventBacklog)?;
    }
    let mut queue = context.get(&EventQueueKey)?.unwrap_or_default();
    let earliest_start = if queries::has_feature(&*context.tx, Feature::StableEventCursors)? {
        first_needed(&queue)
    } else {
        queue.next
    };
    queue
        .cursors
        .retain(|cursor| !command.remove.contains(&cursor.endpoint));
    for cursor in &mut queue.cursors {
        if let Some(moved) = command
            .advance
            .iter()
            .find(|moved| moved.endpoint == cursor.endpoint)
        {
            cursor.next = cursor.next.max(moved.next.min(queue.next));
        }
    }
    for endpoint in command.add {
        if queue.cursors.iter().all(|cursor| cursor.endpoint != endpoint) {
            let start = command.advance.iter().find(|start| start.endpoint == endpoint);
            let next = start.map_or(queue.next, |start| start.next.max(earliest_start).min(queue.next));
            queue.cursors.push(EventCursor { endpoint, next });
        }
    }
    // While the settings change, the old and the new endpoints both have cursors.
    if queue.cursors.len() > 2 * limits::EVENT_ENDPOINTS {
        return Err(Stop::malformed("too many endpoints"));
    }
    let needed = first_needed(&queue);
    for number in (queue.first..queue.next).take(TRIMMED_AT_ONCE) {
        if number < needed {
            pop(context, &mut queue)?;
        } else if command.max_bytes.is_some_and(|max_bytes| queue.bytes > max_bytes) {
            queue.dropped += pop(context, &mut queue)?;
            queue.dropped_at = Some(context.now);
        } else {
            break;
        }
    }
    context.put(&EventQueueKey, &queue);
    Ok(Outcome::Done)
}

fn first_needed(queue: &EventQueueRecord) -> u64 {
    let positions = queue.cursors.iter().map(|cursor| cursor.next);
    positions.min().unwrap_or(queue.next)
}

fn weight(row: &EventsRecord) -> u64 {
    row.encoded_len() as u64 + ROW_OVERHEAD
}

/// Deletes the oldest row and returns the number of its events.
fn pop<T: ReadTables>(context: &mut Context<'_, '_, T>, queue: &mut EventQueueRecord) -> Result<u64, Stop> {
    let key = EventsKey { number: queue.first };
    let Some(row) = context.get(&key)? else {
        return Ok(0);
    };
    context.delete(&key);
    queue.first += 1;
    queue.events = queue.events.saturating_sub(row.events.len() as u64);
    queue.bytes = queue.bytes.saturating_sub(weight(&row));
    Ok(row.events.len() as u64)
}
