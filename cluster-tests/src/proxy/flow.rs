//! The fault mode of one direction of a link.

use std::num::NonZeroU64;
use std::time::Duration;

/// A way through a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    /// From who has connected to the target.
    ToTarget,
    /// Back.
    ToClient,
}

/// How a link treats what flows one way.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flow {
    /// It passes.
    Free,
    /// It waits, as behind a pulled cable: nothing is lost, and all of it passes once the link is
    /// healed. Who sends notices when the buffers are full.
    Cut,
    /// It is taken and never arrives. A connection that has lost something so is reset when the link
    /// is healed, since a stream must not go on with a hole in it.
    BlackHole,
    /// It arrives this much later.
    Delayed(Duration),
    /// It arrives a little at a time.
    Trickled {
        /// How fast.
        bytes_per_second: NonZeroU64,
    },
}

impl Direction {
    /// The other way.
    #[must_use]
    pub fn back(self) -> Self {
        match self {
            Self::ToTarget => Self::ToClient,
            Self::ToClient => Self::ToTarget,
        }
    }
}

impl Flow {
    /// Whether anything arrives.
    pub(super) fn passes(self) -> bool {
        !matches!(self, Self::Cut | Self::BlackHole)
    }
}
