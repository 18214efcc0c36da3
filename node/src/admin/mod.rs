//! What admins ask of this node: the answers behind [`api::port::admin::AdminGateway`], and where they are asked.
//!
//! ```text
//!  cluster.admin_addr ──▶ peers::AdminDoor ──┐                          ┌─ status, nodes, backends, settings, objects, upgrade
//!                                            ├─▶ api::admin::serve ──▶ Administrator ──▶ Office
//!  DATA_DIR/admin.sock ──▶ LocalSocket ──────┘                          └─ empty until the node has started
//! ```
//!
//! Lives here: questions about the whole cluster, answered from this node's state and from what the nodes have
//! said to the leader; checks that need more than apply knows. May not: who is an admin (`peers`), gRPC (`api`),
//! a change that is not a command.

mod backend_life;
mod backends;
mod backups;
mod drains;
mod garbage;
mod gateway;
mod incidents;
mod itself;
mod jobs;
mod local;
mod losses;
mod nodes;
mod objects;
mod office;
mod probe;
mod quarantine;
mod rebuild;
mod sample;
mod servers;
mod settings;
mod status;
#[cfg(test)]
#[allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]
mod tests;
mod upgrade;

use std::time::Duration;

/// Longest time that a change is waited for.
const LONGEST_WAIT: Duration = Duration::from_secs(600);
/// How often it is looked whether it has happened: a bit more often than nodes say how they are.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(crate) use gateway::Administrator;
pub(crate) use itself::{Itself, SettingsStanding, Standing};
pub(crate) use local::connect;
pub(crate) use office::Office;
pub(crate) use servers::AdminServers;
