//! Gauges and drain events derived from the replicated state, read periodically from a local view.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use node_common::findings::Code;
use node_common::names;
use node_storage::jobs::{JobId, LocalNodeStatus};
use node_storage::keys::BucketKeys;
use node_storage::metadata::Metadata;
use node_storage::objects::BodyBudget;
use node_storage::replicas::Backends;
use raft::View;
use raft_machine::{Fault, ReadTables, queries};
use raft_time::{Clock, SystemClock};
use raft_types::records::{BackendState, WorkKind};
use raft_types::{BackendId, BackendName};
use tokio::task::JoinHandle;

/// Gauge refresh interval. After a command, a refresh costs a few lookups per backend and bucket.
const INTERVAL: Duration = Duration::from_millis(250);

/// Maximum number of lost blobs to count. Each costs a row read, and one is enough to trigger an alert.
const LOST_COUNTED: usize = 1_000;

/// The data sources of the gauges.
pub(super) struct GaugeParts {
    pub(super) metadata: Metadata,
    pub(super) keys: Arc<BucketKeys>,
    pub(super) backends: Arc<Backends>,
    pub(super) budget: BodyBudget,
    pub(super) local_status: Arc<LocalNodeStatus>,
}

/// Sets the gauges until it is dropped.
#[derive(Debug)]
pub(super) struct Gauges(JoinHandle<()>);

impl Gauges {
    pub(super) fn start(parts: GaugeParts) -> Self {
        let GaugeParts {
            metadata,
            keys,
            backends,
            budget,
            local_status,
        } = parts;
        Self(tokio::spawn(async move {
            let mut state = StateGauges::default();
            loop {
                if let Err(error) = state.refresh(&metadata.local(), &backends) {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "cannot read gauges from the metadata"
                    );
                }
                // Any node can create or delete bucket keys, and this node's readiness depends on them.
                if let Err(error) = keys.refresh() {
                    tracing::warn!(
                        error = &error as &dyn std::error::Error,
                        "cannot read encryption keys from the metadata"
                    );
                }
                for name in backends.policy().backends.iter().map(|listed| &listed.name) {
                    let usable = if backends.takes_writes(name) { 1.0 } else { 0.0 };
                    metrics::gauge!(names::BACKEND_USABLE, "backend" => name.to_string()).set(usable);
                }
                metrics::gauge!(names::BODY_MEMORY).set(budget.in_use() as f64);
                local_status.set_problem(Code::MemoryShort, budget.problem());
                metrics::gauge!(names::ENCRYPTION_KEYS_LOCKED).set(keys.locked() as f64);
                node_storage::jobs::next_tick(INTERVAL).await;
            }
        }))
    }
}

impl Drop for Gauges {
    fn drop(&mut self) {
        self.0.abort();
    }
}

/// The gauges that follow from the replicated state.
#[derive(Default)]
struct StateGauges {
    /// The applied index and the quota of each of `names`, before the last successful [`set`].
    inputs: Option<(u64, Vec<Option<u64>>)>,
    /// The backends that have a row.
    names: Vec<BackendName>,
    drains: HashMap<BackendId, bool>,
}

impl StateGauges {
    fn refresh(&mut self, view: &View, backends: &Backends) -> Result<(), Fault> {
        let quotas = self.names.iter().map(|name| backends.quotas().limit(name));
        let inputs = Some((view.applied_index(), Vec::from_iter(quotas)));
        if inputs != self.inputs {
            self.names = set(view, backends, &mut self.drains)?;
            self.inputs = inputs;
        }
        // Repeated, because other tasks may still set these for a while.
        let policy = backends.policy();
        for name in &self.names {
            if policy.backends.iter().all(|listed| listed.name != *name) {
                for metric in [names::BACKEND_USABLE, names::DISK_USABLE, names::GARBAGE_STUCK] {
                    metrics::gauge!(metric, "backend" => name.to_string()).set(node_common::ENDED_GAUGE);
                }
                metrics::gauge!(names::BREAKER_STATE, "name" => name.to_string())
                    .set(node_common::ENDED_GAUGE);
            }
        }
        metrics::gauge!(names::CLOCK_AHEAD).set(clock_ahead(view)?.as_secs_f64());
        Ok(())
    }
}

/// Returns the names of the backends. `drains` holds, for each draining one, whether it was empty at the last call.
fn set(
    view: &View,
    backends: &Backends,
    drains: &mut HashMap<BackendId, bool>,
) -> Result<Vec<BackendName>, Fault> {
    let mut all = Vec::new();
    let mut waiting = 0;
    let mut draining = 0_u32;
    for (id, row) in queries::backends(view)? {
        let name = row.name.to_string();
        let counters = queries::backend_counters(view, id)?;
        let gauge = |metric: &'static str| metrics::gauge!(metric, "backend" => name.clone());
        // Gauges are `f64`, so counts are exact up to 2^53.
        gauge(names::BACKEND_REPLICAS).set(counters.replicas as f64);
        gauge(names::QUOTA_BYTES_USED).set((counters.stored_bytes + counters.original_bytes) as f64);
        gauge(names::BACKEND_GARBAGE).set(counters.garbage as f64);
        gauge(names::QUOTA_ORPHAN_BYTES).set(counters.garbage_bytes as f64);
        let occupancy = queries::occupancy(view, id)?;
        let limit = backends.quotas().limit(&row.name).unwrap_or(0);
        gauge(names::QUOTA_BYTES_RESERVED).set(occupancy.reserved as f64);
        gauge(names::QUOTA_BYTES_LIMIT).set(limit as f64);
        gauge(names::QUOTA_BYTES_AVAILABLE)
            .set(limit.saturating_sub(occupancy.used + occupancy.reserved) as f64);
        draining += u32::from(row.state == BackendState::Draining);
        waiting += counters.garbage;
        let backend = &name;
        let replicas = counters.replicas;
        if row.state == BackendState::Draining {
            let was_empty = drains.insert(id, replicas == 0);
            if was_empty.is_none() {
                tracing::info!(backend, replicas, "drain started");
            }
            if replicas == 0 && was_empty != Some(true) {
                tracing::info!(backend, "drain finished");
            }
        } else if drains.remove(&id) == Some(false) {
            let outcome = if row.state == BackendState::Removed {
                "finished"
            } else {
                "cancelled"
            };
            tracing::info!(backend, "drain {outcome}");
        }
        all.push(row.name);
    }
    metrics::gauge!(names::DRAIN_ACTIVE).set(draining);
    for job in JobId::ALL.map(JobId::name) {
        metrics::gauge!(names::JOB_PAUSED, "job" => job).set(u8::from(queries::job(view, job)?.paused));
    }
    metrics::gauge!(names::BLOBS_LOST)
        .set(queries::work(view, WorkKind::Lost, None, LOST_COUNTED)?.len() as f64);
    metrics::gauge!(names::CLEANUP_QUEUE_DEPTH).set(waiting as f64);
    Ok(all)
}

/// How far cluster time is ahead of this node's clock. A lead results from a wrong clock, either on this node
/// or on the node that timestamped the entries.
pub(super) fn clock_ahead(tables: &impl ReadTables) -> Result<Duration, Fault> {
    let replicated = queries::clock(tables)?;
    let ahead = replicated.0.saturating_sub(SystemClock.now().0);
    Ok(Duration::from_millis(ahead))
}
