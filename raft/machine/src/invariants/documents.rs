//! The invariant of dropped documents.

use raft_types::Feature;
use raft_types::document::DocumentKey;
use raft_types::history::DroppedDocumentsKey;
use raft_types::rules::dropped_with_bucket;
use raft_types::rules::recovery::DocumentOnRestore;

use super::world::list;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::{history, queries};

pub(super) fn rows_match_buckets(tables: &impl ReadTables) -> Result<Vec<String>, Fault> {
    let is_restorable = |bucket| history::record(tables, bucket).map(|record| record.deleted.is_some());
    let mut found = Vec::new();
    for (DocumentKey { kind, bucket }, _) in list::<DocumentKey>(tables)? {
        let is_kept = !dropped_with_bucket(kind) && is_restorable(bucket)?;
        if !is_kept && queries::bucket(tables, bucket)?.is_none() {
            found.push(format!("deleted bucket {bucket} still has its {kind:?} document"));
        }
    }
    for (DroppedDocumentsKey { bucket }, row) in list::<DroppedDocumentsKey>(tables)? {
        let mut is_sound = queries::has_feature(tables, Feature::DroppedDocuments)?
            && history::live_or_deleted_bucket(tables, bucket)?.is_some();
        for &kind in row.kinds.iter().chain(&row.possible) {
            let is_droppable = dropped_with_bucket(kind) || kind.on_restore() == DocumentOnRestore::Dropped;
            is_sound &= is_droppable && queries::document(tables, bucket, kind)?.is_none();
        }
        if !is_sound {
            found.push(format!(
                "bucket {bucket}: {row:?} matches no deletion or recovery"
            ));
        }
    }
    Ok(found)
}
