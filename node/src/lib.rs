//! The Holdfast program: wiring and the local commands.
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
//!
//! Items and crates that rustdoc hides are not API, although they are `pub`: any release may change them.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

pub mod assembly;
pub mod cli;
mod compat;
mod peering;

pub use compat::{backup, identity_access};
pub use node_config as config;
pub use node_config::tls;
pub use node_server::{http, lifecycle, peers, pki, supervisor, telemetry};
