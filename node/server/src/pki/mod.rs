//! The cluster's certificate authority, behind `holdfast pki`.
//!
//! This module creates certificates, keys and their files. A running node reads the CA key only to renew
//! certificates, and only if `cluster.tls.ca_key_file` is set.
//!
//! [`Folder`] is a CA stored in a directory; [`Authority`] issues certificates in memory.

mod authority;
mod error;
mod folder;
mod validity;
mod write;

#[cfg(test)]
mod tests;

pub use authority::{Authority, Issued, Subject};
pub use error::PkiError;
pub use folder::{Existing, Folder, Made, Order};
pub use validity::Validity;
pub use write::write as write_file;
