//! Reservations under quotas.

use raft_types::commands::{Reserve, TrimReservation};
use raft_types::records::{BackendState, EpochRecord};
use raft_types::{AttemptAddress, BackendId, EpochId, Feature, Outcome, Rejection, limits};

use super::{Model, No, malformed};
use crate::queries::{EpochState, Occupancy};

impl Model {
    /// Grants the claim and looks whether that was too much.
    pub(super) fn reserve(&mut self, command: &Reserve) -> Result<Outcome, No> {
        let Reserve {
            backend,
            epoch,
            claimed,
            limit,
            ..
        } = *command;
        if !self.has(Feature::Quotas) {
            return malformed("the feature level has no quotas");
        }
        self.own_epoch(epoch, EpochState::Open)?;
        let state = self.backends.get(&backend).map(|backend| backend.state);
        if !matches!(state, Some(BackendState::Active | BackendState::Draining)) {
            return Err(Rejection::BackendClosed(backend).into());
        }
        let mut row = self
            .reservations
            .get(&(backend, epoch))
            .copied()
            .unwrap_or_default();
        let revision = self.settings.as_ref().map_or(0, |settings| settings.revision);
        if command.serial <= row.serial || command.settings != revision {
            return Err(Rejection::Changed.into());
        }
        row.granted = row.granted.max(claimed);
        let mut trial = self.clone();
        trial.reservations.insert((backend, epoch), row);
        let Occupancy { used, reserved, .. } = trial.occupancy(backend);
        if used + reserved > limit {
            return self.recall(backend, epoch, used + reserved - limit);
        }
        let share = (limit - used - reserved) / limits::PORTIONS_PER_NODE / self.nodes.len().max(1) as u64;
        row.granted = row.granted.max(claimed + command.spare.min(share));
        (row.claimed, row.serial, row.recalled) = (claimed, command.serial, None);
        self.reservations.insert((backend, epoch), row);
        Ok(Outcome::Reserved(row.granted))
    }

    fn recall(&mut self, backend: BackendId, asking: EpochId, missing: u64) -> Result<Outcome, No> {
        let mut idle = 0;
        for (epoch, mut row) in self.occupancy(backend).held {
            if epoch != asking && row.idle() > 0 {
                idle += row.idle();
                row.recalled.get_or_insert(self.moment.index);
                self.reservations.insert((backend, epoch), row);
            }
        }
        if idle < missing {
            return Err(Rejection::QuotaExceeded(backend).into());
        }
        Ok(Outcome::Recalled(self.moment.index))
    }

    pub(super) fn trim_reservation(&mut self, command: &TrimReservation) -> Result<Outcome, No> {
        self.own_epoch(command.epoch, EpochState::Open)
            .or_else(|_| self.own_epoch(command.epoch, EpochState::Closing))?;
        if let Some(row) = self.reservations.get_mut(&(command.backend, command.epoch)) {
            if command.serial <= row.serial {
                return Err(Rejection::Changed.into());
            }
            row.granted = command.claimed.clamp(row.spent, row.granted);
            (row.claimed, row.serial, row.recalled) = (row.granted, command.serial, None);
        }
        Ok(Outcome::Done)
    }

    /// An attempt has become known.
    pub(super) fn spend(&mut self, address: &AttemptAddress, stored: u64) {
        if let Some(row) = self.reservations.get_mut(&(address.backend, address.epoch)) {
            row.spent = row.granted.min(row.spent + stored);
        }
    }

    /// A sealed epoch keeps a reservation while a sweep may find something under it.
    pub(super) fn end_reservations(&mut self, id: EpochId, epoch: &EpochRecord) {
        let due: Vec<_> = self
            .sweep_targets(epoch)
            .into_iter()
            .map(|(backend, _)| backend)
            .collect();
        self.reservations.retain(|(backend, holder), row| {
            *holder != id || (due.contains(backend) && row.spent < row.granted)
        });
    }

    /// What counts against the quota of a backend.
    pub fn occupancy(&self, backend: BackendId) -> Occupancy {
        let counters = self.backend_counters(backend);
        let rows = self.reservations.iter().filter(|((on, _), _)| *on == backend);
        let mut held: Vec<_> = rows.map(|((_, epoch), row)| (*epoch, *row)).collect();
        let reserved = held.iter().map(|(_, row)| row.granted - row.spent).sum();
        held.retain(|(epoch, _)| {
            let state = self.epochs.get(epoch).map(|epoch| self.epoch_state(epoch));
            matches!(state, Some(EpochState::Open | EpochState::Closing))
        });
        Occupancy {
            used: counters.stored_bytes + counters.garbage_bytes + counters.original_bytes,
            reserved,
            held,
        }
    }
}
