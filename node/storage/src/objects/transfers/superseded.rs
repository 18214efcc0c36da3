//! Recognizes keys that [`queries::key_writer`] attributes to a client, although none has superseded the source's object.

use raft_machine::queries::{self, KeyWriter, Lookup};
use raft_machine::{Fault, ReadTables};
use raft_types::keys::TransferKey;
use raft_types::{BucketId, ObjectKey};

pub(crate) const EXPIRED: &str = "a lifecycle rule has expired its key in the bucket; change the rule and upload it \
    with an S3 client, or delete it at the source";

pub(crate) const NEWER_AT_SOURCE: &str = "it has changed at the source since a client or a rebuild wrote its key in the \
    bucket; upload the right object to the bucket with an S3 client, or delete the key there";

/// Whether the key's newest version or delete marker is too old to supersede what the source wrote at `source_ms`.
///
/// Equal times count: a copy has its original's time, possibly in whole seconds, and looks like a client's write after
/// a rebuild. A delete without a marker leaves no time to compare.
pub(crate) fn is_too_old(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
    source_ms: u64,
    is_deleted_at_source: bool,
) -> Result<bool, Fault> {
    Ok(match queries::lookup(tables, bucket, key, None)? {
        Lookup::Object(object) => object.modified.0 <= source_ms,
        Lookup::DeleteMarker(marker) => !is_deleted_at_source && marker.modified.0 <= source_ms,
        Lookup::Nothing => false,
    })
}

/// Whether the key has no current version because a lifecycle rule has expired what a transfer wrote.
pub(crate) fn is_expired(tables: &impl ReadTables, bucket: BucketId, key: &ObjectKey) -> Result<bool, Fault> {
    let origin = queries::origin(tables, bucket, key.as_str())?.unwrap_or_default();
    Ok(origin.originals.iter().any(|original| original.is_expired)
        && queries::current(tables, bucket, key)?.is_none()
        && queries::key_writer(tables, bucket, key)? == KeyWriter::Client)
}

/// Whether a committed import has finished with an earlier original of the key, so that the store's object is a new one.
pub(crate) fn is_recreated(
    tables: &impl ReadTables,
    import: &TransferKey,
    key: &ObjectKey,
) -> Result<bool, Fault> {
    let Some(origin) = queries::origin(tables, import.bucket, key.as_str())? else {
        return Ok(false);
    };
    // A deleted original is forgotten, and an overwritten one is no longer adopted.
    let is_new = origin
        .of(import.transfer)
        .is_none_or(|known| !known.is_adopted && known.version.is_some());
    Ok(is_new
        && queries::transfer(tables, import.bucket, import.transfer)?.is_some_and(|row| row.is_committed)
        && queries::key_writer(tables, import.bucket, key)? == KeyWriter::Client)
}
