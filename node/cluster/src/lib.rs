//! What makes a node part of a cluster: settings, backend attachment, metadata backups, enrollment and certificate
//! renewal.
//!
//! Internal to Holdfast: items are public only for the other crates of the workspace.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

pub mod admin_socket;
pub mod attachment;
pub mod backup;
pub mod ballast;
pub mod body_memory;
pub mod certificate_watch;
pub mod enrollment;
pub mod joining;
mod old_formats;
pub mod old_members;
pub mod peer_client;
pub mod renewal;
pub mod replacement;
pub mod settings;
#[cfg(test)]
mod sts_tests;
pub mod warnings;
