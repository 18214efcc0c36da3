//! Reserved quota that a new write cannot claim.

use node_common::human::bytes;
use node_storage::replicas::BackendView;
use raft_machine::{Fault, queries};
use raft_types::EpochId;

use super::Findings;
use crate::base::service::is_recent;

impl Findings<'_> {
    /// Lowers the backend's quota by the reservations that a recall would not return. Returns the stranded bytes among
    /// them: those of fenced epochs and of nodes that are down. The others belong to writes in flight.
    pub(super) fn deduct_reservations(&self, backend: &mut BackendView) -> Result<u64, Fault> {
        let Some(quota) = backend.quota else {
            return Ok(0);
        };
        let occupancy = self.view.occupancy(backend.id)?;
        let mut stranded = occupancy.reserved;
        let mut unavailable = occupancy.reserved;
        for (epoch, row) in &occupancy.held {
            if self.responds_to_recalls(*epoch)? {
                stranded = stranded.saturating_sub(row.reserved());
                unavailable = unavailable.saturating_sub(row.idle());
            }
        }
        backend.quota = Some(quota.saturating_sub(unavailable));
        Ok(stranded)
    }

    fn responds_to_recalls(&self, epoch: EpochId) -> Result<bool, Fault> {
        let Some(epoch) = queries::epoch(self.view, epoch)? else {
            return Ok(false);
        };
        let facts = self.facts;
        let mut nodes = facts.nodes.iter();
        let holder = nodes.find(|(_, node)| node.session == Some(epoch.session));
        Ok(holder.is_some_and(|(id, _)| {
            *id == facts.own.0 || facts.received.get(id).is_some_and(|report| is_recent(report.age))
        }))
    }
}

/// A sentence to append to a message, on what releases the stranded bytes. Empty if there are none.
pub(super) fn explain_stranded(stranded: u64) -> String {
    if stranded == 0 {
        return String::new();
    }
    format!(". {}", stranded_advice(stranded))
}

pub(super) fn stranded_advice(stranded: u64) -> String {
    format!(
        "Stopped or restarted nodes have left {} of quota reserved, which a sweep releases \
         sessions.second_sweep_after after their restart; `holdfast admin backends garbage` lists their epochs",
        bytes(stranded)
    )
}
