//! Objects and their replicas: metadata access, the data path, bucket keys, S3 use cases and background jobs.
//!
//! Internal to the `node` crate, which wires these parts together. It is not a stable API.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]
#![allow(missing_docs, reason = "items are public only for the node crate")]

mod bounded_clock;
mod bucket_lookup;
mod clock_jumps;
mod comparisons;
mod disk_gauge;
mod event_cursors;
pub mod jobs;
pub mod keys;
pub mod lock_text;
mod lock_time;
pub mod metadata;
pub mod node_report;
pub mod objects;
pub mod pace;
pub mod replicas;
pub mod replication;
pub mod rows;
pub mod targets;
mod telemetry;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
mod unavailable;
pub mod usage;
