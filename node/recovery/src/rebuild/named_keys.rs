//! Brings the named keys of a recovered state up to date with a later keyring or state.

use std::collections::{BTreeMap, BTreeSet};

use node_crypto::keys::KeyringContents;
use node_storage::keys::{WrappedBucketKey, named_keys_of};
use raft::View;
use raft_machine::apply::{RecoveryStep, Undelete};
use raft_machine::{history, named_keys, queries};
use raft_types::keys::KeyVersionKey;
use raft_types::named_key::NamedKeyState::{Destroyed, Disabled, Enabled, Scheduled};
use raft_types::named_key::{KeyName, NamedKeyRecord, SECRETS};
use raft_types::records::{self, FindingKind, FindingRecord, KeyRecord};
use raft_types::{BucketId, Feature};

use super::RebuildError;
use super::draft::Draft;
use super::history::note_bucket;

pub(crate) fn of_keyring(keyring: &KeyringContents) -> Result<Vec<(KeyName, NamedKeyRecord)>, RebuildError> {
    named_keys_of(keyring)
        .ok_or_else(|| RebuildError::Keys("the keyring has a named key of a later release".to_owned()))
}

/// Whether `now` has destroyed the named key that protects `object`, a version of the state `source`.
pub(super) fn has_destroyed_key(
    now: &View,
    source: &View,
    object: &records::ObjectRecord,
) -> Result<bool, RebuildError> {
    let Some(name) = named_keys::of_object(source, object)? else {
        return Ok(false);
    };
    Ok(named_keys::get(now, &name)?.is_some_and(|key| key.state == Destroyed))
}

/// Repeats later restrictions and cancellations, and describes them. A recovery destroys nothing, so a key that was
/// destroyed since becomes due for the held destruction job.
pub(crate) fn carry(
    draft: &mut Draft,
    later: Vec<(KeyName, NamedKeyRecord)>,
) -> Result<Vec<String>, RebuildError> {
    let mut messages = Vec::new();
    for (name, later) in later {
        let ours = named_keys::get(&draft.view(), &name)?;
        let is_outdated = |ours: &NamedKeyRecord| {
            ours.base == later.base && ours.changed < later.changed && ours.state != Destroyed
        };
        let Some(mut key) = ours.filter(is_outdated) else {
            continue;
        };
        let grants = key.users.len() + key.buckets.len();
        key.users.retain(|user| later.users.contains(user));
        key.buckets.retain(|bucket| later.buckets.contains(bucket));
        if key.users.len() + key.buckets.len() < grants {
            messages.push(format!(
                "named key {name} loses the grants that were revoked later"
            ));
        }
        key.state = match (key.state, later.state) {
            (Enabled, Enabled) => Enabled,
            (_, Enabled | Disabled) => Disabled,
            (_, Scheduled | Destroyed) => Scheduled,
        };
        if key.state != later.state {
            messages.push(format!(
                "named key {name} was last {}, and is now {}",
                later.state.name(),
                key.state.name()
            ));
        } else if key.state != Enabled {
            messages.push(format!("named key {name} stays {}", key.state.name()));
        }
        // Vault may have dropped the version of the Transit key that the earlier ciphertext needs.
        if later.state != Destroyed {
            key.share = later.share;
        }
        key.destruction = later.destruction;
        key.changed = later.changed;
        store(draft, name, key)?;
    }
    Ok(messages)
}

/// Repeats the restrictions in `theirs`, the keys that another branch of history has changed, where [`carry`] would
/// skip them. `changed` rises along one log, but between branches it only compares their clocks. Neither record is known
/// to be the newer one, so this takes access away and schedules no destruction.
pub(crate) fn carry_concurrent(
    draft: &mut Draft,
    theirs: Vec<(KeyName, NamedKeyRecord)>,
) -> Result<Vec<String>, RebuildError> {
    let mut limits = Vec::new();
    for (name, other) in theirs {
        let ours = named_keys::get(&draft.view(), &name)?;
        // An equal value marks a change of ours that an earlier recovery has carried to the other branch.
        let Some(mut limit) = ours.filter(|ours| ours.base == other.base && ours.changed > other.changed)
        else {
            continue;
        };
        if limit.state == Enabled && other.state != Enabled {
            limit.state = Disabled;
        }
        limit.users = other.users;
        limit.buckets = other.buckets;
        limit.changed = limit.changed.plus_millis(1);
        limits.push((name, limit));
    }
    carry(draft, limits)
}

/// Describes the rotations that a restore undoes. A rebuild adopts them instead.
pub(crate) fn lost_rotations(
    draft: &Draft,
    later: &[(KeyName, NamedKeyRecord)],
) -> Result<Vec<String>, RebuildError> {
    let view = draft.view();
    let mut messages = Vec::new();
    for (name, later) in later {
        let ours = named_keys::get(&view, name)?;
        if ours.is_some_and(|ours| ours.base == later.base && ours.versions < later.versions) {
            messages.push(format!(
                "named key {name} loses a later rotation; run `holdfast admin keys named rotate {name}`"
            ));
        }
    }
    Ok(messages)
}

