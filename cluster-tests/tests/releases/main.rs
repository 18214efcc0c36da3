//! The data that earlier releases have stored opens in this one.
//!
//! `make test-guards` runs the tests whose names start with `slow_`.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod golden_directories;
mod golden_releases;
