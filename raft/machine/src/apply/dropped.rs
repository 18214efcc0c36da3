//! The record of the documents that a bucket lost to a deletion or recovery.
//!
//! Nothing here writes below feature level 8, so earlier commands count the same against the row limit.

use raft_types::history::DroppedDocumentsKey;
use raft_types::records::DocumentKind;
use raft_types::{BucketId, Feature};

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;
use crate::queries;

/// Stores what [`queries::dropped_documents`] reports now, plus `kinds`.
pub(super) fn record<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    kinds: &[DocumentKind],
) -> Result<(), Stop> {
    if !queries::has_feature(&*context.tx, Feature::DroppedDocuments)? {
        return Ok(());
    }
    let mut row = queries::dropped_documents(&*context.tx, bucket)?;
    row.possible.retain(|kind| !kinds.contains(kind));
    row.kinds.extend_from_slice(kinds);
    row.kinds.sort_unstable();
    row.kinds.dedup();
    context.put(&DroppedDocumentsKey { bucket }, &row);
    Ok(())
}

/// Removes a kind that the bucket has again.
pub(super) fn clear<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    bucket: BucketId,
    kind: DocumentKind,
) -> Result<(), Stop> {
    let key = DroppedDocumentsKey { bucket };
    if let Some(mut row) = context.get(&key)?.filter(|row| row.may_include(kind)) {
        row.kinds.retain(|&other| other != kind);
        row.possible.retain(|&other| other != kind);
        context.put(&key, &row);
    }
    Ok(())
}

/// Deletes the record of a destroyed bucket.
pub(super) fn delete<T: ReadTables>(context: &mut Context<'_, '_, T>, bucket: BucketId) -> Result<(), Stop> {
    let key = DroppedDocumentsKey { bucket };
    if context.get(&key)?.is_some() {
        context.delete(&key);
    }
    Ok(())
}
