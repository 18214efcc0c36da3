//! Failure domains: the zone and the machine that a backend may be lost with.

/// Where a backend is. Zones and machines are numbered separately, and machines across all zones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct FailureDomain {
    /// The outer level, such as a rack or a provider.
    pub zone: u32,
    /// The inner level.
    pub machine: u32,
}

impl FailureDomain {
    /// The backend that holds an extra copy of every blob, and no ordinary replicas or shards. No other backend has
    /// this number.
    pub const OFFSITE: Self = Self::single_machine(0xA4 << 24);

    /// A zone that consists of one machine with the same number.
    #[must_use]
    pub const fn single_machine(number: u32) -> Self {
        Self {
            zone: number,
            machine: number,
        }
    }

    /// How many of `others` are in this zone, and how many on this machine.
    pub(crate) fn neighbours(self, others: impl Iterator<Item = Self>) -> (usize, usize) {
        others.fold((0, 0), |(in_zone, on_machine), other| {
            (
                in_zone + usize::from(other.zone == self.zone),
                on_machine + usize::from(other.machine == self.machine),
            )
        })
    }
}
