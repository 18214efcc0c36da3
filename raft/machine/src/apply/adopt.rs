//! Inserts rows for the data that a rebuild found on the backends.
//!
//! Objects, parts and replicas go through the normal write handlers, so counters, references and work rows are
//! maintained as usual. The handlers check [`Context::adopts`] where the rules differ.

use raft_types::commands::{Adopt, AdoptBackend, AdoptBucket, NewReplica, PutBucketKey};
use raft_types::keys::{
    BackendKey, BackendNameKey, BucketKey, BucketNameKey, CountersKey, IncarnationKey, KeyVersionKey,
    SettingsKey, Table,
};
use raft_types::named_key::base_of;
use raft_types::records::{
    BackendNameRecord, BackendRecord, BackendState, BucketNameRecord, BucketRecord, CountersRecord,
    IncarnationRecord, KeyRecord, KeyState, Versioning,
};
use raft_types::{Incarnation, Outcome, Rejection};

use super::context::Context;
use super::stop::Stop;
use super::{blob, bucket, commit, declaration, rebuild, upload};
use crate::port::ReadTables;
use crate::queries;

/// Applies one step of a rebuild.
pub(super) fn apply<T: ReadTables>(context: &mut Context<'_, '_, T>, step: Adopt) -> Result<Outcome, Stop> {
    if !matches!(step, Adopt::Forget | Adopt::Begin(_)) && !queries::rebuild_pending(&*context.tx)? {
        return Err(Rejection::NoSuchRow.into());
    }
    enter(context, step)
}

pub(super) fn enter<T: ReadTables>(context: &mut Context<'_, '_, T>, step: Adopt) -> Result<Outcome, Stop> {
    if let Adopt::Replica(command) = &step {
        raise(context, |given| {
            given.epoch = given.epoch.max(command.replica.epoch);
        })?;
    }
    match step {
        Adopt::Forget => rebuild::forget(context),
        Adopt::Begin(command) => rebuild::begin(context, &command),
        Adopt::Life(life) => adopt_life(context, life),
        Adopt::Backend(command) => adopt_backend(context, command),
        Adopt::Bucket(command) => adopt_bucket(context, command),
        Adopt::Key(command) => adopt_key(context, command),
        Adopt::Object(command) => commit::commit_object(context, *command),
        Adopt::Upload(command) => upload::create(context, *command),
        Adopt::Part(command) => upload::commit_part(context, *command),
        Adopt::Replica(command) => blob::add_replica(context, command),
        Adopt::Suspect(command) => blob::mark_suspect(context, &command),
        Adopt::Finding(finding) => rebuild::note(context, &finding),
    }
}

/// An adopted replica must belong to a known, earlier incarnation and be stored on a backend that is in use.
pub(super) fn check_replica<T: ReadTables>(
    context: &Context<'_, '_, T>,
    replica: &NewReplica,
) -> Result<(), Stop> {
    let counter = replica.incarnation;
    if counter >= context.incarnation || context.get(&IncarnationKey { counter })?.is_none() {
        return Err(Rejection::EpochNotOpen(replica.epoch).into());
    }
    match queries::backend(&*context.tx, replica.backend)? {
        Some(backend) if backend.state.takes_replicas() => Ok(()),
        _ => Err(Rejection::BackendClosed(replica.backend).into()),
    }
}

/// Keeps an id that was adopted from being given out again.
pub(super) fn raise<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    change: impl FnOnce(&mut CountersRecord),
) -> Result<(), Stop> {
    let mut given = context.counters()?;
    change(&mut given);
    context.put(&CountersKey, &given);
    Ok(())
}

/// Writes the row of an incarnation of which only the id is known.
pub(super) fn enter_life<T: ReadTables>(context: &mut Context<'_, '_, T>, life: Incarnation) {
    let record = IncarnationRecord {
        tag: life.tag,
        index: context.index,
        began: context.now,
        quarantine_ended: None,
    };
    context.put(
        &IncarnationKey {
            counter: life.counter,
        },
        &record,
    );
}

fn adopt_life<T: ReadTables>(context: &mut Context<'_, '_, T>, life: Incarnation) -> Result<Outcome, Stop> {
    if life.counter >= context.incarnation {
        return Err(Rejection::Changed.into());
    }
    match queries::incarnation(&*context.tx, life.counter)? {
        None => enter_life(context, life),
        Some(known) if known.tag == life.tag => {}
        Some(_) => return Err(Rejection::Changed.into()),
    }
    Ok(Outcome::Done)
}

