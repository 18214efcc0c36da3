//! Key rotation. The wrapped keys are opaque here; the proposer has verified them.

use raft_types::commands::{PutMasterKey, RewrapBucketKeys, RewrapDataKeys};
use raft_types::keys::{BlobKey, KeyVersionKey, MasterKeysKey, Table};
use raft_types::limits::{MASTER_KEYS, REWRAPPED_KEYS};
use raft_types::named_key::base_of;
use raft_types::records::{KeyState, MasterKeyRecord};
use raft_types::{Feature, Outcome, Rejection};

use super::context::Context;
use super::stop::Stop;
use crate::port::ReadTables;

pub(super) fn put_master<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: PutMasterKey,
) -> Result<Outcome, Stop> {
    context.require(Feature::KeyRotation)?;
    let mut history = context.get(&MasterKeysKey)?.unwrap_or_default();
    if history.versions.last().map_or(0, |newest| newest.version) >= command.version {
        return Err(Rejection::Changed.into());
    }
    // Earlier backups need the previous key even if it has no bucket keys left to rewrap.
    if let Some(previous) = history.versions.last_mut() {
        (previous.replaced_index, previous.replaced) = (context.index, Some(context.now));
    }
    if history.versions.len() >= MASTER_KEYS {
        history.versions.remove(0);
    }
    let PutMasterKey {
        version,
        id,
        check,
        provider,
        sealed,
    } = command;
    history.versions.push(MasterKeyRecord {
        version,
        id,
        check,
        provider,
        sealed,
        replaced_index: 0,
        replaced: None,
    });
    context.put(&MasterKeysKey, &history);
    context.changed(Table::Keys);
    Ok(Outcome::Done)
}

pub(super) fn rewrap_bucket_keys<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: RewrapBucketKeys,
) -> Result<Outcome, Stop> {
    context.require(Feature::KeyRotation)?;
    if command.keys.len() > REWRAPPED_KEYS || command.keys.iter().any(|key| key.wrapped.is_empty()) {
        return Err(Stop::malformed("too many keys, or an empty one"));
    }
    let mut history = context.get(&MasterKeysKey)?.unwrap_or_default();
    if history.versions.last().map(|newest| newest.version) != Some(command.master) {
        return Err(Rejection::Changed.into());
    }
    for new in command.keys {
        let key = KeyVersionKey {
            bucket: new.bucket,
            version: new.version,
        };
        if let Some(mut record) = context.get(&key)? {
            (record.wrapped, record.master) = (new.wrapped, new.master);
            context.put(&key, &record);
        }
    }
    for old in history
        .versions
        .iter_mut()
        .filter(|old| command.replaced.contains(&old.version))
    {
        (old.replaced_index, old.replaced) = (context.index, Some(context.now));
    }
    context.put(&MasterKeysKey, &history);
    context.changed(Table::Keys);
    Ok(Outcome::Done)
}

pub(super) fn rewrap_data_keys<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: RewrapDataKeys,
) -> Result<Outcome, Stop> {
    context.require(Feature::KeyRotation)?;
    if command.keys.len() > REWRAPPED_KEYS || command.keys.iter().any(|key| key.wrapped.is_empty()) {
        return Err(Stop::malformed("too many keys, or an empty one"));
    }
    for new in command.keys {
        let key = BlobKey { blob: new.blob };
        let version = new.key_version;
        if let Some(mut record) = context.get(&key)?
            && let Some(content) = &mut record.content
            && let Some(sealing) = content
                .frame
                .sealing
                .as_mut()
                .filter(|old| old.key_version < version && base_of(old.key_version) == base_of(version))
            && let Some(row) = context.get(&KeyVersionKey {
                bucket: content.bucket,
                version,
            })?
            && row.state == KeyState::Active
        {
            *context.deltas.wrap(content.bucket, sealing.key_version) -= 1;
            *context.deltas.wrap(content.bucket, version) += 1;
            (sealing.key_version, sealing.wrapped) = (version, new.wrapped);
            context.put(&key, &record);
        }
    }
    Ok(Outcome::Done)
}
