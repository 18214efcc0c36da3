//! Signature verification tests. Accepted requests are checked against published examples, a reference signer and a
//! real client; rejected requests are checked for the right error.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

#[path = "../auth_signer/mod.rs"]
mod signer;

mod arbitrary;
mod botocore;
mod canonical;
mod published;
mod refusals;
mod secrecy;
mod times;
