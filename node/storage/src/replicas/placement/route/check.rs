//! Refuses a body that its route cannot store, and names the cause.

use raft_machine::Fault;

use super::{FullBackends, WriteRoute};

/// Why a body is refused before its first byte.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PlaceError {
    /// It would fit if the monthly budgets were not spent.
    #[error("too few backends have monthly budget left")]
    OverBudget,
    /// The state could not be read.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The body would not fit even if every backend were available.
    #[error("too few backends have free capacity for {bytes} bytes")]
    NoCapacity {
        /// The body's length.
        bytes: u64,
    },
    /// The body would fit if disks had more free space.
    #[error("too few disks have free space")]
    DisksFull,
    /// Full backends would leave the body with too few replicas.
    #[error(transparent)]
    FullBackends(FullBackends),
    /// The remaining space for metadata is kept for deletes.
    #[error("the disks of the data directories are full")]
    MetadataFull,
    /// The backends with space are down, or in too few machines or zones.
    #[error("too few of the available backends have free capacity")]
    AvailableFull,
    #[error("too few machines or zones accept writes for replication.min_machines and min_zones")]
    TooNarrow,
    #[error("the body exceeds the max_object_size of too many backends")]
    TooLarge,
    /// Too few backends currently accept writes.
    #[error("too few writable backends: {usable} available, {needed} required")]
    TooFew {
        /// The number of writable backends.
        usable: usize,
        /// The number of backends required.
        needed: usize,
    },
}

impl WriteRoute {
    /// Fails if too few backends can store the body.
    pub(crate) fn check(&self) -> Result<(), PlaceError> {
        if self.is_metadata_full {
            return Err(PlaceError::MetadataFull);
        }
        if let Some(full) = self.blocking_full(&[]) {
            return Err(PlaceError::FullBackends(full));
        }
        let bytes = self.bytes;
        let needed = self.fewest();
        let usable = self.usable();
        if usable >= needed || (needed == 1 && self.last_resort().is_some()) {
            return self.check_spread();
        }
        let with_room = self
            .active()
            .filter(|candidate| candidate.has_room(bytes))
            .count();
        if with_room < needed && with_room + self.over_budget >= needed {
            return Err(PlaceError::OverBudget);
        }
        if with_room < needed && self.active().count() >= needed {
            if self.active().any(|one| self.full_disks.contains(&one.backend)) {
                return Err(PlaceError::DisksFull);
            }
            return Err(PlaceError::NoCapacity { bytes });
        }
        if self.lacks_only_space() {
            return Err(PlaceError::AvailableFull);
        }
        Err(PlaceError::TooFew { usable, needed })
    }

    fn check_spread(&self) -> Result<(), PlaceError> {
        if self.requires_spread() {
            let chosen = self.first_choice();
            if !self.is_spread(|id| chosen.contains(&id)) {
                return Err(if self.lacks_only_space() {
                    PlaceError::AvailableFull
                } else {
                    PlaceError::TooNarrow
                });
            }
        }
        Ok(())
    }
}
