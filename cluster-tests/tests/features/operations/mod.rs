//! Installing, administering and monitoring a cluster.

pub(crate) mod admin_api;
mod automation;
mod cache_size;
mod console;
mod disks_and_zones;
mod first_start;
mod installation;
pub(crate) mod job_board;
pub(crate) mod machines;
mod managed_settings;
mod monitoring;
mod outages;
mod packs;
mod status;
mod storage_classes;
pub(crate) mod telemetry;
