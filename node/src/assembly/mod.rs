//! Assembles a node: data directory, session, backends, keys, use cases, jobs and S3 front end.
//!
//! This module owns the startup and shutdown order and builds each component from the settings. If a step
//! fails, startup ends with an error that names the step, and everything already started is stopped.

mod adopted;
mod backends;
mod barred;
mod buckets;
mod digests;
mod gauges;
mod house_rules;
mod inventory;
mod keep_attaching;
mod new_life;
mod others;
mod peering;
mod read_probe;
mod rebuild;
mod running;
mod secret;
mod settings;
mod start;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]
mod tests;
mod traces;
mod used_backends;

#[cfg(test)]
pub(crate) use backends::Attacher;
pub(crate) use backends::enter_backend;
#[cfg(test)]
pub(crate) use house_rules::HouseRules;
pub(crate) use house_rules::Unfit;
pub use new_life::{NewLifeError, Recovery, Restore};
pub use others::{LifeSign, Other, Others};
pub(crate) use rebuild::rebuild;
pub use running::RunningNode;
#[cfg(test)]
pub(crate) use settings::Agreed;
pub(crate) use settings::{Agreement, SettingsError};
pub use start::NodeAssembly;
#[cfg(test)]
pub(crate) use start::compaction;
