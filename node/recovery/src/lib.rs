//! Offline disaster recovery: restore from a backup, rebuild from the backends, and recovery from quorum loss.
//!
//! Internal to Holdfast: items are public only for the other crates of the workspace.

pub mod destination;
pub mod incarnation;
pub mod rebuild;
pub mod restore;
pub mod revocations;
