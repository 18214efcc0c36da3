//! Named keys, from creation to destruction.

use std::time::Duration;

use bytes::Bytes;
use raft_types::commands::PutBucketKey;
use raft_types::keys::{KeyVersionKey, Table};
use raft_types::named_key::NamedKeyState::{Destroyed, Disabled, Enabled, Scheduled};
use raft_types::named_key::{
    ChangeNamedKey, DEFAULT_KEY, Grantee, KeyName, MAX_GRANTS, MAX_KEYS, MAX_VERSIONS, MAX_WAIT, MIN_WAIT,
    NamedKeyChange, NamedKeyKey, NamedKeyRecord, NamedVersion, SECRETS, base_of,
};
use raft_types::records::{Content, KeyRecord, KeyState};
use raft_types::{Feature, KeyVersion, Outcome, Rejection};

use super::bucket;
use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use crate::{ReadTables, history, named_keys, queries};

pub(super) fn change<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    ChangeNamedKey { name, change }: ChangeNamedKey,
) -> Result<Outcome, Stop> {
    context.require(Feature::NamedKeys)?;
    if let NamedKeyChange::Create(first) = change {
        return create(context, name, first);
    }
    let mut record = required(named_keys::get(&*context.tx, &name)?, Rejection::NoSuchRow)?;
    let is_due = record.destruction.is_some_and(|due| due <= context.now);
    match (change, record.state) {
        (_, Destroyed) => return Err(Rejection::Changed.into()),
        (NamedKeyChange::AddBucketKey(mut key), _) if key.version == record.newest() => {
            bucket::open(context, key.bucket)?;
            key.master = name.to_string();
            add_row(context, key, KeyState::Pending)?;
            return Ok(Outcome::Done);
        }
        (NamedKeyChange::Rotate(next), Enabled | Disabled) => add_version(context, &mut record, next)?,
        (NamedKeyChange::Grant(grantee), _) => grant(context, &mut record, grantee)?,
        (NamedKeyChange::Revoke(grantee), _) => revoke(&mut record, &grantee),
        (NamedKeyChange::Enable, Enabled | Disabled) => record.state = Enabled,
        (NamedKeyChange::Disable, Enabled | Disabled) | (NamedKeyChange::Cancel, Scheduled) => {
            record.state = Disabled;
            record.destruction = None;
        }
        (NamedKeyChange::Schedule(wait), Enabled | Disabled) => {
            if name.as_str() == DEFAULT_KEY || !(MIN_WAIT..=MAX_WAIT).contains(&Duration::from_millis(wait)) {
                return Err(Stop::malformed("the default key, or an invalid waiting period"));
            }
            record.state = Scheduled;
            record.destruction = Some(context.now.plus_millis(wait));
        }
        (NamedKeyChange::Destroy(seen), Scheduled) if is_due && seen == record.index => {
            for version in record.secrets() {
                context.delete(&KeyVersionKey {
                    bucket: SECRETS,
                    version,
                });
            }
            record.state = Destroyed;
            record.share = Bytes::new();
            record.destruction = Some(context.now);
        }
        _ => return Err(Rejection::Changed.into()),
    }
    record.changed = context.now.max(record.changed.plus_millis(1));
    Ok(store(context, name, record))
}

pub(super) fn store<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    name: KeyName,
    mut record: NamedKeyRecord,
) -> Outcome {
    record.index = context.index;
    context.put(&NamedKeyKey { name }, &record);
    context.changed(Table::NamedKeys);
    // The keyring has a copy of the record.
    context.changed(Table::Keys);
    Outcome::Done
}

fn create<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    name: KeyName,
    first: NamedVersion,
) -> Result<Outcome, Stop> {
    let base = required(base_of(first.secret.version), Rejection::Changed)?;
    let others = named_keys::all(&*context.tx)?;
    for (other_name, other) in &others {
        let shares_transit_key = !other.transit_key.is_empty() && other.transit_key == first.transit_key;
        if *other_name == name || other.base == base || shares_transit_key {
            return Err(Rejection::Changed.into());
        }
    }
    if others.len() >= MAX_KEYS {
        return Err(Rejection::TooLarge.into());
    }
    let mut record = NamedKeyRecord {
        base,
        state: Enabled,
        versions: 0,
        transit_key: first.transit_key.clone(),
        share: Bytes::new(),
        check: first.check.clone(),
        users: Vec::new(),
        buckets: Vec::new(),
        created: context.now,
        rotated: context.now,
        destruction: None,
        changed: context.now,
        index: context.index,
    };
    add_version(context, &mut record, first)?;
    Ok(store(context, name, record))
}

