//! Converts the key rows in the metadata to `node-crypto` keyring contents.

use std::collections::BTreeMap;

use node_crypto::keys::{
    BucketEntry, KeyEntry, KeyringContents, MasterEntry, Versioning as CryptoVersioning,
};
use node_crypto::{BucketId, ClusterId, DomainId, KeyRef, KeyVersion, MasterVersion};
use raft_machine::{Fault, ReadTables, history, named_keys, queries};
use raft_types::keys::{KeyVersionKey, Table};
use raft_types::named_key::{KeyName, SECRETS};
use raft_types::records::{BucketRecord, Identity, KeyRecord, Versioning};

use super::named_entries;
use super::stored::{StoredKeyError, WrappedBucketKey};

/// Buckets that are read at a time.
const BUCKETS_PER_STEP: usize = 1_000;

type KeyRefs = BTreeMap<(raft_types::BucketId, u32), KeyRef>;

/// Why the keys of the state cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ContentsError {
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// A row cannot be understood.
    #[error("invalid key version {version} of bucket {bucket}")]
    Stored {
        /// The bucket.
        bucket: raft_types::BucketId,
        /// The version.
        version: u32,
        /// What is wrong.
        source: StoredKeyError,
    },
    /// Two rows say different things of one master key version.
    #[error("conflicting key rows for master key version {}", .0.0)]
    Masters(MasterVersion),
}

/// All keys of a view, and the revision of the tables that they were read at.
pub fn read(tables: &impl ReadTables, identity: &Identity) -> Result<KeyringContents, ContentsError> {
    let named = named_keys::all(tables)?.into_iter();
    let named = named.map(|(name, record)| (record.base, named_entries::entry(&name, &record)));
    assemble(
        tables,
        identity,
        named_keys::key_rows(tables, None)?,
        named.collect(),
        |ids| buckets(tables, ids),
    )
}

/// Like [`read`], for some buckets only.
pub(super) fn read_buckets(
    tables: &impl ReadTables,
    identity: &Identity,
    wanted: impl IntoIterator<Item = raft_types::BucketId>,
) -> Result<KeyringContents, ContentsError> {
    let mut rows = Vec::new();
    let mut records = Vec::new();
    let mut deleted = Vec::new();
    for id in wanted {
        rows.extend(named_keys::key_rows(tables, Some(id))?);
        match queries::bucket(tables, id)? {
            Some(record) => records.push((id, record)),
            None => deleted.extend(history::record(tables, id)?.deleted.map(|row| (id, row.record))),
        }
    }
    assemble(tables, identity, rows, BTreeMap::new(), |ids| {
        Ok(records
            .iter()
            .map(|(id, record)| bucket_entry(*id, record, ids))
            .chain(deleted.iter().map(|(id, record)| deleted_entry(*id, record, ids)))
            .collect())
    })
}

pub(super) fn decode(place: &KeyVersionKey, row: &KeyRecord) -> Result<WrappedBucketKey, ContentsError> {
    let version = place.version.0;
    WrappedBucketKey::decode(&row.wrapped, version).map_err(|source| ContentsError::Stored {
        bucket: place.bucket,
        version,
        source,
    })
}

/// Ignores the check values: nodes that create a cluster's first keys concurrently each generate one. A key under a
/// different master key is detected when it is unwrapped.
pub(super) fn check_same_master(known: &MasterEntry, other: &MasterEntry) -> Result<(), ContentsError> {
    if known.provider != other.provider || known.sealed != other.sealed {
        return Err(ContentsError::Masters(known.version));
    }
    Ok(())
}

/// Adds the secrets and the named keys that `rows` need, and leaves out the rows of destroyed keys.
fn with_parents(
    tables: &impl ReadTables,
    rows: Vec<(KeyVersionKey, KeyRecord)>,
    named: &mut BTreeMap<u32, MasterEntry>,
) -> Result<BTreeMap<KeyVersionKey, KeyRecord>, Fault> {
    let mut all = BTreeMap::new();
    for (place, row) in rows {
        let version = place.version;
        if !named_keys::wraps(&place) {
            all.insert(place, row);
        } else if let Some(secret) = queries::key_version(tables, SECRETS, version)?
            && let Ok(name) = KeyName::new(row.master.as_str())
            && let Some(record) = named_keys::get(tables, &name)?
        {
            named
                .entry(record.base)
                .or_insert_with(|| named_entries::entry(&name, &record));
            all.insert(
                KeyVersionKey {
                    bucket: SECRETS,
                    version,
                },
                secret,
            );
            all.insert(place, row);
        }
    }
    Ok(all)
}

