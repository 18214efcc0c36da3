//! Collects what a command does to versions, for the change feed, replication and named keys.

use raft_types::keys::{EventsKey, VersionKey};
use raft_types::records::{Content, EventKind, ObjectRecord, VersionEntry};
use raft_types::{BucketId, ETag, MillisUtc, ObjectKey, Outcome, VersionId};

use super::context::Context;
use super::stop::Stop;
use super::versions::Place;
use crate::port::ReadTables;

/// What happened to a version or delete marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ChangeKind {
    /// It is new, and the newest entry of its key.
    Created,
    /// It left the bucket.
    Removed,
    /// It was the null version or an imported one, and the next change overwrites it.
    Replaced,
    /// A recovery put it back, or it was replicated after a newer entry.
    Returned,
    /// It became current because a newer entry was removed.
    Promoted,
    Tags,
    Acl,
    Retention,
    LegalHold,
}

#[derive(Debug)]
pub(super) struct Change {
    pub(super) kind: ChangeKind,
    pub(super) bucket: BucketId,
    pub(super) key: ObjectKey,
    pub(super) version: VersionId,
    pub(super) is_null: bool,
    pub(super) modified: MillisUtc,
    pub(super) size: u64,
    /// `None` for a delete marker.
    pub(super) etag: Option<ETag>,
}

/// The changes of one command, in order.
#[derive(Debug, Default)]
pub(super) struct Changes {
    list: Vec<Change>,
    /// The content of each version that was stored with a lock or given one.
    pub(super) locked: Vec<Content>,
    /// The rows that were appended to the event queue.
    pub(super) event_rows: Vec<EventsKey>,
    /// The versions that left the history, or left their bucket without entering it.
    pub(super) dropped: Vec<VersionKey>,
    /// The operation behind them; `None` for a transfer, a recovery and a change of attributes.
    pub(super) cause: Option<EventKind>,
}

impl Changes {
    pub(super) fn object(&mut self, kind: ChangeKind, place: &Place<'_>, object: &ObjectRecord) {
        let sets_lock = object.attributes().is_some_and(|attributes| match kind {
            ChangeKind::Created | ChangeKind::Returned => {
                attributes.legal_hold || attributes.retention.is_some()
            }
            ChangeKind::Retention => attributes.retention.is_some(),
            ChangeKind::LegalHold => attributes.legal_hold,
            _ => false,
        });
        if sets_lock {
            self.locked.push(object.content.clone());
        }
        self.push(Change {
            kind,
            bucket: place.bucket,
            key: place.key.clone(),
            version: object.version,
            is_null: object.is_null,
            modified: object.modified,
            size: object.size,
            etag: Some(object.etag),
        });
    }

    pub(super) fn entry(&mut self, kind: ChangeKind, place: &Place<'_>, entry: &VersionEntry) {
        match entry {
            VersionEntry::Object(object) => self.object(kind, place, object),
            VersionEntry::DeleteMarker(marker) => self.push(Change {
                kind,
                bucket: place.bucket,
                key: place.key.clone(),
                version: marker.version,
                is_null: marker.is_null,
                modified: marker.modified,
                size: 0,
                etag: None,
            }),
        }
    }

    fn push(&mut self, change: Change) {
        if change.kind == ChangeKind::Created
            && change.is_null
            && let Some(last) = self.list.last_mut()
            && last.kind == ChangeKind::Removed
            && last.is_null
            && last.key == change.key
        {
            last.kind = ChangeKind::Replaced;
        }
        self.list.push(change);
    }
}

/// Records the changes of a command that has succeeded. This writes a few rows for each change. They do not count
/// against the command's row limit, so that a rule cannot make a valid command too large.
pub(super) fn settle<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    outcome: &mut Outcome,
) -> Result<(), Stop> {
    let Changes {
        list,
        locked,
        event_rows,
        dropped,
        cause,
    } = std::mem::take(&mut context.changes);
    for content in &locked {
        super::named_key::admit_lock(context, content)?;
    }
    for changes in list.chunk_by(|a, b| a.bucket == b.bucket) {
        let bucket = changes[0].bucket;
        super::replication::queue::record(context, bucket, changes, cause)?;
        super::naming::assign(context, bucket, changes)?;
        super::feed::append(context, bucket, changes, cause)?;
    }
    super::naming::publish(context, &list, &event_rows, outcome)?;
    super::naming::forget(context, dropped)?;
    Ok(())
}
