//! A node whose disks fill up, fail, hang or lose power, one file per fault.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod backend_disk_fails;
mod backend_disk_hangs;
mod backend_disk_slow;
mod data_disk_fails;
mod packs;
mod power_loss;
mod power_loss_boundaries;
mod power_loss_first_start;
mod power_loss_log_switch;
