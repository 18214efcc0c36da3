//! Reports blocked erasure coding. Repair reports only the reason, so the classes and backends are inferred here.

use node_common::findings::Code;
use node_planner::repair::{Hold, Policy};
use node_storage::jobs::{JobId, goals};
use raft_machine::Fault;
use raft_types::BackendId;
use raft_types::records::{BackendRecord, BackendState};

use super::Findings;

impl Findings<'_> {
    pub(super) fn blocked_coding(&mut self) -> Result<(), Fault> {
        let leader = self.facts.leader().and_then(|leader| self.facts.about(leader));
        for hold in [
            Hold::TooFewDomains,
            Hold::NoShardTarget,
            Hold::Undecodable,
            Hold::Headroom,
        ] {
            let mut jobs = leader.iter().flat_map(|about| &about.jobs);
            if jobs.any(|job| job.job == JobId::Replicate.name() && job.held.contains_key(&hold.to_string()))
            {
                let mut sentences = vec![format!("erasure coding of some data is blocked: {hold}")];
                sentences.extend(self.coded_classes()?);
                self.add(Code::CodingBlocked, sentences.join(". "));
            }
        }
        Ok(())
    }

    /// Describes each erasure-coded class with the state of its backends.
    fn coded_classes(&self) -> Result<Vec<String>, Fault> {
        let policy = self.service.backends.policy();
        let goals = goals(&self.service.backends, self.view, &policy)?;
        let mut sentences = Vec::new();
        for class in policy.class_placements(None) {
            let Some(coding) = class.coding else {
                continue;
            };
            let smallest_shard = class.min_size / u64::from(coding.data);
            let backends: Vec<_> = class
                .backends
                .iter()
                .filter_map(|name| self.facts.backends.iter().rfind(|(_, row)| row.name == *name))
                .map(
                    |(id, row)| match obstacle(&goals.policies.default, *id, row, smallest_shard) {
                        Some(reason) => format!("{} ({reason})", row.name),
                        None => row.name.to_string(),
                    },
                )
                .collect();
            sentences.push(format!(
                "Class {} stores {coding} on {}",
                class.class,
                backends.join(", ")
            ));
        }
        Ok(sentences)
    }
}

/// Why a backend takes no shard of `bytes`, as far as this node can tell.
fn obstacle(policy: &Policy, id: BackendId, row: &BackendRecord, bytes: u64) -> Option<&'static str> {
    let candidate = policy.backends.iter().find(|candidate| candidate.backend == id);
    let accepts = candidate.is_some_and(|candidate| candidate.takes(bytes)) && !policy.refusing.contains(&id);
    match row.state {
        BackendState::Attaching => Some("attaching"),
        BackendState::Removed => Some("removed"),
        _ if row.cordoned => Some("cordoned"),
        BackendState::Draining => Some("draining"),
        BackendState::Active => (!accepts).then_some("down, full or over budget"),
    }
}
