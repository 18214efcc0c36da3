//! Bucket documents, the lock clock and the event queue.

use raft_types::document::{DocumentKey, DocumentRecord, KINDS};
use raft_types::history::{DroppedDocuments, DroppedDocumentsKey, HistoryKey};
use raft_types::keys::{BucketDocumentsKey, EventQueueKey, EventsKey, KeyRange, LockClockKey, Table};
use raft_types::records::{BucketDocument, DocumentKind, EventQueueRecord, EventsRecord};
use raft_types::rules::dropped_with_bucket;
use raft_types::website::WebsiteHostKey;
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

/// A bucket's notification, replication or website document.
pub fn document(
    tables: &impl ReadTables,
    bucket: BucketId,
    kind: DocumentKind,
) -> Result<Option<DocumentRecord>, Fault> {
    rows::get(tables, &DocumentKey { kind, bucket })
}

/// The documents of one such kind in all buckets. The revision of `documents` tells when they change.
pub fn documents_of_kind(
    tables: &impl ReadTables,
    kind: DocumentKind,
) -> Result<Vec<(BucketId, DocumentRecord)>, Fault> {
    let rows = rows::page::<DocumentKey>(
        tables,
        &KeyRange::under(Table::Documents, &kind),
        None,
        usize::MAX,
    )?;
    Ok(rows
        .into_iter()
        .map(|(key, record)| (key.bucket, record))
        .collect())
}

/// The documents that a live or restorable bucket has lost. Below feature level 8, a live bucket reports none.
pub fn dropped_documents(tables: &impl ReadTables, bucket: BucketId) -> Result<DroppedDocuments, Fault> {
    if let Some(recorded) = rows::get(tables, &DroppedDocumentsKey { bucket })? {
        return Ok(recorded);
    }
    let mut dropped = DroppedDocuments::default();
    if rows::get(tables, &HistoryKey { bucket })?.is_some_and(|history| history.deleted.is_some()) {
        let kinds = KINDS.iter().map(|&(kind, _)| kind);
        dropped.possible = kinds.filter(|&kind| dropped_with_bucket(kind)).collect();
    }
    Ok(dropped)
}

/// The bucket that a custom host name is assigned to. It may have been deleted.
pub fn website_host(tables: &impl ReadTables, host: String) -> Result<Option<BucketId>, Fault> {
    Ok(rows::get(tables, &WebsiteHostKey { host })?.map(|row| row.bucket))
}

/// All custom host names, with their buckets.
pub fn website_hosts(tables: &impl ReadTables) -> Result<Vec<(String, BucketId)>, Fault> {
    let rows =
        rows::page::<WebsiteHostKey>(tables, &KeyRange::of_table(Table::WebsiteHosts), None, usize::MAX)?;
    Ok(rows
        .into_iter()
        .map(|(key, row)| (key.host, row.bucket))
        .collect())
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
