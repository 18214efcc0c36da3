//! The guarantees of a single node, one file per property.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod acknowledged;
mod admin_json;
mod backends_of_the_file;
mod encryption_switched;
mod front_end;
mod history;
mod racing_creates;
mod shell;
