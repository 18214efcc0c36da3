//! The storage classes in use, and pending changes of class.

use raft_types::keys::{KeyRange, RelabelKey, Table};
use raft_types::records::{BucketCounters, ClassSet};
use raft_types::{BucketId, UploadId};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

fn classes_of(counters: &BucketCounters) -> ClassSet {
    let sets = counters.class_counts.iter().map(|entry| entry.classes);
    sets.fold(ClassSet::STANDARD, ClassSet::union)
}

/// The classes of a bucket's versions and open uploads, and always `STANDARD`.
pub fn bucket_classes(tables: &impl ReadTables, bucket: BucketId) -> Result<ClassSet, Fault> {
    Ok(classes_of(&super::bucket_counters(tables, bucket)?))
}

/// The first manifest after `after` whose parts wait for a change of class.
pub fn next_relabel(tables: &impl ReadTables, after: Option<UploadId>) -> Result<Option<UploadId>, Fault> {
    let after = after.map(|manifest| RelabelKey { manifest });
    let page = rows::page(tables, &KeyRange::of_table(Table::Relabels), after.as_ref(), 1)?;
    Ok(page.first().map(|(key, _)| key.manifest))
}
