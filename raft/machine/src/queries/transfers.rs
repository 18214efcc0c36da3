//! Imports, migrations and exports.

use raft_types::keys::{KeyRange, OriginKey, SkippedKey, Table, TransferKey, VersionKey};
use raft_types::records::{
    BucketRecord, Content, ObjectRecord, OriginRecord, SkippedRecord, TransferRecord, VersionEntry,
};
use raft_types::{BackendId, BucketId, Feature, ObjectKey, TransferId, limits};

use super::Lookup;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// Who last wrote or deleted a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyWriter {
    /// The bucket neither has the key nor remembers it.
    Unwritten,
    /// This transfer created its newest version or delete marker.
    Transfer(TransferId),
    /// A client or a lifecycle rule, or a transfer that has forgotten its original.
    Client,
}

impl KeyWriter {
    /// Whether a transfer may write or delete the key.
    pub fn allows(self, transfer: TransferId) -> bool {
        self == Self::Unwritten || self == Self::Transfer(transfer)
    }
}

/// Who last wrote or deleted a key.
pub fn key_writer(tables: &impl ReadTables, bucket: BucketId, key: &ObjectKey) -> Result<KeyWriter, Fault> {
    let origin = origin(tables, bucket, key.as_str())?;
    let newest = match super::lookup(tables, bucket, key, None)? {
        Lookup::Object(object) => object.version,
        Lookup::DeleteMarker(marker) => marker.version,
        Lookup::Nothing if origin.is_none() => return Ok(KeyWriter::Unwritten),
        Lookup::Nothing => return Ok(KeyWriter::Client),
    };
    let originals = origin.unwrap_or_default().originals;
    let found = originals.iter().find(|original| original.version == Some(newest));
    Ok(found.map_or(KeyWriter::Client, |original| {
        KeyWriter::Transfer(original.transfer)
    }))
}

/// Whether the feature level enables [`Feature::LiveTransfers`].
pub fn has_live_transfers(tables: &impl ReadTables) -> Result<bool, Fault> {
    super::has_feature(tables, Feature::LiveTransfers)
}

/// One transfer.
pub fn transfer(
    tables: &impl ReadTables,
    bucket: BucketId,
    transfer: TransferId,
) -> Result<Option<TransferRecord>, Fault> {
    rows::get(tables, &TransferKey { bucket, transfer })
}

/// The transfers of all buckets.
pub fn transfers(tables: &impl ReadTables) -> Result<Vec<(TransferKey, TransferRecord)>, Fault> {
    rows::page(tables, &KeyRange::of_table(Table::Transfers), None, usize::MAX)
}

/// The transfers of one bucket. Reads nothing if it has none.
pub fn transfers_of(
    tables: &impl ReadTables,
    bucket: BucketId,
    record: &BucketRecord,
) -> Result<Vec<(TransferId, TransferRecord)>, Fault> {
    let mut found = Vec::new();
    for id in (1..=record.transfers).map(TransferId) {
        found.extend(transfer(tables, bucket, id)?.map(|row| (id, row)));
    }
    Ok(found)
}

/// How many versions have their only copy among the originals on a backend.
pub fn external_on(tables: &impl ReadTables, backend: BackendId) -> Result<u64, Fault> {
    let imports = transfers(tables)?
        .into_iter()
        .filter(|(_, row)| row.spec.backend == Some(backend));
    Ok(imports.map(|(_, row)| row.external.objects).sum())
}

/// What stores hold under a key.
pub fn origin(tables: &impl ReadTables, bucket: BucketId, key: &str) -> Result<Option<OriginRecord>, Fault> {
    rows::get(
        tables,
        &OriginKey {
            bucket,
            key: key.to_owned(),
        },
    )
}

/// Up to `limit` rows of a bucket in `origins`, after a key.
pub fn origins_after(
    tables: &impl ReadTables,
    bucket: BucketId,
    after: &str,
    limit: usize,
) -> Result<Vec<(OriginKey, OriginRecord)>, Fault> {
    let after = OriginKey {
        bucket,
        key: after.to_owned(),
    };
    rows::page(
        tables,
        &KeyRange::under(Table::Origins, &bucket),
        Some(&after),
        limit,
    )
}

/// The version of a key that has external content. A key has at most one, and it is the oldest.
pub fn external_version(
    tables: &impl ReadTables,
    bucket: BucketId,
    key: &ObjectKey,
) -> Result<Option<ObjectRecord>, Fault> {
    let is_external = |object: &ObjectRecord| matches!(object.content, Content::External(_));
    if let Some(current) = super::current(tables, bucket, key)?.filter(is_external) {
        return Ok(Some(current));
    }
    let originals = origin(tables, bucket, key.as_str())?
        .unwrap_or_default()
        .originals;
    for version in originals.into_iter().filter_map(|original| original.version) {
        if let Some(VersionEntry::Object(object)) = rows::get(
            tables,
            &VersionKey {
                bucket,
                key: key.clone(),
                version,
            },
        )? && is_external(&object)
        {
            return Ok(Some(*object));
        }
    }
    Ok(None)
}

/// Up to `limit` of the objects that a transfer's last run has skipped, from the one with the number `from`.
pub fn skipped(
    tables: &impl ReadTables,
    bucket: BucketId,
    id: TransferId,
    from: u64,
    limit: usize,
) -> Result<Vec<SkippedRecord>, Fault> {
    let count =
        transfer(tables, bucket, id)?.map_or(0, |row| row.progress.skipped.min(limits::SKIPPED_LISTED));
    let keys = (from..count).take(limit).map(|number| SkippedKey {
        bucket,
        transfer: id,
        number,
    });
    keys.filter_map(|key| rows::get(tables, &key).transpose())
        .collect()
}

/// Like [`skipped`], with the records of earlier runs that no later run has overwritten.
pub fn skipped_in_any_run(tables: &impl ReadTables, key: &TransferKey) -> Result<Vec<SkippedRecord>, Fault> {
    let keys = (0..limits::SKIPPED_LISTED).map(|number| SkippedKey {
        bucket: key.bucket,
        transfer: key.transfer,
        number,
    });
    keys.map_while(|key| rows::get(tables, &key).transpose())
        .collect()
}
