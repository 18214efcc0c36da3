//! The harness of the black-box tests: real processes, real sockets, a small S3 client of its own.
//!
//! Lives here: starting, killing and configuring nodes; balancers in front of them; disks that lose power; links with faults;
//! signing requests; looking at what lies on a backend; waiting for conditions; histories of what
//! clients saw, and their judge. May not: an import of `node` or `raft`; anything that a user could
//! not see or do, but for the [`hooks`] of debug builds.
//!
//! # Campaigns
//!
//! The ordinary run takes minutes. Longer ones are asked for by the environment:
//!
//! | variable | what it means |
//! |---|---|
//! | `HOLDFAST_SEED` | the seed that a failed test has printed |
//! | `HOLDFAST_BINARY` | the `holdfast` to test, instead of the one that was built beside the tests |
//! | `HOLDFAST_REQUESTS` | requests that the campaign of all faults is to judge (`make campaign`) |
//! | `HOLDFAST_BUDGET` | seconds that it may take to come to those, to its kills and to its power cuts |
//! | `HOLDFAST_REPORTS` | the folder that it writes its report to, named after the seed, and where it keeps what has failed |
//! | `HOLDFAST_POWER_POINTS` | points at which each enumeration cuts the power: a number, or `every` |
//! | `HOLDFAST_POWER_CUTS` | random cuts under several clients |
//! | `HOLDFAST_DISK_FAULTS` | failures of each kind of a disk under the metadata |
//! | `HOLDFAST_KILLS` | kills of a node, of three nodes the leader, under clients whose history is judged |
//! | `HOLDFAST_FAULTS` | faults of each other kind on three nodes: links, pauses, clocks, disks, kills of all |
//! | `HOLDFAST_CHECKER_HISTORIES` | histories of chance for the checker of histories, right and wrong ones |
//! | `HOLDFAST_CRASH_POINTS` | cells of the crash points: `all`, or a list such as `p5,r1:partition` |
//! | `HOLDFAST_LANES` | clusters on which those run at once, or the kills of a campaign |
//! | `HOLDFAST_TREE_FILES` | files of the tree that clients carry in and out |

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
pub mod cut;
pub mod disk;
pub mod evidence;
pub mod held;
pub mod history;
pub mod hooks;
pub mod node;
pub mod port;
pub mod proxy;
pub mod s3;
pub mod say;
pub mod seed;
pub mod store;
pub mod tools;
pub mod trial;
pub mod wait;
pub mod workload;

pub use budget::budget;
pub use cluster::Cluster;
pub use disk::Disk;
pub use node::{Node, NodeConfig};
pub use s3::{Answer, Client};
pub use say::say;
pub use seed::Rng;
pub use store::Store;
pub use trial::Trial;
