//! Settings of optional background work, and per-bucket policies.

use std::time::Duration;

use node_planner::RoutingStrategy;
use raft_types::{BackendName, BucketId, BucketName};

/// Background work that an operator turns on. The default has all of it off.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct MaintenanceSettings {
    /// Moving replicas between backends.
    pub rebalance: RebalanceSettings,
    /// Verifying stored replicas.
    pub scrub: ScrubSettings,
    /// The age at which a multipart upload is aborted.
    pub stale_uploads: Option<Duration>,
    /// The fraction of each budget for optional housekeeping, such as scrubbing and scheduled rebalancing.
    pub housekeeping_share: f64,
}

/// See the `rebalance` section of the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RebalanceSettings {
    /// The time between scheduled runs; `None` if it runs only on request.
    pub interval: Option<Duration>,
    /// The distribution to reach.
    pub strategy: RoutingStrategy,
    /// The imbalance from which a run moves anything.
    pub threshold: f64,
    /// Blobs that are planned at a time.
    pub batch_size: usize,
    /// Replicas that are moved concurrently.
    pub concurrency: usize,
    /// The limit on its speed.
    pub bytes_per_sec: Option<u64>,
}

impl RebalanceSettings {
    /// Why no rebalance can run, if so. Moving bytes evenly or in order would undo the placement by price.
    pub fn refusal(&self) -> Option<&'static str> {
        (self.strategy == RoutingStrategy::Cheapest).then_some(
            "`routing_strategy: cheapest` has no distribution to rebalance towards; empty a backend with `holdfast admin \
             backends drain`, or set `rebalance.strategy`, which moves replicas regardless of prices",
        )
    }
}

/// See the `integrity` section of the configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubSettings {
    /// The time between batches; `None` if it runs only on request.
    pub interval: Option<Duration>,
    /// Blobs per batch.
    pub batch_size: usize,
    /// How much of each replica is read.
    pub mode: ScrubMode,
}

/// How much of a replica scrubbing reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ScrubMode {
    /// A sample where egress is limited, priced or may be billed, and everything elsewhere.
    #[default]
    Auto,
    /// Everything.
    Full,
    /// One random chunk.
    Sample,
}

/// A bucket's overrides of the cluster's placement settings and limits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BucketOverrides {
    /// Its replication factor.
    pub factor: Option<u32>,
    /// The only backends that may hold its data.
    pub backends: Option<Vec<BackendName>>,
    /// The limit on the logical bytes of its versions and parts. Read it with [`Self::quota_of`].
    pub quota: Option<u64>,
    /// The only bucket that `quota` applies to; `None` for every bucket of the name.
    pub quota_bucket: Option<BucketId>,
    /// The limit on its multipart uploads in progress.
    pub max_uploads: Option<u64>,
}

impl BucketOverrides {
    /// The quota of the bucket that has this entry's name. Ids are not reused and survive an undelete, so a quota that
    /// is bound to one needs no cleanup that could race with the creation of the next bucket.
    pub fn quota_of(&self, bucket: BucketId) -> Option<u64> {
        self.quota
            .filter(|_| self.quota_bucket.is_none_or(|bound| bound == bucket))
    }

    /// A warning if this entry has a quota that does not apply to the bucket of its name. That is intended for a later
    /// bucket of the name, but it also happens when a rebuild gives an unencrypted bucket a new id.
    pub fn inactive_quota_warning(&self, name: &BucketName, bucket: BucketId) -> Option<String> {
        let quota = crate::human::bytes(self.quota?);
        let bound = self.quota_bucket.filter(|bound| *bound != bucket)?;
        Some(format!(
            "the quota of {quota} does not limit bucket {name}: it was set for the bucket with id {bound}, and {name} now \
             has id {bucket}; to apply it, set it again in the console, or remove `quota_bucket_id` from the settings"
        ))
    }

    /// Whether a backend may hold the bucket's data.
    pub fn allows(&self, backend: &BackendName) -> bool {
        self.backends
            .as_ref()
            .is_none_or(|allowed| allowed.contains(backend))
    }
}

/// The pace of background work. The default does not limit it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct BackgroundSettings {
    /// The fraction of its time that each worker may work while clients are active.
    pub share: f64,
    /// The limit on the bytes per second of all workers together.
    pub bytes_per_sec: Option<u64>,
    /// The time in which scrubbing covers every blob; `None` for batches of a fixed size.
    pub scrub_period: Option<Duration>,
}

impl Default for BackgroundSettings {
    fn default() -> Self {
        Self {
            share: 1.0,
            bytes_per_sec: None,
            scrub_period: None,
        }
    }
}
