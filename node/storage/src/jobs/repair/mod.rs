//! Repair: makes the replicas and shards of every blob match its replication policy or storage class.
//!
//! Two leader jobs find the blobs: [`RepairJob`] scans the work index and [`ReplicateJob`] scans the blob table. Each
//! has its own worker pool, so a drain does not delay repair. A pool runs one task per blob, which executes the steps
//! planned by `node_planner::repair`. Commands are validated against rows, not Raft terms, so a task that outlives
//! its node's leadership at worst creates a surplus replica.

mod advice;
mod backoff;
mod baseline;
mod claims;
mod coding;
mod costs;
mod forecast;
mod goals;
mod in_flight;
mod merge;
mod pacer;
mod rebalance;
mod remote;
mod safety_stop;
mod scan;
mod share;
mod slots;
mod stripes;
mod suspect_files;
mod task;
mod tiers;
mod transfer;
mod urgent;
mod walk;
mod work;
mod worker_pool;

pub(super) use advice::rebalance_advice;
pub(super) use claims::BlobClaims;

pub use costs::{Costs, confirmed_put_cost, preview_costs};
pub use goals::goals;
pub(super) use in_flight::CostsInFlight;
pub(super) use rebalance::RebalanceJob;
pub use rebalance::RebalancePlan;
pub use remote::{DialWorker, RemoteWorkers};
pub(super) use remote::{serve_leaders, verify_on_owner};
pub(super) use safety_stop::expect_suspects;
pub(super) use transfer::file_of;
pub(super) use walk::ReplicateJob;
pub(super) use work::RepairJob;
