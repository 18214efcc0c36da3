//! Tests of the `holdfast` binary and of the documents that describe it.

#![allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")]
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod certificates;
mod command_line;
mod demo;
mod deny_matrix;
mod documents;
mod entry_point;
mod pki;
mod serving;
mod standalone;
mod standalone_protection;
mod support;
