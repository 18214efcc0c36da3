//! Requests from another site.

pub(super) mod late;
pub(crate) mod peer_checks;
pub(super) mod replication_report;
pub mod site_handler;
pub(super) mod standby;
