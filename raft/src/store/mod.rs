//! An open data directory: the log, the state and the snapshots, verified against each other.
//!
//! Opening first completes an interrupted incarnation switch ([`switch`]) or metadata reset ([`health_record`]).
//! [`crate::directory`] describes the layout and the phases.

pub(crate) mod health_record;
mod open;
pub(crate) mod switch;

pub use open::{Condition, OpenOptions, Store};

pub(crate) use open::log_identity;

#[cfg(test)]
mod tests;
