//! Clusters with several backends (directories and providers), one file per property.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]

mod admin_api;
mod automation;
mod budgets;
mod cache;
mod console;
mod console_access;
mod conversion;
mod copies;
mod credentials;
mod draining;
mod first_start;
mod installation;
mod job_board;
mod key_rotation;
mod machines;
mod maintenance;
mod managed_settings;
mod migration_sources;
mod monitoring;
mod move_from_minio;
mod orchestrator;
mod pass_through;
mod provider;
mod provider_faults;
mod quota;
mod real_servers;
mod rebuild;
mod remote_work;
mod repair;
mod request_costs;
mod status;
mod telemetry;
mod transfers;
mod two_providers;
mod users;
mod vault;
