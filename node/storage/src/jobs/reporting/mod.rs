//! What nodes and jobs report: status, load and usage.

pub(super) mod local_status;
pub(super) mod report;
pub(super) mod report_usage;
pub(super) mod status_registry;
pub(super) mod watch_load;
