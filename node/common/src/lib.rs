//! Definitions that the configuration, server and storage crates share, so that storage depends on neither of the
//! other two: metric names, fatal errors and the settings that storage applies.

#![cfg_attr(
    test,
    allow(clippy::disallowed_methods, reason = "tests may read the machine's clocks")
)]

pub mod alerts;
pub mod allowance;
pub mod audit;
mod automation;
mod budget;
mod cache_size;
mod cipher_time;
mod classes;
pub mod dates;
mod failure;
pub mod findings;
pub mod human;
mod maintenance;
pub mod names;
#[cfg(test)]
mod orchestrator_names;
mod price;
mod quota_use;
mod replication;
pub mod targets;
mod url;

pub use automation::{
    AutomationSettings, BACKEND_EVENTS, CAPACITY_WARNING, CIRCUIT_CLOSED, CIRCUIT_OPENED, Webhook,
    event_type, selects_event,
};
pub use budget::{Billing, Budget, BudgetSettings, CostSettings, UsageFlush};
pub use cache_size::CacheSize;
pub use cipher_time::CipherTime;
pub use classes::{ClassDefinition, ClassSettings, CompressionPolicy, CompressionSettings};
pub use failure::{Failure, chain};
pub use maintenance::{
    BackgroundSettings, BucketOverrides, MaintenanceSettings, RebalanceSettings, ScrubMode, ScrubSettings,
};
pub use node_backend::https;
pub use price::Price;
pub use quota_use::QuotaUse;
pub use replication::{MinSpread, ReplicationSettings, Shortage};
pub use url::url_origin;

/// The value that removes a gauge's series until it is set again, because the recorder cannot delete one.
pub const ENDED_GAUGE: f64 = f64::NAN;

/// The owner of buckets that belong to no user.
pub const OPERATOR: &str = "operator";
