//! Three nodes under injected faults. The history of all clients must be linearizable, no acknowledged write may be
//! lost, and in the end all nodes must have the same state and the backend must match it.
//!
//! One file per kind of fault. They share a binary so that they run concurrently, since they mostly wait for elections.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod all_killed;
mod away_longer_than_the_log;
mod clocks_jump;
mod disk_of_one_fails;
mod follower_killed;
mod leader_killed;
mod links_fail;
mod nodes_pause;
mod power_of_all_lost;
mod retries_apply_once;
mod short_log;

/// Faults of each kind on three nodes; `HOLDFAST_FAULTS` asks for more.
fn faults(ordinary: u64) -> u64 {
    cluster_tests::budget("HOLDFAST_FAULTS", ordinary)
}
