//! Admin service: the implementation of [`api::port::admin::AdminGateway`] and its listeners.
//!
//! ```text
//!  cluster.admin_addr ──▶ peers::AdminCertPolicy ──┐
//!                                                  ├─▶ api::admin::serve ──▶ Administrator ──▶ AdminService
//!  DATA_DIR/admin.sock ──▶ LocalSocket ────────────┘
//! ```
//!
//! `Administrator` is empty until the node has started; then it holds the `AdminService`.
//!
//! Cluster-wide queries are served from the local state and from the node reports collected by the leader. This module
//! also checks preconditions that the state machine cannot. Authentication belongs in `node_server::peers` and the
//! gRPC server in `api`; every change goes through a replicated command.
//!
//! `Administrator` also implements the topic services of [`api::admin::proto`], one module each, such as `buckets`.
//! `servers` registers them, behind the check of `roles`. `http_api` and `console` call the same services.

mod accounts;
mod backend_changes;
mod backend_trial;
mod backends;
mod backups;
mod buckets;
mod classes;
mod cluster;
mod console;
mod drain_capacity;
mod drains;
mod explain;
mod garbage;
mod gateway;
mod health;
mod http_api;
mod incidents;
mod inspect;
mod jobs;
mod keys;
mod legacy_objects;
mod local;
mod logging;
mod losses;
mod nodes;
mod objects;
mod placement;
mod probe;
mod quarantine;
mod rebuild;
mod roles;
mod safety;
mod sample;
mod servers;
mod service;
mod settings;
mod sign_on;
mod status;
mod tenants;
#[cfg(test)]
mod tests;
mod transfers;
mod upgrade;
mod usage;
mod users;
pub(crate) mod warnings;

use std::time::Duration;

/// Maximum time to wait for a change to take effect.
const LONGEST_WAIT: Duration = Duration::from_secs(600);
/// Poll interval while waiting for a change; shorter than the node report interval.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub(crate) use console::Console;
pub(crate) use gateway::Administrator;
pub(crate) use http_api::HttpApi;
pub(crate) use local::connect;
pub(crate) use servers::AdminServers;
pub(crate) use service::AdminService;
