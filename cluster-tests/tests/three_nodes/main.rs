//! Cluster lifecycle and operator actions, one file per property.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod admin;
mod diagnosis;
mod fast_restart;
mod first_writes;
mod golden_clusters;
mod incarnation;
mod leader_cut_off;
mod membership;
mod node_down;
mod read_after_write;
mod readiness;
