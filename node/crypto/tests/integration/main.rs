//! Tests of the crate through its public interface.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod cluster_secret;
mod common;
mod frame;
mod key_files;
mod keyring;
mod keyring_object;
mod negative_matrix;
mod python_reader;
mod wrong_metadata;
