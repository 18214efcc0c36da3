//! Traffic and fault counters of a link.

use crate::proxy::Direction;

/// What a link has done since it was opened.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counters {
    /// Connections taken.
    pub accepted: u64,
    /// Connections that are open.
    pub open: u64,
    /// Connections that the target did not take.
    pub refused: u64,
    /// Connections that [`Link::reset`](crate::proxy::Link::reset) has ended.
    pub reset: u64,
    /// Connections that were reset since something of them was lost in a black hole.
    pub torn: u64,
    /// What flowed to the target.
    pub to_target: Traffic,
    /// What flowed back.
    pub to_client: Traffic,
}

/// What has flowed one way, and what faults did to it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes that were passed on.
    pub bytes: u64,
    /// Times that a cut kept something back, once for each cut and connection: bytes, an end, a reset, or
    /// the connection itself. A black hole counts here, too, where it keeps back a connection or a reset.
    pub held: u64,
    /// Bytes lost in a black hole.
    pub lost: u64,
    /// Pieces that were delayed.
    pub delayed: u64,
    /// Pieces that were trickled.
    pub trickled: u64,
}

impl Traffic {
    /// What has flowed two ways.
    #[must_use]
    pub fn and(self, other: Self) -> Self {
        Self {
            bytes: self.bytes + other.bytes,
            held: self.held + other.held,
            lost: self.lost + other.lost,
            delayed: self.delayed + other.delayed,
            trickled: self.trickled + other.trickled,
        }
    }
}

impl Counters {
    /// What has flowed one way.
    pub fn way(&self, direction: Direction) -> &Traffic {
        match direction {
            Direction::ToTarget => &self.to_target,
            Direction::ToClient => &self.to_client,
        }
    }

    pub(super) fn way_mut(&mut self, direction: Direction) -> &mut Traffic {
        match direction {
            Direction::ToTarget => &mut self.to_target,
            Direction::ToClient => &mut self.to_client,
        }
    }
}
