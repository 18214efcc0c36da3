//! Backend health as seen by one node.

use std::time::Duration;

/// Whether a backend can be expected to answer; best first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Availability {
    /// No recent failures.
    #[default]
    Up,
    /// It has just failed, here or on another node, or its node is silent. It is used after the others.
    Doubted,
    /// It keeps failing, or cannot be used from here.
    Down,
}

/// What a node has observed of a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Health {
    /// Whether it can be expected to answer.
    pub availability: Availability,
    /// For how long it has been [down](Availability::Down), if it is.
    pub away_for: Option<Duration>,
    /// How long reads have waited for their first byte of late, if there were any.
    pub latency: Option<Duration>,
}
