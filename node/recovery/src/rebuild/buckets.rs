//! Rebuilds buckets and their keys from the keyring, or from blob footers for unencrypted data.

use std::collections::BTreeSet;

use node_common::chain;
use node_config::OPERATOR;
use node_crypto::keys::{BucketEntry, KeyState, Keyring, KeyringContents, Versioning as StoredVersioning};
use node_storage::keys::{KeyInventory, WrappedBucketKey, deleted_bucket_name, read_contents};
use raft_machine::{Fault, ReadTables, history, queries};
use raft_types::commands::{Adopt, AdoptBucket};
use raft_types::history::HistoryChange;
use raft_types::records::{FindingKind, FindingRecord, Versioning};
use raft_types::{BucketId, BucketName, PrincipalName};

use super::backup::Backup;
use super::draft::Draft;
use super::history::note_bucket;
use super::{Choices, LoadMaster, RebuildError, named_keys};

/// Adds the keyring's buckets and keys that the backup lacks.
pub(super) fn adopt_keyring(
    draft: &mut Draft,
    keyring: &KeyringContents,
    backup: &Backup,
    choices: &Choices,
) -> Result<(), RebuildError> {
    if backup.is_older_than(keyring)? {
        // Use creation order: the state rejects an id lower than one it has seen.
        let mut buckets: Vec<_> = keyring.buckets.iter().collect();
        buckets.sort_by_key(|entry| entry.bucket);
        let known: BTreeSet<_> = keys_of(&draft.view())?
            .keys
            .iter()
            .map(|entry| entry.key)
            .collect();
        let shared = keyring.keys.iter().filter(|entry| known.contains(&entry.key));
        let with_same_key: BTreeSet<_> = shared.map(|entry| entry.bucket).collect();
        let is_same_incarnation = keyring.incarnation == u64::from(backup.incarnation.0);
        for entry in buckets {
            let has_history = history::record(&backup.view, BucketId(entry.bucket.0))?.window_millis > 0;
            let may_be_renamed =
                with_same_key.contains(&entry.bucket) || (is_same_incarnation && has_history);
            adopt_bucket(draft, entry, may_be_renamed, choices)?;
        }
        named_keys::adopt(draft, keyring, named_keys::of_keyring(keyring)?)?;
        adopt_keys(draft, keyring)?;
    }
    Ok(())
}

pub(super) fn note_incomplete_keyring(draft: &mut Draft) -> Result<(), RebuildError> {
    let detail = "part of the keyring is corrupt or missing on all scanned backends, so buckets may be absent; \
                  before accepting, rebuild with any other backend or a newer backup";
    let finding = FindingRecord {
        detail: detail.to_owned(),
        ..FindingRecord::default()
    };
    draft.note(FindingKind::Unreadable, finding)
}

/// Unwraps all keys in the state, and activates those that were still waiting for proofs at the time of the backup.
pub(super) fn unlock(
    draft: &mut Draft,
    master: LoadMaster<'_>,
    choices: &Choices,
) -> Result<Keyring, RebuildError> {
    let contents = keys_of(&draft.view())?;
    adopt_keys(draft, &contents)?;
    let master = master(&contents)?;
    let keyring = Keyring::unlock(&contents, master.as_slice());
    let keyring = keyring.map_err(|error| RebuildError::Keys(chain(&error)))?;
    let locked = keyring.states().find(|(_, state)| match state {
        KeyState::Ready => false,
        KeyState::Locked(parent) => !parent.is_named(),
        KeyState::Damaged => true,
    });
    if let Some((key, _)) = locked {
        return Err(RebuildError::Locked(key));
    }
    for name in KeyInventory::of(&contents, &keyring).unusable_named {
        if !choices.without_keys.iter().any(|lost| lost.as_str() == name) {
            return Err(RebuildError::NamedKey(name));
        }
        let detail = format!("--without-key {name}: its writes after the backup are left out");
        named_keys::note(draft, FindingKind::Unreadable, detail)?;
    }
    Ok(keyring)
}

/// Finds or creates the bucket with this name. An unencrypted blob has no key that binds it to a bucket id.
pub(super) fn named(
    draft: &mut Draft,
    name: &BucketName,
    choices: &Choices,
) -> Result<BucketId, RebuildError> {
    let view = draft.view();
    if let Some((bucket, _)) = queries::bucket_by_name(&view, name)? {
        return Ok(bucket);
    }
    let bucket = queries::counters(&view)?
        .bucket
        .next()
        .ok_or(Fault::Exhausted("bucket"))?;
    enter_new(draft, bucket, name, Versioning::Off, choices)?;
    Ok(bucket)
}

/// The keyring contents that a state holds.
pub fn keys_of(tables: &impl ReadTables) -> Result<KeyringContents, RebuildError> {
    let identity = queries::identity(tables)?.ok_or(RebuildError::Lost("the identity"))?;
    read_contents(tables, &identity).map_err(|error| RebuildError::Keys(chain(&error)))
}

