//! Builds the planner's view of the backends from rows, settings and health.

use std::collections::BTreeSet;
use std::time::Duration;

use node_backend::breaker::Outlook;
use node_backend::identity::Verdict;
use node_planner::{Availability, Candidate, Domain, Health};
use raft_machine::{Fault, ReadTables, queries};
use raft_types::BackendId;
use raft_types::records::{BackendState, Replica};

use super::attached::Backends;

impl Backends {
    /// A backend's health as seen by this node. An unattached backend, or one whose identity does not match, is down.
    pub(crate) fn health(&self, id: BackendId) -> Health {
        let Some(attached) = self.get(id) else {
            return down_for(self.unattached_for(id));
        };
        if let Some(time) = attached.not_ours_for() {
            return down_for(time);
        }
        let reading = attached.circuit.reading();
        Health {
            availability: availability(reading.reads),
            away_for: reading.open_for,
            latency: reading.latency,
        }
    }

    /// Whether a backend is not known to be down.
    pub fn is_usable(&self, id: BackendId) -> bool {
        self.health(id).availability != Availability::Down
    }

    /// Whether a backend responds but its identity object is missing. Such a backend stays readable.
    pub(crate) fn is_read_only(&self, id: BackendId) -> bool {
        self.get(id).is_some_and(|attached| {
            attached.guard.verdict() == Some(Verdict::Missing)
                && availability(attached.circuit.reading().reads) != Availability::Down
        })
    }

    /// Sorts replicas, best first.
    pub(crate) fn read_order(&self, replicas: &mut [Replica]) {
        node_planner::read_order(replicas, |id| self.health(id));
    }

    /// The backends with an open circuit or an identity mismatch on this node. An emptied backend fails no request and
    /// produces no suspect replicas, so this is the only way for the leader to learn of it.
    pub(crate) fn failing(&self) -> Vec<BackendId> {
        let all = self.all().into_iter();
        all.filter(|attached| attached.circuit.reading().open_for.is_some() || !attached.takes_writes())
            .map(|attached| attached.id)
            .collect()
    }

    /// Notes which backends are failing on other nodes.
    pub(crate) fn take_hints(&self, failing: &BTreeSet<BackendId>) {
        for attached in self.all() {
            if failing.contains(&attached.id) {
                attached.circuit.hint();
            } else {
                attached.circuit.withdraw_hint();
            }
        }
    }

    /// Every backend that is not removed, for [`node_planner::place`].
    ///
    /// # Errors
    /// The state could not be read.
    pub fn candidates(&self, tables: &impl ReadTables) -> Result<Vec<Candidate>, Fault> {
        let policy = self.policy();
        let mut candidates = Vec::new();
        for (backend, row) in queries::backends(tables)? {
            if row.state == BackendState::Removed {
                continue;
            }
            let unlisted = u32::MAX - backend.0;
            let (rank, domain) = policy.locate(&row.name).unwrap_or((unlisted, Domain(unlisted)));
            let outlook = self
                .writable(backend)
                .map(|attached| attached.circuit.reading().writes);
            let counters = queries::backend_counters(tables, backend)?;
            candidates.push(Candidate {
                backend,
                state: row.state,
                availability: outlook.map_or(Availability::Down, availability),
                rank,
                domain,
                used: counters.stored_bytes.saturating_add(counters.garbage_bytes),
                quota: self.quotas().limit(&row.name),
                max_put: self
                    .get(backend)
                    .map_or(u64::MAX, |attached| attached.backend.capabilities().max_put),
            });
        }
        Ok(candidates)
    }
}

fn down_for(time: Duration) -> Health {
    Health {
        availability: Availability::Down,
        away_for: Some(time),
        latency: None,
    }
}

fn availability(outlook: Outlook) -> Availability {
    match outlook {
        Outlook::Good => Availability::Up,
        Outlook::Doubtful => Availability::Doubted,
        Outlook::Bad => Availability::Down,
    }
}
