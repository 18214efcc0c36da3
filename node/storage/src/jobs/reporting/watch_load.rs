//! Follows the node reports for the free space of disks and for client activity.

use std::sync::Arc;

use raft::Report;
use raft_machine::queries;
use raft_types::records::BackendState;

use crate::jobs::garbage::event_backlog;
use crate::jobs::{JobError, Shared, now};
use crate::node_report::{ACTIVITY_INTERVAL_MS, About, Demand, DiskSpace, LIVE_WITHIN, SpaceReport};
use crate::replicas::Capacity;

/// Clients count as active from this many S3 requests in the last five to ten seconds.
const ACTIVE_REQUESTS: u64 = 10;

impl Shared {
    pub(crate) fn follow_load(&self, nodes: &[About]) -> Result<(), JobError> {
        let since = (now().0 / ACTIVITY_INTERVAL_MS).saturating_sub(1);
        let intervals = nodes.iter().flat_map(|node| node.activity.range(since..));
        let requests: u64 = intervals.map(|(_, activity)| activity.requests).sum();
        self.backends
            .pace()
            .set_clients_active(requests >= ACTIVE_REQUESTS);

        let view = self.metadata.local();
        let mut capacity = Capacity::clone(&self.backends.capacity.load());
        for (id, row) in queries::backends(&view)? {
            let Some(disk) =
                DiskSpace::reported(nodes, row.name.as_str()).filter(|_| row.state != BackendState::Removed)
            else {
                continue;
            };
            capacity.record(id, disk, &queries::backend_counters(&view, id)?);
        }
        let mut shortfalls: Vec<_> = nodes.iter().map(About::metadata_shortfall).collect();
        shortfalls.sort_unstable();
        // The median is above zero once half of the nodes are full.
        capacity.metadata_shortfall = shortfalls.get(nodes.len() / 2).copied().unwrap_or(0);
        capacity.event_space = nodes.iter().filter_map(event_backlog::space_on).min();
        self.backends.capacity.store(Arc::new(capacity));
        Ok(())
    }

    /// Has the disk cache give way while a write on any node lacks space on its disk. The leader evicts no history from
    /// that disk before.
    pub(crate) fn follow_demands(&self, reports: &[Report]) -> Result<(), JobError> {
        let live = reports.iter().filter(|report| report.age < LIVE_WITHIN);
        let demands: Vec<Demand> = live
            .filter_map(|report| SpaceReport::within(report.content.clone()))
            .chain([self.backends.demands.report()])
            .flat_map(|report| report.demands)
            .collect();
        let mut is_demanded = false;
        if !demands.is_empty() {
            let survey = self.backends.survey(&self.metadata.local())?;
            is_demanded = survey.iter().any(|backend| {
                demands
                    .iter()
                    .any(|demand| demand.space.backends.contains(&backend.id.0))
                    && backend.is_limited_by_disk()
                    && self.local_status.is_beside_cache(backend.row.name.as_str())
            });
        }
        self.local_status.set_cache_demanded(is_demanded);
        Ok(())
    }
}
