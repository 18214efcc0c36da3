//! Tests of the mounted file system.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod against_plain;
mod boundaries;
mod control;
mod durability;
mod faults;
mod posix;
mod posix_names;
mod sqlite;
mod support;
