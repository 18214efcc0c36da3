//! Holdfast as deployed: the demo, the shipped deployment files, load balancers and third-party clients.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod demo;
mod end_to_end;
mod everyday;
mod real_clients;
mod rolling_restart;
mod shipped;
