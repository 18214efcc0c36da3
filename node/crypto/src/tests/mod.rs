//! Tests that need crate internals: fixed data keys, the second AEAD implementation, raw primitives.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod differential;
mod format_page;
mod golden;
mod payload;
mod vectors;
