//! Bucket documents, the lock clock and the event queue.

use raft_types::keys::{BucketDocumentsKey, EventQueueKey, EventsKey, LockClockKey};
use raft_types::records::{BucketDocument, EventQueueRecord, EventsRecord};
use raft_types::{BucketId, MillisUtc};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// The documents of a bucket.
pub fn bucket_documents(tables: &impl ReadTables, bucket: BucketId) -> Result<Vec<BucketDocument>, Fault> {
    Ok(rows::get(tables, &BucketDocumentsKey { bucket })?
        .unwrap_or_default()
        .documents)
}

/// The time by which retentions end; `None` while no bucket has Object Lock.
pub fn lock_clock(tables: &impl ReadTables) -> Result<Option<MillisUtc>, Fault> {
    Ok(rows::get(tables, &LockClockKey)?.map(|clock| clock.now))
}

/// The bounds and cursors of the event queue.
pub fn event_queue(tables: &impl ReadTables) -> Result<EventQueueRecord, Fault> {
    Ok(rows::get(tables, &EventQueueKey)?.unwrap_or_default())
}

/// A row of the event queue.
pub fn events(tables: &impl ReadTables, number: u64) -> Result<Option<EventsRecord>, Fault> {
    rows::get(tables, &EventsKey { number })
}
