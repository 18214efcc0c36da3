//! Writing an object.

use raft_types::commands::{CommitObject, NewObject, OrderStamp};
use raft_types::records::{Content, EventKind, ObjectRecord, Versioning};
use raft_types::{Committed, Outcome, VersionId};

use super::bucket;
use super::conditions::{self, Subject};
use super::context::Context;
use super::replication::receive::{self, Arrival};
use super::stop::Stop;
use super::versions::{self, Place};
use super::{events, written};
use crate::port::ReadTables;

/// Makes written blobs the current version of a key: the one commit point of a PUT.
pub(super) fn commit_object<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: CommitObject,
) -> Result<Outcome, Stop> {
    commit_as(context, command, None)
}

/// Like [`commit_object`], for a version that may be replicated.
pub(super) fn commit_as<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: CommitObject,
    arrival: Option<Arrival>,
) -> Result<Outcome, Stop> {
    let CommitObject {
        bucket: id,
        key,
        written,
        object,
        conditions,
        order,
    } = command;
    if !context.adopts() {
        check_order(context, order)?;
    }
    let bucket = bucket::open(context, id)?;
    let mut place = Place::new(id, &bucket, &key);
    if context.adopts() {
        // A rebuild supplies the retention of the original write.
        place.default_retention = None;
    }
    let existing = versions::current(context, &place)?;
    conditions::check(conditions.as_ref(), existing.as_ref().map(subject))?;
    let pieces = written::commit(context, id, &bucket, &written, object.size)?;
    let version = context.next_version()?;
    let mut record = new_record(context, &place, version, object, written::content_of(pieces));
    if context.adopts() {
        record.modified = order.time.min(context.now);
    }
    receive::put_object(context, &place, existing, &mut record, arrival)?;
    events::created(context, EventKind::Put, &bucket, &key, &record)?;
    Ok(Outcome::Committed(committed(&record, bucket.versioning)))
}

/// Checks that the request started in the current incarnation and before its commit.
fn check_order<T: ReadTables>(context: &Context<'_, '_, T>, order: OrderStamp) -> Result<(), Stop> {
    if order.incarnation != context.incarnation || order.read_index >= context.index {
        return Err(Stop::malformed(
            "the order stamp is not of this life of the cluster, or of the future",
        ));
    }
    Ok(())
}

/// What conditions see of a version.
pub(super) fn subject(record: &ObjectRecord) -> Subject {
    Subject {
        etag: record.etag,
        modified: record.modified,
    }
}

/// The record of a new version.
pub(super) fn new_record<T: ReadTables>(
    context: &Context<'_, '_, T>,
    place: &Place<'_>,
    version: VersionId,
    object: NewObject,
    content: Content,
) -> ObjectRecord {
    let mut record = ObjectRecord {
        version,
        is_null: place.writes_null(),
        size: object.size,
        etag: object.etag,
        modified: context.now,
        content,
        headers: object.headers.filter(|headers| !headers.is_empty()),
        metadata: object.metadata,
        checksums: object.checksums,
        storage_class: object.storage_class,
        placement: object.placement,
        owner: object.owner,
    };
    if let Some(default) = place.default_retention.filter(|_| !context.is_from_site) {
        let mut attributes = record.attributes().cloned().unwrap_or_default();
        attributes.retention.get_or_insert(default.from(context.now));
        record.set_attributes(attributes);
    }
    record
}

/// The answer to the writer of a version.
pub(super) fn committed(record: &ObjectRecord, versioning: Versioning) -> Committed {
    Committed {
        version: record.version,
        is_null: record.is_null,
        versioning,
        etag: record.etag,
        size: record.size,
        checksums: Vec::new(),
        modified: record.modified,
    }
}
