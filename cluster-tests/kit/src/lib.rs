//! Test helpers shared by all crates. This crate imports no other crate of the workspace.

#![allow(clippy::expect_used, clippy::panic, reason = "test helpers fail by panicking")]

pub mod build;
pub mod data;
pub mod process;
pub mod replica;
pub mod sigv4;
pub mod wait;
