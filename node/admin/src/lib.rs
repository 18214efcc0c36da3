//! Admin service: the handlers of the services in [`api_admin::proto`], and their listeners.
//!
//! ```text
//!  cluster.admin_addr ──▶ peers::AdminPortPolicy ──┐
//!                                                  ├─▶ api_admin::serve ──▶ Administrator ──▶ AdminService
//!  DATA_DIR/admin.sock ──▶ LocalSocket ────────────┘
//! ```
//!
//! `Administrator` is empty until the node has started; then it holds the `AdminService`.
//!
//! Cluster-wide queries are served from the local state and from the node reports collected by the leader. This module
//! also checks preconditions that the state machine cannot. Authentication belongs in `node_server::peers` and the
//! gRPC server in `api_admin`; every change goes through a replicated command.
//!
//! Each folder is a layer, and imports nothing from a later one. The architecture test checks this.
//!
//! 1. [`base`] holds the node's state, the shared queries, the error type and the authorization of calls.
//! 2. [`handlers`] has one module per subject, such as `nodes` or `buckets`.
//! 3. `status` collects the problems of all subjects and assesses the cluster's health.
//! 4. [`dispatch`] passes requests to the handlers, behind the check of roles. The console calls the same services.
//!
//! Internal to Holdfast: items are public only for the other crates of the workspace.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

pub mod base;
pub mod dispatch;
pub mod handlers;
mod status;
#[cfg(test)]
mod tests;

use std::time::Duration;

/// Maximum time to wait for a change to take effect.
const LONGEST_WAIT: Duration = Duration::from_secs(600);
/// Poll interval while waiting for a change; shorter than the node report interval.
const LOOK_EVERY: Duration = Duration::from_millis(100);

pub use base::administrator::Administrator;
pub use base::service::AdminService;
pub use dispatch::http_api::HttpApi;
pub use dispatch::servers::AdminServers;
