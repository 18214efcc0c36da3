//! Tracks the disks of nodes that have stopped responding to the Raft leader.
//!
//! The kernel of a frozen process still acknowledges TCP segments, so a request to its disk fails only at the backend
//! timeout. A silent node may also be merely busy, so its disks are doubted but stay eligible.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use raft_types::{BackendId, NodeName};

use crate::replicas::attached::Backends;

/// How long a disk is avoided before it is probed. Longer than a pause under load, because a failed probe opens the
/// circuit.
const PROBE_AFTER: Duration = Duration::from_secs(10);

impl Backends {
    /// Replaces the set of silent nodes. This node's own disks are never silent.
    pub(crate) fn set_silent_nodes(&self, nodes: &BTreeSet<NodeName>, now: Instant) {
        let policy = self.policy();
        let before = self.silent_since.load();
        let mut silent = BTreeMap::new();
        for attached in self.all() {
            let owner = policy
                .backends
                .iter()
                .find(|listed| !listed.is_local && listed.name == **attached.backend.name())
                .and_then(|listed| listed.node.as_ref());
            if owner.is_some_and(|owner| nodes.contains(owner)) {
                silent.insert(attached.id, before.get(&attached.id).copied().unwrap_or(now));
            }
        }
        self.silent_since.store(Arc::new(silent));
    }

    /// Whether a backend is a slow disk, or the disk of a silent node.
    pub(crate) fn is_avoided(&self, id: BackendId) -> bool {
        self.silent_since.load().contains_key(&id)
            || self
                .get(id)
                .is_some_and(|attached| attached.condition.has_fault())
    }

    /// The silent disks to probe. An avoided disk fails no request, so its circuit would otherwise stay closed, and
    /// repair would never replace its replicas. A hint causes only one probe, so it is withdrawn in every second period.
    pub(crate) fn long_silent(&self, now: Instant) -> BTreeSet<BackendId> {
        let periods = |since: Instant| now.saturating_duration_since(since).as_secs() / PROBE_AFTER.as_secs();
        let silent = self.silent_since.load();
        silent
            .iter()
            .filter(|(_, since)| periods(**since) % 2 == 1)
            .map(|(id, _)| *id)
            .collect()
    }
}