fn adopt_backend<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: AdoptBackend,
) -> Result<Outcome, Stop> {
    let AdoptBackend { backend, attach } = command;
    let key = BackendKey { backend };
    let mut record = match queries::backend_by_name(&*context.tx, &attach.name)? {
        Some((id, known)) if id == backend && known.nonce == attach.nonce => known,
        Some((id, _)) => return Err(Rejection::BackendExists(id).into()),
        None if context.get(&key)?.is_some() => return Err(Rejection::BackendExists(backend).into()),
        None => {
            raise(context, |given| given.backend = given.backend.max(backend))?;
            let name = attach.name.clone();
            context.put(&BackendNameKey { name }, &BackendNameRecord { backend });
            if context.get(&SettingsKey)?.is_some() {
                declaration::replace(context, Vec::new())?;
                context.delete(&SettingsKey);
                context.changed(Table::Settings);
            }
            BackendRecord {
                name: attach.name,
                kind: attach.kind,
                spec: attach.spec,
                prefix: attach.prefix,
                nonce: attach.nonce,
                state: BackendState::Attaching,
                attached_index: context.index,
                attached: context.now,
                state_index: context.index,
                drain: None,
                cordoned: false,
            }
        }
    };
    if record.state == BackendState::Attaching {
        record.state = BackendState::Active;
        record.state_index = context.index;
        context.put(&key, &record);
        context.changed(Table::Backends);
    }
    Ok(Outcome::Done)
}

fn adopt_bucket<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: AdoptBucket,
) -> Result<Outcome, Stop> {
    let AdoptBucket {
        bucket,
        name,
        owner,
        versioning,
    } = command;
    if let Some((other, record)) = queries::bucket_by_name(&*context.tx, &name)?
        && other != bucket
    {
        return Err(Rejection::BucketExists(record.owner).into());
    }
    let mut record = BucketRecord {
        name: name.clone(),
        owner,
        created: context.now,
        versioning,
        key_version: None,
        deleted_key_version: None,
        transfers: 0,
        documents_revision: 0,
        lock: None,
    };
    if let Some(known) = context.get(&BucketKey { bucket })? {
        // Without versioning, a write could replace a locked version.
        let keeps_versioning = versioning == Versioning::Off
            || known.lock.is_some()
            || queries::declaration(&*context.tx, bucket)?.versioning == Some(Versioning::Enabled);
        record = BucketRecord {
            name: record.name,
            owner: record.owner,
            versioning: if keeps_versioning {
                known.versioning
            } else {
                versioning
            },
            ..known
        };
        if record == known {
            return Ok(Outcome::Done);
        }
        context.delete(&BucketNameKey { name: known.name });
    } else if bucket <= context.counters()?.bucket {
        // It was deleted, and what is left of it may still be released.
        return Err(Rejection::NoSuchBucket.into());
    }
    raise(context, |given| given.bucket = given.bucket.max(bucket))?;
    context.put(&BucketNameKey { name }, &BucketNameRecord { bucket });
    context.put(&BucketKey { bucket }, &record);
    super::history::follow_default(context, bucket)?;
    context.changed(Table::Buckets);
    Ok(Outcome::Done)
}

fn adopt_key<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: PutBucketKey,
) -> Result<Outcome, Stop> {
    let PutBucketKey {
        bucket: id,
        version,
        wrapped,
        master,
    } = command;
    if wrapped.is_empty() {
        return Err(Stop::malformed("a wrapped key is not empty"));
    }
    let mut bucket = bucket::open(context, id)?;
    let record = KeyRecord {
        wrapped,
        master,
        state: KeyState::Active,
        proved: Vec::new(),
        put_index: context.index,
        put: context.now,
    };
    context.put(&KeyVersionKey { bucket: id, version }, &record);
    context.changed(Table::Keys);
    if bucket.key_version < Some(version) && base_of(version).is_none() {
        bucket.key_version = Some(version);
        context.put(&BucketKey { bucket: id }, &bucket);
        context.changed(Table::Buckets);
    }
    Ok(Outcome::Done)
}
