//! One Holdfast process: configuration, assembly, object use cases, jobs, listeners, command line.
//!
//! ```text
//!  cli ──▶ config (whole or nothing) ──▶ http::bind ──▶ lifecycle::Assemble ──▶ supervisor::run
//!                                              │                   │ raft, backends, keys,  │ signals, reload,
//!                                              ▼                   ▼ objects, jobs, api     ▼ drain, exit code
//!                                         /health, /metrics   S3 service             lifecycle::Lifecycle
//! ```
//!
//! Pure planning decisions belong in `node-planner`, the frame format in `node-crypto`, provider differences in
//! `node-backend`, and Raft and RocksDB types in `raft`. No port is bound until the whole configuration is valid, and
//! every task has an owner that stops it.
//!
//! Entry points: [`cli::run`] is the whole program; [`config::Loader`] reads a configuration;
//! [`supervisor::run`] runs a process around anything that implements [`lifecycle::Assemble`].

pub mod assembly;
pub mod backup;
pub mod cli;
pub mod config;
pub mod http;
pub mod identity_access;
pub mod lifecycle;
pub mod peers;
pub mod pki;
pub mod supervisor;
pub mod telemetry;
pub mod tls;

mod admin;
mod jobs;
mod keys;
mod metadata;
mod node_report;
mod objects;
mod rebuild;
mod replicas;
#[cfg(test)]
mod testing;
