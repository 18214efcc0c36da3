//! Holdfast as it is run: as the demo, from the shipped files, behind balancers, under clients that others wrote.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod demo;
mod everyday;
mod real_clients;
mod rolling_restart;
mod shipped;