/// Adds the keys and versions that only `later`, the named keys of `keyring`, has. Its buckets must be adopted first.
pub(super) fn adopt(
    draft: &mut Draft,
    keyring: &KeyringContents,
    later: Vec<(KeyName, NamedKeyRecord)>,
) -> Result<(), RebuildError> {
    for message in carry(draft, later.clone())? {
        note(draft, FindingKind::Restored, message)?;
    }
    let secrets = keyring.keys.iter().filter(|entry| entry.bucket.0 == SECRETS.0);
    let secrets: BTreeMap<_, _> = secrets.map(|entry| (entry.key.version.0, entry)).collect();
    for (name, later) in later {
        draft.enable(Feature::NamedKeys)?;
        let view = draft.view();
        let conflict = || {
            RebuildError::Keys(format!(
                "named key {name} differs between the backup and the keyring; use a later backup, or none"
            ))
        };
        let mut key = match named_keys::get(&view, &name)? {
            Some(known) => known,
            None => without_user_grants(draft, &name, later.clone())?,
        };
        if key.base != later.base || (key.state == Destroyed && later.state != Destroyed) {
            return Err(conflict());
        }
        for version in later.secrets() {
            let entry = secrets.get(&version.0).ok_or_else(conflict)?;
            if let Some(row) = queries::key_version(&view, SECRETS, version)? {
                if !WrappedBucketKey::decode(&row.wrapped, version.0)
                    .is_ok_and(|known| known.key == entry.key)
                {
                    return Err(conflict());
                }
                continue;
            }
            let master = keyring
                .masters
                .iter()
                .find(|master| master.version == entry.master);
            let secret = WrappedBucketKey {
                key: entry.key,
                wrapped: entry.wrapped,
                master: master.ok_or_else(conflict)?.clone(),
            };
            let put = secret.command(SECRETS);
            let row = KeyRecord {
                wrapped: put.wrapped,
                master: put.master,
                state: records::KeyState::Active,
                proved: Vec::new(),
                put_index: view.applied_index(),
                put: queries::clock(&view)?,
            };
            let row = Undelete::Key(
                KeyVersionKey {
                    bucket: SECRETS,
                    version,
                },
                row,
            );
            draft.apply(RecoveryStep::Undelete(Box::new(row)), "a named key")?;
            key.versions = later.versions;
            key.rotated = later.rotated;
        }
        // The id of a bucket that the rebuild does not know can be assigned again.
        for bucket in std::mem::take(&mut key.buckets) {
            key.buckets
                .extend(history::live_or_deleted_bucket(&view, bucket)?.map(|_| bucket));
        }
        store(draft, name, key)?;
    }
    note_default_keys(draft, keyring)
}

/// The keyring has only the names of users, and a name may belong to another user in the backup or the configuration.
fn without_user_grants(
    draft: &mut Draft,
    name: &KeyName,
    mut key: NamedKeyRecord,
) -> Result<NamedKeyRecord, RebuildError> {
    let users = std::mem::take(&mut key.users);
    if key.state != Destroyed {
        for user in users {
            let detail = format!(
                "named key {name} loses a grant that no backup confirms; if {user} is still the same user, run \
                 `holdfast admin keys named grant {name} --user {user}` after accepting"
            );
            note(draft, FindingKind::Restored, detail)?;
        }
    }
    Ok(key)
}

/// Reports the buckets that first used a named key after the backup. Neither the keyring nor a blob shows whether the
/// key was the bucket's default or a client's choice.
fn note_default_keys(draft: &mut Draft, keyring: &KeyringContents) -> Result<(), RebuildError> {
    let view = draft.view();
    let named = keyring.masters.iter().filter(|master| master.version.is_named());
    let names: BTreeMap<_, _> = named
        .map(|master| (master.version, master.provider.as_str()))
        .collect();
    let uses: BTreeSet<_> = keyring
        .keys
        .iter()
        .filter_map(|entry| Some((BucketId(entry.bucket.0), *names.get(&entry.master)?)))
        .collect();
    for (id, name) in uses {
        let is_in_backup = named_keys::key_rows(&view, Some(id))?
            .iter()
            .any(|(place, row)| named_keys::wraps(place) && row.master == name);
        if !is_in_backup && let Some(bucket) = queries::bucket(&view, id)? {
            let detail = format!(
                "it used named key {name}; if that was its default key, set it again with \
                 `aws s3api put-bucket-encryption` before clients write"
            );
            note_bucket(draft, &bucket.name, detail)?;
        }
    }
    Ok(())
}

pub(super) fn note(draft: &mut Draft, kind: FindingKind, detail: String) -> Result<(), RebuildError> {
    draft.note(
        kind,
        FindingRecord {
            detail,
            ..FindingRecord::default()
        },
    )
}

fn store(draft: &mut Draft, name: KeyName, key: NamedKeyRecord) -> Result<(), RebuildError> {
    draft.apply(RecoveryStep::NamedKey(name, Box::new(key)), "a named key")
}
