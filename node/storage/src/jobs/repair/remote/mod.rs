//! Runs replica copies and verifications on the node that owns the disk, and erasure coding on all nodes (ADR 54).
//!
//! The leader acts only on a worker's success. After any other outcome it repeats the work itself, so a worker's
//! failure is never evidence against a backend or a replica.

mod client;
mod coding;
mod server;
mod wire;

pub(crate) use client::verify_on_owner;
pub use client::{DialWorker, RemoteWorkers};
pub(super) use coding::CodingWork;
pub(super) use server::LeaderLink;
pub(crate) use server::serve_leaders;
