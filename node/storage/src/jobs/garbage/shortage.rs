//! What the leader's jobs tell each other while space is short.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use node_planner::Candidate;
use node_planner::repair::{Batch, Goals, Hold, Obstacle};
use parking_lot::Mutex;
use raft::View;
use raft_machine::{Fault, queries};
use raft_time::Age as _;
use raft_types::records::{BackendState, ReplicaState};
use raft_types::{BackendId, BlobId};

use crate::jobs::{Shared, next_tick};
use crate::replicas::Backends;

const URGENCY_LASTS: Duration = Duration::from_secs(10);

/// The number of blobs that stand for all that repair cannot place.
pub(crate) const SAMPLE: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct Shortage {
    /// When clients last needed garbage to be deleted.
    pub(crate) urgent_at: Mutex<Option<Instant>>,
    /// The space that is kept free for clients on nearly full backends.
    pub(crate) headroom: Mutex<BTreeMap<BackendId, u64>>,
    unplaced: Mutex<BTreeSet<BlobId>>,
}

/// A replica or shard that a repair or drain has no space for.
pub(crate) struct Unplaced {
    pub(crate) blob: BlobId,
    pub(crate) bytes: u64,
    /// The full backends that could take it.
    pub(crate) backends: Vec<u32>,
}

impl Shortage {
    pub(crate) fn is_urgent(&self) -> bool {
        self.urgent_at.lock().is_some_and(|at| at.age() < URGENCY_LASTS)
    }

    pub(crate) fn headroom_on(&self, backend: BackendId) -> u64 {
        self.headroom.lock().get(&backend).copied().unwrap_or(0)
    }

    pub(crate) fn note_unplaced(&self, blob: BlobId) {
        let mut unplaced = self.unplaced.lock();
        if unplaced.len() < SAMPLE {
            unplaced.insert(blob);
        }
    }

    pub(crate) fn note_page(
        &self,
        attached: &Backends,
        view: &View,
        goals: &Goals,
        page: &Batch,
    ) -> Result<(), Fault> {
        if page.held.contains_key(&Hold::Obstacle(Obstacle::NoTarget)) {
            let vacant = SAMPLE.saturating_sub(self.unplaced.lock().len());
            for blob in page.waiting.iter().take(vacant) {
                if self.examine(attached, view, goals, *blob)?.is_some() {
                    self.note_unplaced(*blob);
                }
            }
        }
        Ok(())
    }

    pub(crate) fn has_unplaced(&self) -> bool {
        !self.unplaced.lock().is_empty()
    }

    /// The noted blobs that still lack space. Forgets the others.
    pub(crate) fn unplaced(
        &self,
        attached: &Backends,
        view: &View,
        goals: &Goals,
    ) -> Result<Vec<Unplaced>, Fault> {
        let noted = self.unplaced.lock().clone();
        let mut found = Vec::new();
        for blob in noted {
            if let Some(unplaced) = self.examine(attached, view, goals, blob)? {
                found.push(unplaced);
            } else {
                self.unplaced.lock().remove(&blob);
            }
        }
        Ok(found)
    }

    /// `None` also for a blob that only awaits rebalancing or encoding.
    fn examine(
        &self,
        attached: &Backends,
        view: &View,
        goals: &Goals,
        blob: BlobId,
    ) -> Result<Option<Unplaced>, Fault> {
        let Some(record) = queries::blob(view, blob)?.filter(|record| record.is_live()) else {
            return Ok(None);
        };
        let files: Vec<_> = record
            .replicas
            .iter()
            .filter(|file| file.state == ReplicaState::Present)
            .collect();
        let (Some(content), Some(source)) = (&record.content, files.first()) else {
            return Ok(None);
        };
        let goal = goals.of(&record);
        let mut is_needed = goal.is_at_risk(&record);
        for file in &files {
            is_needed |=
                queries::backend(view, file.backend)?.is_some_and(|row| row.state == BackendState::Draining);
        }
        let bytes = source.stored(content);
        let is_target = |one: &&Candidate| {
            Candidate { quota: None, ..**one }.takes(bytes)
                && attached.accepts_size(one.backend, bytes)
                && files.iter().all(|file| file.backend != one.backend)
        };
        let (roomy, full): (Vec<&Candidate>, Vec<_>) = goal
            .policy
            .backends
            .iter()
            .filter(is_target)
            .partition(|one| one.has_room(bytes + self.headroom_on(one.backend)));
        // A shard may be barred from a backend with space by its failure domain.
        let has_place = source.shard.is_none()
            && roomy
                .iter()
                .any(|one| !goal.policy.refusing.contains(&one.backend));
        let backends: Vec<_> = full.iter().map(|one| one.backend.0).collect();
        let lacks_space = is_needed && !has_place && !backends.is_empty();
        Ok(lacks_space.then_some(Unplaced {
            blob,
            bytes,
            backends,
        }))
    }
}

impl Shared {
    /// Completes at the next tick, or sooner while clients need space.
    pub(crate) async fn next_collection(&self) {
        let urgent = async {
            next_tick(self.times.repair_tick).await;
            while !self.shortage.is_urgent() {
                next_tick(self.times.repair_tick).await;
            }
        };
        tokio::select! {
            () = next_tick(self.times.tick) => {}
            () = urgent => {}
        }
    }
}
