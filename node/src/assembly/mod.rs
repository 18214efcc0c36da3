//! Assembles a node: data directory, session, backends, keys, use cases, jobs and S3 front end.
//!
//! This module owns the startup and shutdown order and builds each component from the settings. If a step
//! fails, startup ends with an error that names the step, and everything already started is stopped.

mod backends;
mod components;
mod context;
mod data_path;
mod digests;
mod fatal_startup;
mod gauges;
mod inventory;
mod pass_through;
mod raft_node;
mod read_cache;
mod read_probe;
mod register;
mod rollback_check;
mod running;
mod services;
mod sizes;
mod start;
#[cfg(test)]
mod tests;

pub(crate) use pass_through::PassThroughAssembly;
pub use running::RunningNode;
pub(crate) use sizes::Sizes;
pub use start::NodeAssembly;