fn assemble(
    tables: &impl ReadTables,
    identity: &Identity,
    rows: Vec<(KeyVersionKey, KeyRecord)>,
    mut named: BTreeMap<u32, MasterEntry>,
    entries: impl FnOnce(&KeyRefs) -> Result<Vec<BucketEntry>, Fault>,
) -> Result<KeyringContents, ContentsError> {
    let mut masters: BTreeMap<u32, MasterEntry> = BTreeMap::new();
    let mut keys = Vec::new();
    let mut ids = BTreeMap::new();
    for (place, row) in with_parents(tables, rows, &mut named)? {
        let stored = decode(&place, &row)?;
        let master = stored.master.version;
        if !master.is_named() {
            let known = masters.entry(master.0).or_insert_with(|| stored.master.clone());
            check_same_master(known, &stored.master)?;
        }
        ids.insert((place.bucket, place.version.0), stored.key);
        keys.push(KeyEntry {
            key: stored.key,
            bucket: BucketId(place.bucket.0),
            master,
            wrapped: stored.wrapped,
        });
    }
    Ok(KeyringContents {
        cluster: ClusterId(identity.cluster.0),
        domain: DomainId(identity.domain.0),
        incarnation: u64::from(identity.incarnation.counter.0),
        revision: queries::revision(tables, Table::Keys)?,
        active_master: masters.keys().next_back().map(|version| MasterVersion(*version)),
        masters: masters.into_values().chain(named.into_values()).collect(),
        buckets: entries(&ids)?,
        keys,
    })
}

fn buckets(tables: &impl ReadTables, ids: &KeyRefs) -> Result<Vec<BucketEntry>, Fault> {
    let mut entries = Vec::new();
    let mut after = None;
    loop {
        let page = queries::buckets_after(tables, after.as_ref(), BUCKETS_PER_STEP)?;
        let last = page.len() < BUCKETS_PER_STEP;
        after = page.last().map(|(_, record)| record.name.clone());
        entries.extend(page.iter().map(|(id, record)| bucket_entry(*id, record, ids)));
        if last {
            let deleted = history::deleted_buckets(tables)?;
            entries.extend(deleted.iter().map(|(id, record)| deleted_entry(*id, record, ids)));
            return Ok(entries);
        }
    }
}

/// What the keyring calls a deleted bucket that can be restored. Its own name may belong to another bucket now.
pub fn deleted_bucket_name(id: raft_types::BucketId) -> String {
    format!("holdfast-deleted-{}", id.0)
}

fn deleted_entry(id: raft_types::BucketId, record: &BucketRecord, ids: &KeyRefs) -> BucketEntry {
    BucketEntry {
        name: deleted_bucket_name(id),
        ..bucket_entry(id, record, ids)
    }
}

fn bucket_entry(id: raft_types::BucketId, record: &BucketRecord, ids: &KeyRefs) -> BucketEntry {
    BucketEntry {
        bucket: BucketId(id.0),
        name: record.name.as_str().to_owned(),
        versioning: versioning(record.versioning),
        active: record
            .key_version
            .and_then(|version| ids.get(&(id, version.0)).copied()),
    }
}

fn versioning(state: Versioning) -> CryptoVersioning {
    match state {
        Versioning::Off => CryptoVersioning::Unversioned,
        Versioning::Enabled => CryptoVersioning::Enabled,
        Versioning::Suspended => CryptoVersioning::Suspended,
    }
}

/// The version that follows the newest of a bucket.
pub(crate) fn next_version(newest: Option<KeyVersion>) -> KeyVersion {
    KeyVersion(newest.map_or(1, |version| version.0.saturating_add(1)))
}
