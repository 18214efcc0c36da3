//! Assembles a node: data directory, session, backends, keys, use cases, jobs and S3 front end.
//!
//! This module owns the startup and shutdown order and builds each component from the settings. If a step
//! fails, startup ends with an error that names the step, and everything already started is stopped.

mod adopted;
mod backends;
mod buckets;
mod digests;
mod existing_cluster;
mod fatal_startup;
mod gauges;
mod incarnation;
mod inventory;
mod keep_attaching;
mod other_members;
mod peering;
mod read_probe;
mod rebuild;
mod running;
mod secret;
mod settings;
mod settings_validator;
mod start;
#[cfg(test)]
mod tests;
mod used_backends;

#[cfg(test)]
pub(crate) use backends::Attacher;
pub(crate) use backends::enter_backend;
pub use incarnation::{NewLifeError, Recovery, Restore};
pub use other_members::{LifeSign, Other, Others};
pub(crate) use rebuild::rebuild;
pub use running::RunningNode;
#[cfg(test)]
pub(crate) use settings::Agreed;
pub(crate) use settings::{Agreement, SettingsError};
pub(crate) use settings_validator::InvalidSettings;
#[cfg(test)]
pub(crate) use settings_validator::SettingsValidator;
pub use start::NodeAssembly;
#[cfg(test)]
pub(crate) use start::compaction;
