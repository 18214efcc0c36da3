//! The Holdfast program: wiring, cluster settings, administration, recovery and the command line.
//!
//! ```text
//!  cli ──▶ config (whole or nothing) ──▶ http::bind ──▶ lifecycle::Assemble ──▶ supervisor::run
//!                                              │                   │ raft, backends, keys,  │ signals, reload,
//!                                              ▼                   ▼ objects, jobs, api     ▼ drain, exit code
//!                                         /health, /metrics   S3 service             lifecycle::Lifecycle
//! ```
//!
//! `config` is the crate `node-config`; `http`, `lifecycle` and `supervisor` are re-exported from `node-server`; keys,
//! objects and jobs are in `node-storage`. `assembly` implements `Assemble`.
//!
//! Pure planning decisions belong in `node-planner`, the frame format in `node-crypto`, provider differences in
//! `node-backend`, and Raft and RocksDB types in `raft`. No port is bound until the whole configuration is valid, and
//! every task has an owner that stops it.
//!
//! Entry points: [`cli::run`] is the whole program; [`config::Loader`] reads a configuration;
//! [`supervisor::run`] runs a process around anything that implements [`lifecycle::Assemble`].

mod admin;
pub mod assembly;
mod attachment;
pub mod backup;
pub mod cli;
mod enrollment;
mod human;
pub mod identity_access;
mod joining;
mod master_keys;
mod oidc;
mod peering;
mod rebuild;
mod recovery;
mod renewal;
mod restore;
mod secret;
mod settings;
mod sts;

pub use node_config as config;
pub use node_config::tls;
pub use node_server::{http, lifecycle, peers, pki, supervisor, telemetry};
#[cfg(test)]
use node_storage::testing;
use node_storage::{jobs, keys, metadata, node_report, objects, replicas};
