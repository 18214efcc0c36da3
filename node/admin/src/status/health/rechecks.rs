//! Disks that are being checked for lost replicas.

use node_common::findings::Code;
use node_storage::jobs::is_rechecking;
use raft_machine::Fault;

use super::Findings;
use crate::handlers::holders::Holders;

impl Findings<'_> {
    /// Reports these disks, and returns the other holders.
    pub(super) fn rechecks(&mut self, holders: &Holders) -> Result<Holders, Fault> {
        let policy = self.service.backends.policy();
        let mut unchecked = Vec::new();
        for (id, row) in &self.facts.backends {
            if holders.is_reachable(*id) && policy.is_directory(row) && is_rechecking(self.view, *id)? {
                unchecked.push(*id);
                let what = format!(
                    "disk {} may have lost replicas, and does not count towards redundancy while it is checked; \
                     keep the other machines running until then",
                    row.name
                );
                self.add_about(Code::DiskRechecking, row.name.as_str(), what);
            }
        }
        Ok(holders.without(&unchecked))
    }
}
