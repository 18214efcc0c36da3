//! Draining and abandoning backends.

use raft_types::commands::{AbandonReplicas, DrainBackend};
use raft_types::records::{BackendState, Drain, DrainGoal, WorkRecord};
use raft_types::{Feature, Outcome, Rejection, limits};

use super::blob::Fate;
use super::{Model, No, malformed};

impl Model {
    pub(super) fn drain_backend(&mut self, command: DrainBackend) -> Result<Outcome, No> {
        if !self.has(Feature::Drains) {
            return malformed("the level is too low");
        }
        let DrainBackend {
            backend: id,
            goal,
            keep,
        } = command;
        let mut backend = self.backend(id).ok_or(Rejection::NoSuchBackend)?;
        match backend.state {
            BackendState::Attaching | BackendState::Removed => {
                return Err(Rejection::BackendClosed(id).into());
            }
            BackendState::Active => backend.state_index = self.moment.index,
            BackendState::Draining => {}
        }
        if (goal == DrainGoal::Vacate && !backend.is_to_be_removed())
            || (goal == DrainGoal::Abandon && !backend.is_fenced())
        {
            return Err(Rejection::Changed.into());
        }
        let held = self.backend_counters(id);
        backend.state = BackendState::Draining;
        backend.drain = Some(match backend.drain {
            Some(drain) if drain.goal >= goal => return Ok(Outcome::Done),
            Some(drain) => Drain { goal, ..drain },
            None => Drain {
                goal,
                began: self.now,
                replicas: held.replicas,
                stored_bytes: held.stored_bytes,
            },
        });
        self.backends.insert(id, backend);
        let left = self
            .backends
            .values()
            .filter(|other| other.state == BackendState::Active)
            .count();
        if left == 0 || left < keep as usize {
            return Err(Rejection::TooFewBackends.into());
        }
        Ok(Outcome::Done)
    }

    /// A blob that cannot be recovered any more is lost, and no longer under-replicated.
    pub(super) fn abandon_replicas(&mut self, command: &AbandonReplicas) -> Result<Outcome, No> {
        if command.blobs.len() > limits::ABANDONED_BLOBS {
            return malformed("too many blobs");
        }
        if !self
            .backend(command.backend)
            .ok_or(Rejection::NoSuchBackend)?
            .is_abandoned()
        {
            return Err(Rejection::Changed.into());
        }
        for (id, blob) in &mut self.blobs {
            if !command.blobs.contains(id) || blob.not_removing() == 0 {
                continue;
            }
            blob.replicas.retain(|replica| {
                replica.address.backend != command.backend || matches!(replica.fate, Fate::Removing(_))
            });
            blob.end_suspicion();
            if !blob.is_recoverable() && blob.lost.is_none() {
                blob.missing = None;
                blob.lost = Some(WorkRecord {
                    wanted: 1,
                    since: self.now,
                    pending: Vec::new(),
                });
            }
        }
        Ok(Outcome::Done)
    }
}
