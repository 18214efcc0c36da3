//! Quota reservations: bytes count against a quota before they are sent.

use raft_types::commands::{Reserve, TrimReservation};
use raft_types::keys::{BackendKey, EpochKey, ReservationKey};
use raft_types::records::{EpochRecord, ReservationRecord};
use raft_types::{BackendId, EpochId, Feature, Outcome, Rejection, limits};

use super::context::Context;
use super::session::own_epoch;
use super::stop::Stop;
use crate::effect::Effect;
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::queries::{self, EpochState, Occupancy, Room};

/// Grants what is claimed and something to spare, or asks the others for what they do not need.
pub(super) fn reserve<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &Reserve,
) -> Result<Outcome, Stop> {
    let Reserve {
        backend,
        epoch,
        serial,
        claimed,
        spare,
        limit,
        settings,
    } = *command;
    context.require(Feature::Quotas)?;
    own_epoch(context, epoch, EpochState::Open)?;
    let target = context.get(&BackendKey { backend })?;
    if !target.is_some_and(|target| target.state.takes_replicas()) {
        return Err(Rejection::BackendClosed(backend).into());
    }
    let key = ReservationKey { backend, epoch };
    let row = context.get(&key)?.unwrap_or_default();
    let revision = queries::settings(&*context.tx)?.map_or(0, |present| present.revision);
    if serial <= row.serial || settings != revision {
        return Err(Rejection::Changed.into());
    }
    let occupancy = queries::occupancy(&*context.tx, backend)?;
    let left = match occupancy.room(epoch, claimed, limit) {
        Room::Free(left) => left,
        Room::Idle | Room::Recalled(_) => return Ok(recall(context, &key, &occupancy)),
        Room::Full => return Err(Rejection::QuotaExceeded(backend).into()),
    };
    let nodes = queries::nodes(&*context.tx)?.len().max(1) as u64;
    let spare = spare.min(left / (limits::PORTIONS_PER_NODE * nodes));
    let granted = row.granted.max(claimed.saturating_add(spare));
    context.put(
        &key,
        &ReservationRecord {
            granted,
            claimed,
            spent: row.spent,
            serial,
            recalled: None,
        },
    );
    Ok(Outcome::Reserved(granted))
}

/// Only its session knows how much of a reservation is in use, so nothing is taken from it: it is asked. Of
/// more holders than there can be nodes, the next command asks the rest.
fn recall<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    asking: &ReservationKey,
    occupancy: &Occupancy,
) -> Outcome {
    let backend = asking.backend;
    let recalled = Some(context.index);
    let unasked = occupancy
        .idle_beside(asking.epoch)
        .filter(|(_, row)| row.recalled.is_none());
    for (epoch, row) in unasked.take(limits::NODES) {
        context.put(
            &ReservationKey { backend, epoch },
            &ReservationRecord { recalled, ..row },
        );
    }
    context.effect(Effect::Recall);
    Outcome::Recalled(context.index)
}

/// Lowers a reservation to what is claimed, which answers a recall.
pub(super) fn trim<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    command: &TrimReservation,
) -> Result<Outcome, Stop> {
    let TrimReservation {
        backend,
        epoch,
        serial,
        claimed,
    } = *command;
    let holder = context.get(&EpochKey { epoch })?;
    if !holder.is_some_and(|holder| holder.session == context.session && holder.seal.is_none()) {
        return Err(Rejection::EpochNotOpen(epoch).into());
    }
    let key = ReservationKey { backend, epoch };
    let Some(row) = context.get(&key)? else {
        return Ok(Outcome::Done);
    };
    if serial <= row.serial {
        return Err(Rejection::Changed.into());
    }
    let granted = claimed.max(row.spent).min(row.granted);
    context.put(
        &key,
        &ReservationRecord {
            granted,
            claimed: granted,
            spent: row.spent,
            serial,
            recalled: None,
        },
    );
    Ok(Outcome::Done)
}

/// Takes bytes off a reservation that the backend's counters hold from now on. An epoch that was opened while the
/// backend had no quota has none.
pub(super) fn spend<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    backend: BackendId,
    epoch: EpochId,
    bytes: u64,
) -> Result<(), Fault> {
    let key = ReservationKey { backend, epoch };
    if let Some(mut row) = context.get(&key)? {
        row.spent += bytes.min(row.reserved());
        context.put(&key, &row);
    }
    Ok(())
}

/// Ends the reservations of a sealed epoch under which nothing uncounted can lie: those that are spent, and those
/// on backends where no sweep is due any more.
pub(super) fn end_swept<T: ReadTables>(
    context: &mut Context<'_, '_, T>,
    epoch: EpochId,
    record: &EpochRecord,
) -> Result<(), Fault> {
    let due = queries::sweep_targets(&*context.tx, record)?;
    for (backend, _) in queries::backends(&*context.tx)? {
        let key = ReservationKey { backend, epoch };
        let is_swept = due.iter().all(|(target, _)| *target != backend);
        if context
            .get(&key)?
            .is_some_and(|row| is_swept || row.reserved() == 0)
        {
            context.delete(&key);
        }
    }
    Ok(())
}
