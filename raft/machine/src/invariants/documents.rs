//! The invariant of the documents of deleted buckets.

use raft_types::current::Feature;
use raft_types::document::DocumentKey;
use raft_types::history::DroppedDocumentsKey;
use raft_types::rules::dropped_with_bucket;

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
        let is_sound = queries::has_feature(tables, Feature::DroppedDocuments)?
            && is_restorable(bucket)?
            && row.kinds.iter().copied().all(dropped_with_bucket);
        if !is_sound {
            found.push(format!("bucket {bucket}: {row:?} matches no restorable deletion"));
        }
    }
    Ok(found)
}
