//! Backend commands: attach, change state, remove.

use raft_types::commands::{ActivateBackend, AttachBackend, CordonBackend, SetBackendState};
use raft_types::keys::{BackendKey, BackendNameKey, CountersKey, Table};
use raft_types::limits::ROWS_SCANNED;
use raft_types::records::{BackendNameRecord, BackendRecord, BackendState};
use raft_types::{BackendId, Feature, Outcome, Rejection};

use super::context::Context;
use super::numbered::required;
use super::stop::Stop;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::queries::{self, EpochState};

/// Registers a backend. It accepts no replicas until its identity object is written and every node has read it.
pub(super) fn attach<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: AttachBackend,
) -> Result<Outcome, Stop> {
    if command.prefix.starts_with('/') || command.prefix.ends_with('/') {
        return Err(Stop::malformed("a prefix neither begins nor ends with a slash"));
    }
    if let Some((existing, _)) = queries::backend_by_name(&*context.tx, &command.name)? {
        return Err(Rejection::BackendExists(existing).into());
    }
    let mut counters = context.counters()?;
    let backend = counters.backend.next().ok_or(Fault::Exhausted("backend"))?;
    counters.backend = backend;
    context.put(&CountersKey, &counters);
    context.put(
        &BackendNameKey {
            name: command.name.clone(),
        },
        &BackendNameRecord { backend },
    );
    let record = BackendRecord {
        name: command.name,
        kind: command.kind,
        spec: command.spec,
        prefix: command.prefix,
        nonce: command.nonce,
        state: BackendState::Attaching,
        attached_index: context.index,
        attached: context.now,
        state_index: context.index,
        drain: None,
        cordoned: false,
    };
    context.put(&BackendKey { backend }, &record);
    context.changed(Table::Backends);
    Ok(Outcome::BackendAttached(backend))
}

/// Lets a backend take replicas once every open session has read its identity. A session that was opened
/// meanwhile is missing in the proposer's list.
pub(super) fn activate<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &ActivateBackend,
) -> Result<Outcome, Stop> {
    let key = BackendKey {
        backend: command.backend,
    };
    let record = required(context.get(&key)?, Rejection::NoSuchBackend)?;
    if record.state != BackendState::Attaching {
        return Err(Rejection::Changed.into());
    }
    for (session, row) in queries::sessions(&*context.tx)? {
        if row.seal.is_none() && !command.readers.contains(&session) {
            return Err(Rejection::SessionMissing(session).into());
        }
    }
    set(context, &key, record, BackendState::Active);
    Ok(Outcome::Done)
}

fn set<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    key: &BackendKey,
    mut record: BackendRecord,
    state: BackendState,
) {
    record.state = state;
    record.drain = None;
    record.state_index = context.index;
    context.put(key, &record);
    context.changed(Table::Backends);
}

/// Drains a backend, takes that back, or removes it.
pub(super) fn set_state<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &SetBackendState,
) -> Result<Outcome, Stop> {
    let key = BackendKey {
        backend: command.backend,
    };
    let record = required(context.get(&key)?, Rejection::NoSuchBackend)?;
    if record.state != command.from {
        return Err(Rejection::Changed.into());
    }
    match (command.from, command.to) {
        // Bytes that no row knows of any more may lie there, and its identity may be gone.
        (_, BackendState::Active) if record.is_past_return() => {
            return Err(Rejection::BackendClosed(command.backend).into());
        }
        // It takes no replica of any epoch, and cannot be swept.
        (_, BackendState::Removed) if record.is_abandoned() => check_empty(context, command.backend)?,
        (BackendState::Active, BackendState::Draining) | (BackendState::Draining, BackendState::Active) => {}
        (BackendState::Draining, BackendState::Removed) => check_unused(context, command.backend, &record)?,
        // No replica was ever added, but attempts may have been given up.
        (BackendState::Attaching, BackendState::Removed) => check_empty(context, command.backend)?,
        (from, to) => {
            return Err(Stop::malformed(format!(
                "a backend does not go from {from:?} to {to:?}"
            )));
        }
    }
    if command.to == BackendState::Removed {
        context.delete(&BackendNameKey {
            name: record.name.clone(),
        });
    }
    set(context, &key, record, command.to);
    Ok(Outcome::Done)
}

/// A backend can be removed only if nothing refers to it: no replica, no garbage, and no epoch that may have
/// started attempts there and is not swept there. An epoch opened after the drain began cannot have started any,
/// unless it represents an earlier incarnation.
///
/// Of more epochs than a command may look at, some have to be forgotten first: they are, a day after their end.
fn check_unused<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    backend: BackendId,
    record: &BackendRecord,
) -> Result<(), Stop> {
    check_empty(context, backend)?;
    if queries::external_on(&*context.tx, backend)? > 0 {
        return Err(Rejection::BackendInUse.into());
    }
    // Releases before that level go by the epochs alone, and all nodes must decide alike.
    if queries::has_feature(&*context.tx, Feature::Drains)?
        && !queries::quarantined_lives(&*context.tx)?.is_empty()
    {
        return Err(Rejection::BackendInUse.into());
    }
    let mut epochs = queries::epochs_opened_until(&*context.tx, record.state_index, ROWS_SCANNED)?;
    context.scanned(epochs.len())?;
    if epochs.len() == ROWS_SCANNED {
        return Err(Rejection::BackendInUse.into());
    }
    epochs.extend(queries::whole_life_epochs(&*context.tx)?);
    for epoch in epochs {
        let is_done = match queries::epoch_state(&*context.tx, &epoch)? {
            EpochState::Sealed(_) => {
                let targets = queries::sweep_targets(&*context.tx, &epoch)?;
                targets.iter().all(|(target, _)| *target != backend)
            }
            EpochState::Open | EpochState::Quarantined => false,
            EpochState::Closing => epoch
                .closing
                .is_some_and(|closing| !closing.used.contains(&backend)),
        };
        if !is_done {
            return Err(Rejection::BackendInUse.into());
        }
    }
    Ok(())
}

pub(super) fn remove_empty<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    backend: BackendId,
) -> Result<Outcome, Stop> {
    let key = BackendKey { backend };
    let record = required(context.get(&key)?, Rejection::NoSuchBackend)?;
    check_empty(context, backend)?;
    context.delete(&BackendNameKey {
        name: record.name.clone(),
    });
    set(context, &key, record, BackendState::Removed);
    Ok(Outcome::Done)
}

fn check_empty<T: ReadTables>(context: &Context<'_, '_, T>, backend: BackendId) -> Result<(), Stop> {
    let counters = queries::backend_counters(&*context.tx, backend)?;
    if counters.replicas > 0 || counters.garbage > 0 {
        return Err(Rejection::BackendInUse.into());
    }
    Ok(())
}

/// Sets the flag that placement reads. Writes in flight still commit.
pub(super) fn cordon<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: CordonBackend,
) -> Result<Outcome, Stop> {
    context.require(Feature::Placement)?;
    let key = BackendKey {
        backend: command.backend,
    };
    let mut record = required(context.get(&key)?, Rejection::NoSuchBackend)?;
    record.cordoned = command.cordoned;
    context.put(&key, &record);
    context.changed(Table::Backends);
    Ok(Outcome::Done)
}