fn add_version<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    record: &mut NamedKeyRecord,
    next: NamedVersion,
) -> Result<(), Stop> {
    if record.versions >= MAX_VERSIONS {
        return Err(Rejection::TooLarge.into());
    }
    record.versions += 1;
    if next.secret.bucket != SECRETS || next.secret.version != record.newest() {
        return Err(Rejection::Changed.into());
    }
    record.share = next.share;
    record.rotated = context.now;
    add_row(context, next.secret, KeyState::Active)
}

fn add_row<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    new: PutBucketKey,
    state: KeyState,
) -> Result<(), Stop> {
    let key = KeyVersionKey {
        bucket: new.bucket,
        version: new.version,
    };
    if context.get(&key)?.is_some() {
        return Err(Rejection::Changed.into());
    }
    let record = KeyRecord {
        wrapped: new.wrapped,
        master: new.master,
        state,
        proved: Vec::new(),
        put_index: context.index,
        put: context.now,
    };
    context.put(&key, &record);
    context.changed(Table::Keys);
    Ok(())
}

/// Also drops the grants of buckets that are gone, which no operator can name any more.
fn grant<T: ReadTables>(
    context: &Context<'_, '_, T>,
    record: &mut NamedKeyRecord,
    grantee: Grantee,
) -> Result<(), Stop> {
    revoke(record, &grantee);
    match grantee {
        Grantee::User(user) => record.users.push(user),
        Grantee::Bucket(bucket) => record.buckets.push(bucket),
    }
    for bucket in std::mem::take(&mut record.buckets) {
        if history::live_or_deleted_bucket(&*context.tx, bucket)?.is_some() {
            record.buckets.push(bucket);
        }
    }
    if record.users.len() + record.buckets.len() > MAX_GRANTS {
        return Err(Rejection::TooLarge.into());
    }
    Ok(())
}

fn revoke(record: &mut NamedKeyRecord, grantee: &Grantee) {
    match grantee {
        Grantee::User(user) => record.users.retain(|other| other != user),
        Grantee::Bucket(bucket) => record.buckets.retain(|other| other != bucket),
    }
}

/// Rejects a new blob under a destroyed key.
pub(super) fn check_secret<T: ReadTables>(
    context: &Context<'_, '_, T>,
    version: KeyVersion,
) -> Result<(), Stop> {
    if base_of(version).is_some() && queries::key_version(&*context.tx, SECRETS, version)?.is_none() {
        return Err(Rejection::NoSuchKeyVersion.into());
    }
    Ok(())
}

/// Orders each new lock against the destruction of its key. An earlier lock invalidates the destruction job's scan for
/// locks, and a later one is rejected.
pub(super) fn admit_lock<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    content: &Content,
) -> Result<(), Stop> {
    let Some((name, mut record)) = key_of(context, content)? else {
        return Ok(());
    };
    match record.state {
        Destroyed => return Err(Rejection::NoSuchKeyVersion.into()),
        Scheduled => {
            record.index = context.index;
            context.put(&NamedKeyKey { name }, &record);
        }
        _ => {}
    }
    Ok(())
}

pub(super) fn is_destroyed<T: ReadTables>(
    context: &Context<'_, '_, T>,
    content: &Content,
) -> Result<bool, Stop> {
    Ok(key_of(context, content)?.is_some_and(|(_, record)| record.state == Destroyed))
}

fn key_of<T: ReadTables>(
    context: &Context<'_, '_, T>,
    content: &Content,
) -> Result<Option<(KeyName, NamedKeyRecord)>, Stop> {
    let Some(name) = named_keys::of_content(&*context.tx, content)? else {
        return Ok(None);
    };
    let record = named_keys::get(&*context.tx, &name)?;
    Ok(record.map(|record| (name, record)))
}
