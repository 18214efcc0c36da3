//! Keeps a full backend from lowering the number of replicas of a client's write.
//!
//! A write needs space on `write_copies` backends, or on all that it may use if they are fewer. Otherwise nothing would
//! bound the time for which its object stays under-replicated: repair needs the same space.
//!
//! A backend that is down or over its budget counts as having space. It returns without a deletion, and repair then
//! adds the replica. Refusing would make every outage of a provider an outage of the cluster.
//!
//! [`WriteRoute::blocking_full`] decides, before the first byte (`check`) and whenever a blob is left with too few
//! attempts (`accepts`). The second covers a quota that concurrent writes have claimed, and a backend that turns out
//! to be full only when it refuses the bytes.

use std::sync::atomic::Ordering;

use node_common::{ReplicationSettings, Shortage};
use node_planner::{Availability, Candidate};
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::{BackendId, BackendName, Feature};

use super::{WriteRoute, with_factor};
use crate::replicas::attached::Backends;
use crate::replicas::placement::policy::StoragePolicy;

/// The limit that a full backend has reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SpaceLimit {
    /// Its `quota_bytes`.
    Quota,
    /// Its disk, or a cap at its provider.
    Backend,
}

/// The full backends that leave a write with too few replicas.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}, and a write needs space on {needed} backends", describe(.names))]
pub struct FullBackends {
    pub(crate) ids: Vec<BackendId>,
    names: Vec<BackendName>,
    needed: usize,
    /// `Quota` if raising their quotas would make space on all of them.
    pub(crate) limit: SpaceLimit,
}

/// Keeps the message short in a cluster of many disks.
const MAX_NAMES: usize = 5;

fn describe(names: &[BackendName]) -> String {
    let shown = Vec::from_iter(names.iter().take(MAX_NAMES).map(BackendName::as_str)).join(", ");
    match names.len() {
        1 => format!("Backend {shown} is full"),
        count if count <= MAX_NAMES => format!("Backends {shown} are full"),
        count => format!("Backends {shown} and {} more are full", count - MAX_NAMES),
    }
}

/// How many of the `allowed` backends must have space, from the level of [`Feature::FullBackends`].
fn needed_with_space(replication: &ReplicationSettings, allowed: usize) -> usize {
    let replicas = match replication.shortage {
        Shortage::Recorded => 1,
        Shortage::Unset | Shortage::Refused => replication.factor.min(replication.write_copies),
    };
    allowed.min(replicas as usize)
}

impl StoragePolicy {
    /// How many of the `allowed` backends of a bucket or class with this factor must have space for a write, from the
    /// level of [`Feature::FullBackends`].
    pub fn needed_with_space(&self, factor: u32, allowed: usize) -> usize {
        needed_with_space(&with_factor(self.replication, Some(factor)), allowed)
    }
}

impl Backends {
    /// Whether the cluster has [`Feature::FullBackends`]. The level of a running node never falls, so the first positive
    /// result is cached, which saves each write a lookup.
    pub(super) fn requires_space(&self, tables: &View) -> Result<bool, Fault> {
        if self.has_space_rule.load(Ordering::Relaxed) {
            return Ok(true);
        }
        let has_feature = queries::has_feature(tables, Feature::FullBackends)?;
        self.has_space_rule.fetch_or(has_feature, Ordering::Relaxed);
        Ok(has_feature)
    }
}

impl WriteRoute {
    /// Handles the backends whose last put was refused for lack of space. Repeated refusals mark a backend as down for
    /// writes, which must not make it count as having space. If the write needs it, it is tried again, because it may
    /// have space by now.
    pub(super) fn reconsider_refusing(&mut self, refusing: &[BackendId]) {
        if refusing.is_empty() {
            return;
        }
        let is_needed = self.needed_with_space() > 1 && self.usable() < self.write_copies();
        for candidate in &mut self.candidates {
            if candidate.availability != Availability::Down || !refusing.contains(&candidate.backend) {
                continue;
            }
            if is_needed {
                candidate.availability = Availability::Doubted;
            } else {
                self.found_full.insert(candidate.backend, SpaceLimit::Backend);
            }
        }
    }

    /// Notes that a backend has refused an attempt of this body for lack of space.
    pub(crate) fn note_full(&mut self, backend: BackendId, limit: SpaceLimit) {
        self.found_full.insert(backend, limit);
    }

    /// The full backends, if they leave too few with space. `holders` have taken the blob, so they are not full.
    pub(crate) fn blocking_full(&self, holders: &[BackendId]) -> Option<FullBackends> {
        let needed = self.needed_with_space();
        // A write without space for its only replica fails in any case.
        if needed < 2 {
            return None;
        }
        let others = self.active().filter(|one| !holders.contains(&one.backend));
        let full: Vec<_> = others
            .filter_map(|one| Some((one.backend, self.reached_limit(one)?)))
            .collect();
        if self.allowed() - full.len() >= needed {
            return None;
        }
        let attached = full.iter().filter_map(|(id, _)| self.backends.get(*id));
        let are_quotas = full.iter().all(|(_, limit)| *limit == SpaceLimit::Quota);
        Some(FullBackends {
            ids: full.iter().map(|(id, _)| *id).collect(),
            names: attached
                .map(|one| BackendName::clone(one.backend.name()))
                .collect(),
            needed,
            limit: if are_quotas {
                SpaceLimit::Quota
            } else {
                SpaceLimit::Backend
            },
        })
    }

    /// How many of the backends that are up must have space for the write to be acknowledged.
    pub(super) fn fewest_with_space(&self) -> usize {
        let down = self
            .active()
            .filter(|one| one.availability == Availability::Down && self.reached_limit(one).is_none());
        let presumed = down.count() + self.over_budget;
        self.fewest()
            .max(self.needed_with_space().saturating_sub(presumed))
    }

    /// `None` if the backend has space for the body, or counts as having it.
    fn reached_limit(&self, candidate: &Candidate) -> Option<SpaceLimit> {
        if let Some(limit) = self.found_full.get(&candidate.backend) {
            return Some(*limit);
        }
        if candidate.availability == Availability::Down || candidate.has_room(self.bytes) {
            return None;
        }
        Some(if self.full_disks.contains(&candidate.backend) {
            SpaceLimit::Backend
        } else {
            SpaceLimit::Quota
        })
    }

    fn needed_with_space(&self) -> usize {
        if self.requires_space {
            needed_with_space(&self.replication, self.allowed())
        } else {
            0
        }
    }

    /// The number of backends that the body may use, whether or not they are up, have space or have a budget left.
    fn allowed(&self) -> usize {
        self.active().count() + self.over_budget
    }
}
