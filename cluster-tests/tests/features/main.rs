//! End-to-end tests of each feature on real processes.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod access;
mod events;
mod history;
mod keys;
mod operations;
mod replication;
mod storage;
mod transfers;
