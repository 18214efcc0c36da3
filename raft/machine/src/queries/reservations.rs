//! Quota usage of a backend.

use raft_types::keys::{KeyRange, ReservationKey, Table};
use raft_types::records::ReservationRecord;
use raft_types::{BackendId, EpochId};

use super::{EpochState, backend_counters, epoch, epoch_state};
use crate::fault::Fault;
use crate::port::ReadTables;
use crate::rows;

/// Bytes that are stored on a backend, or may be written there without a further reservation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occupancy {
    /// Bytes of replicas and of garbage.
    pub used: u64,
    /// Bytes that epochs have reserved, sealed ones included until they are swept.
    pub reserved: u64,
    /// The reservations of epochs that are not sealed: their sessions can give something back.
    pub held: Vec<(EpochId, ReservationRecord)>,
}

/// Whether a claim fits under a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Room {
    /// It does, and leaves so many bytes.
    Free(u64),
    /// It may, once others have given back what is idle. Not all of them have been asked.
    Idle,
    /// All of them have been asked, the last one in the entry of this index.
    Recalled(u64),
    /// It does not, whatever is given back.
    Full,
}

impl Occupancy {
    /// Whether the attempts of `epoch` may add up to `claimed` bytes.
    pub fn room(&self, epoch: EpochId, claimed: u64, limit: u64) -> Room {
        let own = self.held.iter().find(|(holder, _)| *holder == epoch);
        let more = claimed.saturating_sub(own.map_or(0, |(_, row)| row.granted));
        let Some(needed) = self.used.saturating_add(self.reserved).checked_add(more) else {
            return Room::Full;
        };
        if let Some(left) = limit.checked_sub(needed) {
            return Room::Free(left);
        }
        let idle = self.idle_beside(epoch).map(|(_, row)| row.idle());
        if idle.fold(0, u64::saturating_add) < needed - limit {
            return Room::Full;
        }
        self.idle_beside(epoch)
            .try_fold(0, |last: u64, (_, row)| Some(last.max(row.recalled?)))
            .map_or(Room::Idle, Room::Recalled)
    }

    /// Bytes that fenced or quarantined epochs have reserved. No recall returns them, only a sweep.
    pub fn fenced(&self) -> u64 {
        let held = self.held.iter().map(|(_, row)| row.reserved());
        held.fold(self.reserved, u64::saturating_sub)
    }

    /// The reservations of other epochs of which something may be idle.
    pub(crate) fn idle_beside(&self, epoch: EpochId) -> impl Iterator<Item = (EpochId, ReservationRecord)> {
        let held = self.held.iter().copied();
        held.filter(move |(holder, row)| *holder != epoch && row.idle() > 0)
    }
}

/// What an epoch has reserved on a backend.
pub fn reservation(
    tables: &impl ReadTables,
    backend: BackendId,
    epoch: EpochId,
) -> Result<Option<ReservationRecord>, Fault> {
    rows::get(tables, &ReservationKey { backend, epoch })
}

/// What counts against the quota of a backend. Reads a row for each epoch that writes there, and one for each
/// that did when its node crashed and is not swept yet.
pub fn occupancy(tables: &impl ReadTables, backend: BackendId) -> Result<Occupancy, Fault> {
    let counters = backend_counters(tables, backend)?;
    let mut occupancy = Occupancy {
        used: counters.used(),
        reserved: 0,
        held: Vec::new(),
    };
    let mut rows = rows::scan::<_, ReservationKey>(tables, &KeyRange::under(Table::Reservations, &backend))?;
    while let Some((key, row)) = rows.take()? {
        occupancy.reserved = occupancy.reserved.saturating_add(row.reserved());
        if let Some(holder) = epoch(tables, key.epoch)?
            && matches!(
                epoch_state(tables, &holder)?,
                EpochState::Open | EpochState::Closing
            )
        {
            occupancy.held.push((key.epoch, row));
        }
    }
    Ok(occupancy)
}
