//! Search cost limits and accounting.

use std::fmt;

/// How far a search goes before it gives up undecided.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Configurations of one key kept at once. One takes some hundred bytes.
    pub configurations: usize,
    /// Configurations of one key looked at in all.
    pub work: u64,
}

/// What the search through the operations of a key has cost. Counted, not timed, so that it is the same
/// on every machine.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Cost {
    /// Configurations looked at.
    pub work: u64,
    /// The most that were kept at once.
    pub widest: usize,
}

impl Default for Limits {
    /// Some hundred megabytes, some minutes.
    fn default() -> Self {
        Self {
            configurations: 1_000_000,
            work: 50_000_000,
        }
    }
}

impl Cost {
    /// What two keys have cost, one after the other.
    #[must_use]
    pub(super) fn and(self, other: Self) -> Self {
        Self {
            work: self.work + other.work,
            widest: self.widest.max(other.widest),
        }
    }
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} configurations looked at, {} at once",
            self.work, self.widest
        )
    }
}
