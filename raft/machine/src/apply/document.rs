//! The notification, replication and website documents of buckets.

use raft_types::current::{DocumentKind, Outcome, Rejection, Table};
use raft_types::document::{DocumentKey, DocumentRecord, KINDS, PutDocument};
use raft_types::{BucketId, limits};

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

/// Deletes the documents of a deleted bucket, so that a restored bucket neither sends nor publishes anything.
pub(super) fn delete_all<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
) -> Result<(), Stop> {
    for &(kind, _) in KINDS {
        if context.get(&DocumentKey { kind, bucket })?.is_some() {
            replace(context, bucket, kind, String::new())?;
        }
    }
    Ok(())
}

/// Deletes the rules that would send a new owner's data where the previous owner chose.
pub(super) fn delete_rules<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
) -> Result<(), Stop> {
    for kind in [DocumentKind::Notification, DocumentKind::Replication] {
        // A standby gets its owner after the setup, and takes no writes until an admin promotes it.
        let is_kept = kind == DocumentKind::Replication && replication::is_standby(&*context.tx, bucket)?;
        if !is_kept && context.get(&DocumentKey { kind, bucket })?.is_some() {
            replace(context, bucket, kind, String::new())?;
        }
    }
    Ok(())
}

/// Every change of a document passes through here.
pub(super) fn replace<T: ReadTables>(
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
    }
    context.changed(Table::Documents);
    Ok(())
}
