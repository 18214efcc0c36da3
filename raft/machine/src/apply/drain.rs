//! Draining a backend, and abandoning a backend with its replicas.

use raft_types::commands::{AbandonReplicas, DrainBackend};
use raft_types::keys::{BackendKey, BlobKey, Table};
use raft_types::records::{BackendState, Drain, DrainGoal, Replica, ReplicaState};
use raft_types::{BlobId, Feature, Outcome, Rejection, limits};

use super::context::Context;
use super::counters::signed;
use super::numbered::required;
use super::stop::Stop;
use super::{attempts, blob};
use crate::port::ReadTables;
use crate::queries;

/// Begins a drain, or lets it go further.
pub(super) fn begin<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: DrainBackend,
) -> Result<Outcome, Stop> {
    context.require(Feature::Drains)?;
    let DrainBackend { backend, goal, keep } = command;
    let key = BackendKey { backend };
    let mut record = required(context.get(&key)?, Rejection::NoSuchBackend)?;
    if !record.state.takes_replicas() {
        return Err(Rejection::BackendClosed(backend).into());
    }
    if record.drain_goal() >= Some(goal) {
        return Ok(Outcome::Done);
    }
    // What cannot be taken back rests on an earlier step, which may have been cancelled since.
    let needed = match goal {
        DrainGoal::Empty | DrainGoal::Remove | DrainGoal::Fence => None,
        DrainGoal::Vacate => Some(DrainGoal::Remove),
        DrainGoal::Abandon => Some(DrainGoal::Fence),
    };
    if record.drain_goal() < needed {
        return Err(Rejection::Changed.into());
    }
    let rows = queries::backends(&*context.tx)?;
    let others = rows
        .iter()
        .filter(|(id, row)| *id != backend && row.state == BackendState::Active);
    if others.count() < keep.max(1) as usize {
        return Err(Rejection::TooFewBackends.into());
    }
    if record.state == BackendState::Active {
        record.state = BackendState::Draining;
        record.state_index = context.index;
    }
    let counters = queries::backend_counters(&*context.tx, backend)?;
    let drain = record.drain.get_or_insert(Drain {
        goal,
        began: context.now,
        replicas: counters.replicas,
        stored_bytes: counters.stored_bytes,
    });
    drain.goal = goal;
    context.put(&key, &record);
    context.changed(Table::Backends);
    Ok(Outcome::Done)
}

/// Forgets copies on an abandoned backend. They do not pass through `garbage`: should the backend answer again,
/// nothing deletes what may be the last bytes of an object.
pub(super) fn abandon_replicas<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &AbandonReplicas,
) -> Result<Outcome, Stop> {
    if command.blobs.len() > limits::ABANDONED_BLOBS {
        return Err(Stop::malformed("a command abandons copies of 200 blobs at most"));
    }
    let backend = command.backend;
    if !required(context.get(&BackendKey { backend })?, Rejection::NoSuchBackend)?.is_abandoned() {
        return Err(Rejection::Changed.into());
    }
    for &blob in &command.blobs {
        forget_replicas(context, blob, |replica| replica.backend == backend)?;
    }
    Ok(Outcome::Done)
}

pub(super) fn forget_replicas<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    blob: BlobId,
    is_gone: impl Fn(&Replica) -> bool,
) -> Result<(), Stop> {
    let goes = |replica: &Replica| is_gone(replica) && replica.state != ReplicaState::Removing;
    let key = BlobKey { blob };
    let Some(mut record) = context
        .get(&key)?
        .filter(|record| record.replicas.iter().any(goes))
    else {
        return Ok(());
    };
    for replica in record.replicas.extract_if(.., |replica| goes(replica)) {
        let stored = record
            .content
            .as_ref()
            .map_or(0, |content| replica.stored(content));
        let delta = context.deltas.backend(replica.backend);
        delta.replicas -= 1;
        delta.stored_bytes = delta.stored_bytes.saturating_sub(signed(stored));
    }
    blob::end_suspicion(context, blob, &record);
    if !record.has_copy() {
        attempts::mark_lost(context, blob, &mut record)?;
    }
    context.put(&key, &record);
    Ok(())
}
