//! Simulates the repair of one blob, assuming that every request succeeds.

use raft_types::checksum::Crc64;
use raft_types::records::{BlobRecord, Replica, ReplicaState, Shard};
use raft_types::{Attempt, AttemptAddress, BackendId, EpochId, IncarnationCounter, limits};

use super::shards::{length_of, shard_length};
use super::{Action, Finding, Findings, Goal, Hold, Step, next_action};

/// Enough actions to verify, replace and remove every entry of a row.
const ACTIONS: usize = 4 * limits::REPLICAS;

/// What repair would do for a blob. The lists have the backend and length of each request.
#[derive(Clone, Debug)]
pub struct Preview {
    /// The row afterwards, without garbage. New entries have placeholder addresses and checksums.
    pub after: BlobRecord,
    /// The reads.
    pub reads: Vec<(BackendId, u64)>,
    /// The writes.
    pub writes: Vec<(BackendId, u64)>,
    /// The deletions.
    pub removals: Vec<(BackendId, u64)>,
    /// Why the blob would not reach its goal.
    pub hold: Option<Hold>,
    pub(super) findings: Findings,
    attempts: u32,
}

/// Plans actions until the blob reaches `goal` or is held.
pub fn preview(goal: Goal<'_>, record: &BlobRecord) -> Preview {
    let mut preview = Preview::new(record);
    for _ in 0..ACTIONS {
        if preview.advance(goal).is_none() {
            break;
        }
    }
    preview
}

impl Preview {
    pub(super) fn new(record: &BlobRecord) -> Self {
        let mut after = record.clone();
        after
            .replicas
            .retain(|replica| replica.state != ReplicaState::Removing);
        Self {
            after,
            reads: Vec::new(),
            writes: Vec::new(),
            removals: Vec::new(),
            hold: None,
            findings: Findings::default(),
            attempts: 0,
        }
    }

    /// Plans and applies one action.
    pub(super) fn advance(&mut self, goal: Goal<'_>) -> Option<Action> {
        let planned = next_action(goal, &self.after, &[], &self.findings);
        self.hold = planned.as_ref().err().copied();
        let action = planned.ok()??;
        self.reads.extend(action.reads(&self.after));
        self.writes.extend(action.writes(&self.after));
        self.apply(&action);
        Some(action)
    }

    fn apply(&mut self, action: &Action) {
        match action {
            Action::Step(Step::Verify(address)) => self.findings.note(*address, Finding::Sound),
            Action::Step(Step::Clear(address)) => {
                let mut replicas = self.after.replicas.iter_mut();
                if let Some(suspect) = replicas.find(|replica| replica.address() == *address) {
                    suspect.state = ReplicaState::Present;
                }
            }
            Action::Step(Step::EndShortage { .. }) => self.after.short = false,
            Action::Step(Step::Copy { sources, target }) => {
                self.add(*target, sources.first().and_then(|source| source.shard));
            }
            Action::Encode { coding, targets, .. } | Action::Reconstruct { coding, targets, .. } => {
                for (index, target) in targets {
                    let shard = Shard {
                        coding: *coding,
                        index: *index,
                        stored: shard_length(&self.after, *coding),
                        crc: Crc64(0),
                    };
                    self.add(*target, Some(shard));
                }
            }
            Action::TrialDecode(shards) => self.findings.note_decoded(shards),
            Action::Decode { target, .. } | Action::Salvage { target, .. } => self.add(*target, None),
            Action::Step(Step::Remove { address, .. }) | Action::Remove { address, .. } => {
                self.remove(*address);
            }
        }
    }

    pub(super) fn add(&mut self, backend: BackendId, shard: Option<Shard>) {
        self.attempts += 1;
        let replica = Replica {
            backend,
            incarnation: IncarnationCounter(0),
            epoch: EpochId(0),
            attempt: Attempt(self.attempts),
            state: ReplicaState::Present,
            provider_version: None,
            shard,
        };
        self.findings.note(replica.address(), Finding::Written);
        self.after.replicas.push(replica);
    }

    fn remove(&mut self, address: AttemptAddress) {
        if let Some(replica) = self.after.replica(&address) {
            self.removals
                .push((address.backend, length_of(&self.after, replica)));
        }
        self.after.replicas.retain(|replica| replica.address() != address);
        self.findings.note_removal();
    }
}
