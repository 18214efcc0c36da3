//! Multi-node tests through the public interface, on an in-memory network.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod clocks;
mod cluster;
mod formation;
mod membership;
mod net;
mod new_life;
mod replication;
mod snapshots;
mod strangers;
