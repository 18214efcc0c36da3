//! Tests of the crate through its public interface.

#![allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod auth_signer;
mod auth_wire;
mod body_wire;
