//! The identifier of the value written by one write.

use std::fmt;

/// Values from here on are names of bytes that no write has written.
const FOREIGN: u64 = 1 << 63;

/// What one write wrote. No two writes of a history write the same, so a read tells which write it saw.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Value(u64);

impl Value {
    /// The value of the `n`th write.
    pub const fn new(n: u64) -> Self {
        Self(n & !FOREIGN)
    }

    /// Something read that no write has written, told from others of its kind by `mark`.
    pub const fn foreign(mark: u64) -> Self {
        Self(mark | FOREIGN)
    }
}

impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 & FOREIGN == 0 {
            write!(f, "v{}", self.0)
        } else {
            write!(f, "foreign-{:x}", self.0 & !FOREIGN)
        }
    }
}
