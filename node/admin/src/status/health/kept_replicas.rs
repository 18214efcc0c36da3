//! The finished replicas without a row that sweeps have kept.

use node_common::findings::Code;
use node_common::human::{bytes, counted};
use node_storage::replicas::KeptReplicas;
use raft_machine::Fault;

use super::Findings;
use crate::handlers::space_use::FREE_KEPT_REPLICAS;

impl Findings<'_> {
    pub(super) fn kept_replicas(&mut self) -> Result<(), Fault> {
        let facts = self.facts;
        let wait = self.service.backends.deletion_wait(self.view)?;
        for (id, row) in facts
            .backends
            .iter()
            .filter(|(_, row)| row.state.takes_replicas())
        {
            let kept = KeptReplicas::read(self.view, *id)?.total();
            if kept.replicas == 0 {
                continue;
            }
            let delay = if wait.contains(*id) {
                ". That sweep waits with the other deletions after the cold start, which `holdfast admin jobs held \
                 --resume deletions` ends"
            } else {
                ""
            };
            let what = format!(
                "backend {} keeps {} ({}) that no metadata refers to, from failed writes or from before a rollback; \
                 {FREE_KEPT_REPLICAS}{delay}",
                row.name,
                counted(kept.replicas, "replica"),
                bytes(kept.bytes)
            );
            self.add_about(Code::ReplicasKept, row.name.as_str(), what);
        }
        Ok(())
    }
}

/// A sentence to append to a refusal of writes, on the `charged` bytes of kept replicas. Empty if there are none.
pub(super) fn explain_kept(charged: u64) -> String {
    if charged == 0 {
        return String::new();
    }
    format!(
        ". Replicas that no metadata refers to hold {}: {FREE_KEPT_REPLICAS}",
        bytes(charged)
    )
}
