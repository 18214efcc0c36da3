//! Repair after a recovery, when the settings may be older than the files: each blob keeps the form and the
//! redundancy that it has.

use raft_types::BackendId;
use raft_types::records::{BlobRecord, ReplicaState};

use super::coded::regular_action;
use super::shards::{codings, live};
use super::{Action, Erasure, Finding, Findings, Goal, Hold, Lane, Policy, Step};

/// Restores lost redundancy, and moves files off the `drained` backends. All other work is held.
pub(super) fn next_action(
    goal: Goal<'_>,
    drained: &[BackendId],
    record: &BlobRecord,
    pending: &[BackendId],
    findings: &Findings,
) -> Result<Option<Action>, Hold> {
    let coding = codings(record)
        .last()
        .filter(|_| !goal.policy.is_replicated(record));
    let unchanged = Goal {
        erasure: coding.map(|coding| Erasure::new(coding, 0)),
        is_class: false,
        ..goal
    };
    let needs_repair = Lane::of(record) != Lane::Walk
        || unchanged.is_at_risk(record)
        || live(record).any(|file| drained.contains(&file.backend));
    if !needs_repair {
        return match regular_action(goal, record, pending, findings)? {
            Some(_) => Err(Hold::Recovery),
            None => Ok(None),
        };
    }
    let policy = Policy {
        factor: goal
            .policy
            .factor
            .max(found_factor(goal.policy, record, findings)),
        ..goal.policy.clone()
    };
    let action = regular_action(unchanged.with_policy(&policy), record, pending, findings)?;
    if let Some(Action::Remove { address, .. } | Action::Step(Step::Remove { address, .. })) = &action
        && !drained.contains(&address.backend)
        && record
            .replica(address)
            .is_some_and(|file| file.state == ReplicaState::Present)
    {
        return Err(Hold::Recovery);
    }
    Ok(action)
}

/// The replicas that the blob had before this task, as far as the active backends can hold them. A corrupt or drained
/// one is thus replaced even if the settings ask for fewer.
fn found_factor(policy: &Policy, record: &BlobRecord, findings: &Findings) -> usize {
    let found = live(record).filter(|file| {
        file.shard.is_none()
            && !policy.is_offsite_copy(file)
            && policy.is_reachable(file.backend)
            && findings.of(file) != Some(Finding::Written)
    });
    let backends = policy.backends.iter().map(|candidate| candidate.backend);
    let active = backends.filter(|backend| policy.is_active(*backend) && policy.is_reachable(*backend));
    found.count().min(active.count())
}
