//! Bucket keys.

use raft_types::keys::{KeyRange, KeyVersionKey, KeyringKey, MasterKeysKey, Table, WrapKey};
use raft_types::named_key::{SECRETS, base_of};
use raft_types::records::{KeyRecord, KeyringRecord, MasterKeyRecord};
use raft_types::{BucketId, KeyVersion};

use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// A version of a bucket key.
pub fn key_version(
    tables: &impl ReadTables,
    bucket: BucketId,
    version: KeyVersion,
) -> Result<Option<KeyRecord>, Fault> {
    rows::get(tables, &KeyVersionKey { bucket, version })
}

/// All keys that the master key wraps, in the order of bucket and version, or those of one bucket.
pub fn bucket_keys(
    tables: &impl ReadTables,
    bucket: Option<BucketId>,
) -> Result<Vec<(KeyVersionKey, KeyRecord)>, Fault> {
    let mut keys = key_rows(tables, bucket)?;
    keys.retain(|(key, _)| !is_under_named_key(key));
    Ok(keys)
}

/// Where the keyring was last written; `None` before that.
pub fn keyring(tables: &impl ReadTables) -> Result<Option<KeyringRecord>, Fault> {
    rows::get(tables, &KeyringKey)
}

/// How many blobs a key version wraps.
pub fn wrapped_blobs(tables: &impl ReadTables, bucket: BucketId, version: KeyVersion) -> Result<u64, Fault> {
    Ok(rows::get(tables, &WrapKey { bucket, version })?.map_or(0, |wrap| wrap.blobs))
}

/// The recorded master key versions, oldest first.
pub fn master_keys(tables: &impl ReadTables) -> Result<Vec<MasterKeyRecord>, Fault> {
    Ok(rows::get(tables, &MasterKeysKey)?.unwrap_or_default().versions)
}

/// A bucket's key versions, if none of them wraps a data key.
pub fn unused_keys(tables: &impl ReadTables, bucket: BucketId) -> Result<Option<Vec<KeyVersionKey>>, Fault> {
    let keys: Vec<_> = bucket_keys(tables, Some(bucket))?
        .into_iter()
        .map(|(key, _)| key)
        .collect();
    for key in &keys {
        if wrapped_blobs(tables, bucket, key.version)? > 0 {
            return Ok(None);
        }
    }
    Ok(Some(keys))
}

/// Whether a named key wraps this row, instead of the master key. The row's `master` is then the key's name.
pub fn is_under_named_key(key: &KeyVersionKey) -> bool {
    key.bucket != SECRETS && base_of(key.version).is_some()
}

/// Like [`bucket_keys`], including the rows under named keys.
pub fn key_rows(
    tables: &impl ReadTables,
    bucket: Option<BucketId>,
) -> Result<Vec<(KeyVersionKey, KeyRecord)>, Fault> {
    let range = match bucket {
        Some(bucket) => KeyRange::under(Table::Keys, &bucket),
        None => KeyRange::of_table(Table::Keys),
    };
    rows::page(tables, &range, None, usize::MAX)
}
