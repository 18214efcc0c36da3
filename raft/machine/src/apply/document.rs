//! The notification, replication and website documents of buckets.

use raft_types::document::{DocumentKey, DocumentRecord, KINDS, PutDocument};
use raft_types::keys::Table;
use raft_types::records::DocumentKind;
use raft_types::{BucketId, Outcome, Rejection, limits, rules};

use super::bucket;
use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::{queries, replication};

pub(super) fn put<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: PutDocument,
) -> Result<Outcome, Stop> {
    let PutDocument {
        bucket,
        kind,
        text,
        seen,
    } = command;
    let Some((_, feature)) = KINDS.iter().find(|(known, _)| *known == kind) else {
        return Err(Stop::malformed("this kind of document needs ConfigureBucket"));
    };
    context.require(*feature)?;
    bucket::open(context, bucket)?;
    if text.len() > limits::BUCKET_DOCUMENT {
        return Err(Rejection::RecordTooLarge.into());
    }
    let old = context.get(&DocumentKey { kind, bucket })?;
    let old_text = old.map(|old| old.text).unwrap_or_default();
    if seen.is_some_and(|seen| seen != queries::revision_of(&old_text)) {
        return Err(Rejection::Changed.into());
    }
    if text != old_text {
        replace(context, bucket, kind, text)?;
    }
    Ok(Outcome::Done)
}

/// Deletes a bucket's documents of the selected kinds, and returns the kinds that it had.
pub(super) fn delete_where<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    is_selected: impl Fn(DocumentKind) -> bool,
) -> Result<Vec<DocumentKind>, Stop> {
    let mut deleted = Vec::new();
    for &(kind, _) in KINDS {
        if is_selected(kind) && context.get(&DocumentKey { kind, bucket })?.is_some() {
            replace(context, bucket, kind, String::new())?;
            deleted.push(kind);
        }
    }
    Ok(deleted)
}

/// Deletes the rules that would send a new owner's data where the previous owner chose.
pub(super) fn delete_rules<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
) -> Result<(), Stop> {
    // A standby gets its owner after the setup, and takes no writes until an admin promotes it.
    let kept = replication::is_standby(&*context.tx, bucket)?.then_some(DocumentKind::Replication);
    delete_where(context, bucket, |kind| {
        rules::dropped_with_owner(kind) && Some(kind) != kept
    })?;
    Ok(())
}

/// Every change of a document passes through here.
fn replace<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    kind: DocumentKind,
    text: String,
) -> Result<(), Stop> {
    if kind == DocumentKind::Replication {
        super::replication::set_rule(context, bucket, !text.is_empty())?;
    }
    if kind == DocumentKind::Notification {
        super::feed::replace_rules(context, bucket, !text.is_empty())?;
    }
    let key = DocumentKey { kind, bucket };
    if text.is_empty() {
        context.delete(&key);
    } else {
        let since = context.point()?.position;
        context.put(&key, &DocumentRecord { text, since });
        super::dropped::clear(context, bucket, kind)?;
    }
    context.changed(Table::Documents);
    Ok(())
}
