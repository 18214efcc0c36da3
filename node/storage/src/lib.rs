//! Objects and their replicas: metadata access, the data path, bucket keys, S3 use cases and background jobs.
//!
//! Internal to the `node` crate, which wires these parts together. It is not a stable API.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]
#![allow(missing_docs, reason = "items are public only for the node crate")]

mod clocks;
mod disk_gauge;
pub mod jobs;
pub mod keys;
pub mod lock_text;
pub mod metadata;
pub mod node_report;
pub mod objects;
pub mod pace;
pub mod replicas;
pub mod replication;
mod tables;
pub mod targets;
mod telemetry;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod unavailable;
pub mod usage;

pub use tables::rows;
