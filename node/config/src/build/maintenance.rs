//! Optional background work and per-bucket policies.

use std::collections::BTreeMap;
use std::time::Duration;

use node_common::{
    BackgroundSettings, BucketOverrides, MaintenanceSettings, RebalanceSettings, ScrubSettings,
};
use raft_types::{BucketId, BucketName};

use super::{Diagnostics, protection};
use crate::BackendSettings;
use crate::schema::RootKeys;
use crate::schema::maintenance::IntegrityKeys;

pub(super) const DEFAULT_SCRUB_INTERVAL: Duration = Duration::from_mins(10);
pub(super) const DEFAULT_SCRUB_BATCH: usize = 100;
const DAY: Duration = Duration::from_hours(24);
/// A run saves its position only at its end, so a short period is divided too.
const FEWEST_SCRUB_RUNS: u32 = 30;

pub(super) fn build(root: &RootKeys, findings: &mut Diagnostics) -> MaintenanceSettings {
    let rebalance = &root.rebalance;
    let integrity = &root.integrity;
    let interval = scrub_interval(*integrity.scrubber_interval, *integrity.scrubber_period);
    if protection::scrubs(integrity)
        && integrity.scrubber_interval.is_given()
        && interval != *integrity.scrubber_interval
    {
        findings.warning(
            integrity.scrubber_interval.path(),
            "equals the default, which `scrubber_period` lengthens up to a day; omit it, or set another value such as `9m`",
        );
    }
    MaintenanceSettings {
        rebalance: RebalanceSettings {
            interval: rebalance.enabled.then_some(*rebalance.interval),
            strategy: rebalance.strategy.unwrap_or(*root.routing_strategy),
            threshold: *rebalance.threshold,
            batch_size: bounded(*rebalance.batch_size, 100, 10_000),
            concurrency: bounded(*rebalance.concurrency, 5, 256),
            bytes_per_sec: rebalance.bytes_per_sec.filter(|rate| *rate > 0),
        },
        scrub: scrub(
            integrity,
            protection::scrubs(integrity),
            protection::scrub_period(integrity),
        ),
        stale_uploads: *root.cleanup_queue.multipart_stale_timeout,
        housekeeping_share: *root.housekeeping.share,
    }
}

fn bounded(count: usize, default: usize, max: usize) -> usize {
    if count == 0 { default } else { count.min(max) }
}

pub(super) fn scrub(keys: &IntegrityKeys, is_enabled: bool, period: Option<Duration>) -> ScrubSettings {
    let interval = scrub_interval(*keys.scrubber_interval, period);
    ScrubSettings {
        interval: Some(interval).filter(|interval| is_enabled && !interval.is_zero()),
        batch_size: bounded(*keys.scrubber_batch_size, DEFAULT_SCRUB_BATCH, 10_000),
        mode: *keys.scrubber_mode,
    }
}

/// A period sets the amount of work, so by default it is done in daily runs, between which disks rest. The stored
/// settings omit default values, so a default that is written out must count as unset.
fn scrub_interval(interval: Duration, period: Option<Duration>) -> Duration {
    let Some(period) = period.filter(|_| interval == DEFAULT_SCRUB_INTERVAL) else {
        return interval;
    };
    let days = period.as_secs().div_ceil(DAY.as_secs()) as u32;
    (period / days.max(FEWEST_SCRUB_RUNS)).max(interval)
}

pub(super) fn background(root: &RootKeys, findings: &mut Diagnostics) -> BackgroundSettings {
    let keys = &root.background;
    if keys.share.checked().is_some_and(|share| *share < 0.01) {
        findings.problem(
            keys.share.path(),
            "must be at least 0.01; use `holdfast admin jobs pause` to stop a job",
        );
    }
    let bytes_per_sec = keys.bytes_per_sec.filter(|rate| *rate > 0);
    if bytes_per_sec.is_some_and(|rate| rate < 1 << 20) {
        findings.problem(
            keys.bytes_per_sec.path(),
            "must be 0 or at least 1MiB, or transfers would time out",
        );
    }
    BackgroundSettings {
        share: *keys.share,
        bytes_per_sec,
        scrub_period: protection::scrub_period(&root.integrity),
    }
}

/// The first key that needs `Feature::Placement`.
pub(super) fn feature_key(root: &RootKeys) -> Option<&str> {
    let rebalance = &root.rebalance;
    let integrity = &root.integrity;
    let of_buckets = root.buckets.iter().find_map(|bucket| {
        let limits_uploads = bucket.max_multipart_uploads.is_some_and(|max| max > 0);
        [
            limits_uploads.then_some(bucket.max_multipart_uploads.path()),
            bucket.replication_factor.given_at(),
            bucket.backends.given_at(),
            bucket.quota_bytes.given_at(),
        ]
        .into_iter()
        .flatten()
        .next()
    });
    [
        (*rebalance.enabled).then_some(rebalance.enabled.path()),
        rebalance.bytes_per_sec.given_at(),
        (*integrity.enabled == Some(true)).then_some(integrity.enabled.path()),
        integrity
            .scrubber_interval
            .given_at()
            .filter(|_| !integrity.scrubber_interval.is_zero()),
        integrity.scrubber_mode.given_at(),
        root.cleanup_queue.multipart_stale_timeout.given_at(),
        root.housekeeping.given_at(),
        of_buckets,
    ]
    .into_iter()
    .flatten()
    .next()
}

pub(super) fn bucket_policies(
    root: &RootKeys,
    backends: &[BackendSettings],
    findings: &mut Diagnostics,
) -> BTreeMap<BucketName, BucketOverrides> {
    let mut policies = BTreeMap::new();
    for bucket in root.buckets.iter() {
        let allowed = super::storage::selected(&bucket.backends, backends, findings);
        let factor = bucket.replication_factor.unwrap_or(*root.replication.factor) as usize;
        if (allowed.is_some() || bucket.replication_factor.is_some())
            && factor > allowed.as_ref().map_or(backends.len(), Vec::len)
        {
            let message = "has fewer backends than replicas: its objects stay under-replicated";
            findings.warning(bucket.path(), message);
        }
        let quota = bucket.quota_bytes.filter(|quota| *quota > 0);
        let policy = BucketOverrides {
            factor: *bucket.replication_factor,
            backends: allowed,
            quota,
            quota_bucket: quota.and(*bucket.quota_bucket_id).map(BucketId),
            max_uploads: bucket.max_multipart_uploads.filter(|max| *max > 0),
        };
        let name = bucket.name.as_deref().and_then(|name| BucketName::new(name).ok());
        policies.extend(name.zip(Some(policy).filter(|policy| *policy != BucketOverrides::default())));
    }
    policies
}
