//! The keyrings of an incarnation that has two histories.
//!
//! Their revisions cannot be compared, and both histories can have assigned the same bucket id or key version. A
//! rebuild therefore takes from each backend's keyring only what its state has never assigned.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use node_common::chain;
use node_crypto::keys::{KeyEntry, Keyring, KeyringContents};
use node_storage::keys::WrappedBucketKey;
use raft::View;
use raft_machine::{Fault, named_keys, queries};
use raft_types::named_key::{NamedKeyRecord, NamedKeyState, SECRETS};
use raft_types::{BucketId, BucketName, KeyVersion};

use super::backup::Backup;
use super::draft::Draft;
use super::history::note_bucket;
use super::keyrings::newest_keyring;
use super::{LoadMaster, RebuildError, Source, buckets};

/// The distinct newest keyrings of one incarnation, each from a single backend, so that no delta extends another
/// history's keyring.
pub(crate) async fn read_each(
    sources: &[Source],
    incarnation: u32,
    master: LoadMaster<'_>,
    warn: &dyn Fn(String),
) -> Result<Vec<KeyringContents>, RebuildError> {
    let mut keyrings = Vec::new();
    for source in sources {
        match newest_keyring(std::slice::from_ref(source), Some(incarnation), master).await {
            Ok((found, _)) => {
                let new = found.filter(|found| !keyrings.contains(found));
                keyrings.extend(new);
            }
            Err(error) => warn(format!(
                "writes whose keys are only on backend {} cannot be read: {}",
                source.name(),
                chain(&error)
            )),
        }
    }
    // Within one history, the newer keyring has the better names of the buckets.
    keyrings.sort_by_key(|keyring| Reverse(keyring.revision));
    Ok(keyrings)
}

/// Unwraps keyrings to read footers with. One whose master key is missing opens none.
pub(crate) fn unlock_each(keyrings: &[KeyringContents], master: LoadMaster<'_>) -> Vec<Keyring> {
    let unlock = |contents| Keyring::unlock(contents, master(contents).ok()?.as_slice()).ok();
    keyrings.iter().filter_map(unlock).collect()
}

/// Adopts the buckets and keys that clash with nothing in the draft.
pub(super) fn adopt_additions(
    draft: &mut Draft,
    keyring: &KeyringContents,
    backup: &Backup,
    choices: &super::Choices,
) -> Result<(), RebuildError> {
    let view = draft.view();
    let last_bucket = queries::counters(&view)?.bucket;
    let mut added: Vec<_> = keyring.buckets.iter().collect();
    added.retain(|entry| BucketId(entry.bucket.0) > last_bucket);
    added.sort_by_key(|entry| entry.bucket);
    for entry in added {
        let name = BucketName::new(entry.name.as_str())?;
        // Clients are using the backup's bucket of that name. Otherwise this one has replaced it.
        if backup.have_both_served && queries::bucket_by_name(&draft.view(), &name)?.is_some() {
            let aside = buckets::name_aside(BucketId(entry.bucket.0))?;
            let mut renamed = entry.clone();
            renamed.name = aside.to_string();
            buckets::adopt_bucket(draft, &renamed, false, choices)?;
            note_bucket(draft, &aside, format!("it is the other history's {name}"))?;
        } else {
            buckets::adopt_bucket(draft, entry, false, choices)?;
        }
    }

    let mut named = Vec::new();
    let mut clashing = BTreeSet::new();
    for (name, key) in super::named_keys::of_keyring(keyring)? {
        let is_compatible = match named_keys::get(&view, &name)? {
            Some(known) => {
                known.base == key.base
                    && known.state != NamedKeyState::Destroyed
                    && has_same_secrets(&view, &key, keyring)?
            }
            None => named_keys::all(&view)?
                .iter()
                .all(|(_, known)| known.base != key.base),
        };
        if is_compatible {
            named.push((name, key));
        } else {
            clashing.insert(name.to_string());
        }
    }

    let view = draft.view();
    let mut additions = keyring.clone();
    additions.keys.clear();
    for entry in &keyring.keys {
        let id = BucketId(entry.bucket.0);
        let is_own_bucket = id > last_bucket || is_same_bucket(&view, id, keyring)?;
        if id == SECRETS || (is_own_bucket && is_new_key(&view, entry, keyring, &clashing)?) {
            additions.keys.push(entry.clone());
        }
    }
    super::named_keys::adopt(draft, &additions, named)?;
    buckets::adopt_keys(draft, &additions)
}

/// Whether the versions of a named key that both have are equal. Both histories may have rotated it.
fn has_same_secrets(view: &View, key: &NamedKeyRecord, keyring: &KeyringContents) -> Result<bool, Fault> {
    for version in key.secrets() {
        let Some(row) = queries::key_version(view, SECRETS, version)? else {
            continue;
        };
        let known = WrappedBucketKey::decode(&row.wrapped, version.0);
        if !known.is_ok_and(|known| keyring.keys.iter().any(|entry| entry.key == known.key)) {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Whether an id means the same bucket in the state and the keyring: by its name, or by a key if it was undeleted under
/// another name. Otherwise its keys would bring one bucket's objects into another.
fn is_same_bucket(view: &View, id: BucketId, keyring: &KeyringContents) -> Result<bool, Fault> {
    let Some(bucket) = queries::bucket(view, id)? else {
        return Ok(false);
    };
    let mut buckets = keyring.buckets.iter();
    if buckets.any(|other| other.bucket.0 == id.0 && other.name == bucket.name.as_str()) {
        return Ok(true);
    }
    for (place, row) in named_keys::key_rows(view, Some(id))? {
        let known = WrappedBucketKey::decode(&row.wrapped, place.version.0);
        if known.is_ok_and(|known| keyring.keys.iter().any(|entry| entry.key == known.key)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Whether a bucket key has a version that the state has never used.
fn is_new_key(
    view: &View,
    entry: &KeyEntry,
    keyring: &KeyringContents,
    clashing_named_keys: &BTreeSet<String>,
) -> Result<bool, Fault> {
    let id = BucketId(entry.bucket.0);
    let Some(bucket) = queries::bucket(view, id)? else {
        return Ok(false);
    };
    let version = KeyVersion(entry.key.version.0);
    if queries::key_version(view, id, version)?.is_some() {
        return Ok(false);
    }
    if !entry.master.is_named() {
        // A lower version was rotated out and destroyed.
        return Ok(Some(version) > bucket.key_version);
    }
    let mut masters = keyring.masters.iter();
    Ok(masters
        .any(|master| master.version == entry.master && !clashing_named_keys.contains(&master.provider)))
}
