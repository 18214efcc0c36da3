//! Estimates whether the leader can free the space that a write lacks.

use raft_machine::{Fault, queries};
use raft_types::BackendId;

use crate::node_report::SpaceDemand;
use crate::objects::gateway::GatewayParts;
use crate::replicas::{EvictionPlanner, EvictionTarget, Space, max_headroom};

/// What is known of the free space of a demand's backends.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FreeSpace {
    /// It may grow by itself, once disks have reported and deleted uploads are reclaimed.
    Unsettled,
    Settled,
    /// A backend has refused the write, whatever the figures show.
    Exhausted,
    /// The same, and no quota was the cause, so a provider may have a cap below its quota.
    Capped,
}

pub(crate) struct SpaceOutlook {
    /// The backends on which a replica would fit.
    pub(crate) backends: Vec<BackendId>,
    pub(crate) frees_metadata: bool,
    /// Whether a protected window or a snapshot keeps deleted data.
    pub(crate) has_protected_history: bool,
}

impl SpaceOutlook {
    /// Reads many rows.
    pub(crate) fn of(
        parts: &GatewayParts,
        demand: &SpaceDemand,
        fence: u64,
        free: FreeSpace,
    ) -> Result<Self, Fault> {
        let eviction = EvictionPlanner::new(&parts.metadata, parts.incarnation, None)?;
        let view = &eviction.view;
        let survey = parts.backends.survey(view)?;
        let capacity = parts.backends.capacity.load_full();
        let mut outlook = Self {
            backends: Vec::new(),
            frees_metadata: false,
            has_protected_history: eviction.largest_protected().is_some(),
        };
        if demand.is_for_metadata() {
            let need = EvictionTarget::for_metadata(&survey, capacity.metadata_shortfall, fence);
            outlook.frees_metadata = eviction.can_free(&need)?;
            return Ok(outlook);
        }
        let is_releasing = free == FreeSpace::Unsettled && !queries::release(view, u64::MAX, 1)?.is_empty();
        let policy = parts.backends.policy();
        for backend in survey.iter().filter(|one| demand.backends.contains(&one.id.0)) {
            let mut space = Space::of(backend, view)?;
            // The leader evicts by the quota, and only once half of the headroom is used.
            let margin = demand.bytes.saturating_add(max_headroom(space.capacity) / 2);
            let evicts_nothing = space.shortfall(margin) == 0;
            let is_provider = policy
                .backends
                .iter()
                .any(|listed| listed.is_provider && listed.name == backend.row.name);
            if free == FreeSpace::Capped
                && is_provider
                && evicts_nothing
                && !space.has_written_garbage(view)?
            {
                continue;
            }
            space.capacity = match free {
                FreeSpace::Unsettled => {
                    let unreported = capacity.recent_change(backend.id, space.used);
                    let settled = space.capacity.saturating_add(unreported);
                    settled.min(backend.quota.unwrap_or(u64::MAX))
                }
                FreeSpace::Settled => space.capacity,
                FreeSpace::Exhausted | FreeSpace::Capped => space.capacity.min(space.used),
            };
            let need = EvictionTarget::on(&space, demand.bytes, 0, fence);
            if demand.bytes <= space.capacity && (is_releasing || eviction.can_free(&need)?) {
                outlook.backends.push(backend.id);
            }
        }
        Ok(outlook)
    }
}