/// Restores a bucket that is deleted in the backup, if it is, because later data belongs to it.
pub(super) fn restore_deleted(draft: &mut Draft, bucket: BucketId, name: &str) -> Result<(), RebuildError> {
    let view = draft.view();
    let Some(deleted) = history::record(&view, bucket)?.deleted else {
        return Ok(());
    };
    let mut name = BucketName::new(name)?;
    if queries::bucket_by_name(&view, &name)?.is_some() {
        name = name_aside(bucket)?;
    }
    draft.change_history(bucket, HistoryChange::RestoreBucket(name.clone()))?;
    let detail = format!(
        "it is the deleted {} of the backup, which may have been restored since",
        deleted.record.name
    );
    note_bucket(draft, &name, detail)
}

/// Another name for a known id means another history, unless the bucket may have been restored under that name.
pub(super) fn adopt_bucket(
    draft: &mut Draft,
    entry: &BucketEntry,
    may_be_renamed: bool,
    choices: &Choices,
) -> Result<(), RebuildError> {
    let bucket = BucketId(entry.bucket.0);
    let name = BucketName::new(entry.name.as_str())?;
    let versioning = match entry.versioning {
        StoredVersioning::Unversioned => Versioning::Off,
        StoredVersioning::Enabled => Versioning::Enabled,
        StoredVersioning::Suspended => Versioning::Suspended,
    };
    let Some(known) = history::live_or_deleted_bucket(&draft.view(), bucket)? else {
        set_aside(draft, &name)?;
        return enter_new(draft, bucket, &name, versioning, choices);
    };
    if entry.name == deleted_bucket_name(bucket) {
        return Ok(());
    }
    if name != known.name && name != name_aside(bucket)? && !may_be_renamed {
        return Err(RebuildError::OtherHistory(entry.name.clone()));
    }
    if queries::bucket_by_name(&draft.view(), &name)?.is_some_and(|(other, _)| other != bucket) {
        set_aside(draft, &name)?;
    }
    restore_deleted(draft, bucket, &entry.name)?;
    let step = AdoptBucket {
        bucket,
        name,
        owner: known.owner,
        versioning,
    };
    draft.adopt(Adopt::Bucket(step), format_args!("bucket {}", entry.name))
}

fn enter_new(
    draft: &mut Draft,
    bucket: BucketId,
    name: &BucketName,
    versioning: Versioning,
    choices: &Choices,
) -> Result<(), RebuildError> {
    let (owner, verdict) = match choices.owners.get(name) {
        Some(owner) => (owner.clone(), format!("it belongs to {owner}")),
        None => (
            PrincipalName::new(OPERATOR)?,
            "without --owner no user has it, and none can ever delete it".to_owned(),
        ),
    };
    let detail = format!("no backup tells its owner; {verdict}");
    enter(
        draft,
        AdoptBucket {
            bucket,
            name: name.clone(),
            owner,
            versioning,
        },
        detail,
    )
}

/// Frees the name of a bucket that was deleted after the backup and created anew. A rebuild deletes nothing.
fn set_aside(draft: &mut Draft, name: &BucketName) -> Result<(), RebuildError> {
    let Some((bucket, known)) = queries::bucket_by_name(&draft.view(), name)? else {
        return Ok(());
    };
    let step = AdoptBucket {
        bucket,
        name: name_aside(bucket)?,
        owner: known.owner,
        versioning: known.versioning,
    };
    enter(
        draft,
        step,
        format!("it is {name} of the backup; a later bucket has taken that name"),
    )
}

pub(super) fn name_aside(bucket: BucketId) -> Result<BucketName, RebuildError> {
    Ok(BucketName::new(format!("holdfast-replaced-{}", bucket.0))?)
}

fn enter(draft: &mut Draft, step: AdoptBucket, detail: String) -> Result<(), RebuildError> {
    let name = step.name.clone();
    draft.adopt(Adopt::Bucket(step), format_args!("bucket {name}"))?;
    note_bucket(draft, &name, detail)
}

pub(super) fn adopt_keys(draft: &mut Draft, keyring: &KeyringContents) -> Result<(), RebuildError> {
    let view = draft.view();
    for entry in &keyring.keys {
        let id = BucketId(entry.bucket.0);
        // A deleted bucket's last keys can remain until they are reclaimed.
        let Some(bucket) = queries::bucket(&view, id)? else {
            continue;
        };
        let master = keyring
            .masters
            .iter()
            .find(|master| master.version == entry.master);
        let stored = WrappedBucketKey {
            key: entry.key,
            wrapped: entry.wrapped,
            master: master.ok_or(RebuildError::Locked(entry.key))?.clone(),
        };
        let put = stored.command(id);
        if let Some(row) = queries::key_version(&view, id, put.version)? {
            let known = WrappedBucketKey::decode(&row.wrapped, put.version.0);
            if !known.is_ok_and(|known| known.key == entry.key) {
                return Err(RebuildError::OtherHistory(bucket.name.to_string()));
            }
            if row.state == raft_types::records::KeyState::Active {
                continue;
            }
        }
        draft.adopt(Adopt::Key(put), format_args!("bucket key {}", entry.key))?;
    }
    Ok(())
}
