//! Definitions that the configuration, server and storage crates share, so that storage depends on neither of the
//! other two: metric names, fatal errors and the replication settings.

mod failure;
pub mod names;
#[cfg(test)]
mod orchestrator_names;
mod replication;

pub use failure::{Failure, chain};
pub use replication::{ReplicationSettings, Shortage};
