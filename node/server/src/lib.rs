//! The process around a node: listeners, peer streams, certificates, logs, metrics, signals and shutdown.
//!
//! This crate knows nothing of metadata, backends or S3 operations. [`supervisor::run`] runs anything that implements
//! [`lifecycle::Assemble`].

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

pub mod http;
pub mod lifecycle;
pub mod peers;
pub mod pki;
pub mod supervisor;
mod surface;
pub mod telemetry;
