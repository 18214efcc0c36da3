//! Keeps background copies, encoding and decoding from taking the capacity that client writes need.

use node_planner::repair::{Action, Lane, Policy, Step};
use raft_machine::{Fault, queries};
use raft_types::BackendId;
use raft_types::records::{BlobRecord, ReplicaState};

use super::RepairTask;

/// The share of a quota that decoding leaves free, and encoding at most.
const HEADROOM_PERCENT: u64 = 20;

/// A backend on which the action would take the space that was freed for clients. Replicas that a write could not store,
/// and replacements of damaged ones, may take it.
fn needed_by_clients(
    task: &RepairTask,
    policy: &Policy,
    action: &Action,
    record: &BlobRecord,
) -> Option<BackendId> {
    if task.lane != Lane::Walk {
        return None;
    }
    let shortage = &task.context.shared.shortage;
    let (target, _) = action.writes(record).into_iter().find(|&(target, bytes)| {
        let headroom = shortage.headroom_on(target);
        let candidate = policy.backends.iter().find(|one| one.backend == target);
        headroom > 0 && candidate.is_some_and(|one| !one.has_room(bytes + headroom))
    })?;
    shortage.note_unplaced(task.blob);
    Some(target)
}

/// A backend that the action would leave with too little free capacity. A blob that survives no further failure may be
/// decoded into all that clients do not need now.
pub(super) fn crowded_target(
    task: &RepairTask,
    policy: &Policy,
    action: &Action,
    record: &BlobRecord,
    is_optional: bool,
) -> Result<Option<BackendId>, Fault> {
    if let Some(target) = needed_by_clients(task, policy, action, record) {
        return Ok(Some(target));
    }
    let has_shards = record
        .replicas
        .iter()
        .any(|file| file.shard.is_some() && file.state == ReplicaState::Present);
    let decodes = match action {
        Action::Decode { .. } => true,
        Action::Step(Step::Copy { sources, .. }) => {
            has_shards && sources.iter().all(|file| file.shard.is_none())
        }
        _ => false,
    };
    let encodes = is_optional && matches!(action, Action::Encode { .. });
    if !(encodes || (decodes && record.redundancy() > 1)) {
        return Ok(None);
    }
    let view = task.context.shared.metadata.local();
    let mut converting = task.context.converting.lock();
    converting.remove(&task.blob);
    let in_progress: u64 = converting.values().sum();
    for (target, bytes) in action.writes(record) {
        let Some(candidate) = policy
            .backends
            .iter()
            .find(|candidate| candidate.backend == target)
        else {
            continue;
        };
        let Some(quota) = candidate.quota else { continue };
        let mut headroom = quota / 100 * HEADROOM_PERCENT;
        if encodes {
            // Encoding frees space in the end, so it goes on in a nearly full backend. But the replaced files stay for a
            // while, and may take only half of the free capacity.
            headroom = headroom.min(queries::backend_counters(&view, target)?.garbage_bytes);
        }
        if !candidate.has_room(bytes + in_progress + headroom) {
            return Ok(Some(target));
        }
    }
    converting.extend(record.content.as_ref().map(|content| (task.blob, content.stored)));
    Ok(None)
}
