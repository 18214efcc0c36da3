//! The Holdfast program: wiring and the local commands.
//!
//! ```text
//!  cli ──▶ config (whole or nothing) ──▶ http::bind ──▶ lifecycle::Assemble ──▶ supervisor::run
//!                                              │                   │ raft, backends, keys,  │ signals, reload,
//!                                              ▼                   ▼ objects, jobs, api     ▼ drain, exit code
//!                                         /health, /metrics   S3 service             lifecycle::Lifecycle
//! ```
//!
//! `config` is the crate `node-config`; `http`, `lifecycle` and `supervisor` are in `node-server`; keys, objects and
//! jobs are in `node-storage`. [`assembly`] implements `Assemble`.
//!
//! Pure planning decisions belong in `node-planner`, the frame format in `node-crypto`, provider differences in
//! `node-backend`, and Raft and RocksDB types in `raft`. No port is bound until the whole configuration is valid, and
//! every task has an owner that stops it.
//!
//! Entry points: [`cli::run`] is the whole program; [`node_config::Loader`] reads a configuration;
//! [`node_server::supervisor::run`] runs a process around anything that implements [`node_server::lifecycle::Assemble`].

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

pub mod assembly;
pub mod cli;
mod peering;
