//! The black-box test harness: real processes, real sockets and a small S3 client.
//!
//! It configures, starts and kills nodes, runs load balancers, simulates disk and network faults, signs requests,
//! inspects backends, waits for conditions, and records and checks client histories. It must not import `node` or
//! `raft`, or do anything that a user could not, except through the [`hooks`] of debug builds.
//!
//! # Campaigns
//!
//! The default run takes minutes. These environment variables configure longer runs:
//!
//! | variable | meaning |
//! |---|---|
//! | `HOLDFAST_SEED` | random seed, as printed by a failed test |
//! | `HOLDFAST_BINARY` | `holdfast` binary to test instead of the one built with the tests |
//! | `HOLDFAST_REQUESTS` | number of requests that the all-faults campaign must check (`make campaign`) |
//! | `HOLDFAST_BUDGET` | time limit in seconds for the campaign to reach its request, kill and power cut targets |
//! | `HOLDFAST_REPORTS` | directory for the campaign report (named after its seed) and failure artifacts |
//! | `HOLDFAST_POWER_POINTS` | power cut points tested by each enumeration: a number, or `every` |
//! | `HOLDFAST_POWER_CUTS` | number of random power cuts under concurrent clients |
//! | `HOLDFAST_DISK_FAULTS` | number of metadata disk failures of each kind |
//! | `HOLDFAST_KILLS` | number of node kills (the leader, with three nodes) while client histories are recorded |
//! | `HOLDFAST_FAULTS` | number of three-node faults of each other kind: links, pauses, clocks, disks, killing all |
//! | `HOLDFAST_CHECKER_HISTORIES` | number of random histories, valid and invalid, used to test the checker |
//! | `HOLDFAST_CRASH_POINTS` | crash point cases to run: `all`, or a list such as `p5,r1:partition` |
//! | `HOLDFAST_LANES` | number of clusters that run crash points, or a campaign's kills, in parallel |
//! | `HOLDFAST_TREE_FILES` | number of files in the tree that real clients upload and download |

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "a harness fails by panicking"
)]

pub mod admin;
pub mod audit;
mod audit_duty;
pub mod backend;
pub mod balancer;
pub mod budget;
pub mod checker;
pub mod cluster;
pub mod console;
pub mod cut;
pub mod disk;
pub mod evidence;
pub mod held;
pub mod history;
pub mod hooks;
pub mod machine;
pub mod node;
pub mod port;
pub mod proxy;
pub mod s3;
pub mod say;
pub mod seed;
pub mod store;
pub mod tools;
pub mod trial;
pub mod workload;

pub use budget::budget;
pub use cluster::Cluster;
pub use cluster_tests_kit::wait;
pub use disk::Disk;
pub use node::{Node, NodeConfig};
pub use s3::{Answer, Client};
pub use say::say;
pub use seed::Rng;
pub use store::Store;
pub use trial::Trial;
