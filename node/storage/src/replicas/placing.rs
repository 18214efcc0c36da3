//! Builds the planner's view of the backends from rows, settings and health.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use node_backend::Operation;
use node_backend::breaker::Outlook;
use node_backend::capabilities::EvidenceSupport;
use node_backend::identity::Verdict;
use node_backend::meter::cost;
use node_planner::{Availability, Candidate, Domain, Health};
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::BackendId;
use raft_types::records::{BackendRecord, BackendState, Counts, Replica};

use super::attached::Backends;
use crate::usage::Account;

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
            availability: self.availability_of(id, reading.reads),
            away_for: reading.open_for,
            latency: reading.latency,
        }
    }

    /// The circuit's outlook, except that an avoided disk is at best doubted.
    fn availability_of(&self, id: BackendId, outlook: Outlook) -> Availability {
        match availability(outlook) {
            Availability::Up if self.is_avoided(id) => Availability::Doubted,
            other => other,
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

    /// Sorts replicas for a read of `bytes`, best first: by health, then by price, then by latency.
    pub(crate) fn read_order(&self, replicas: &mut [Replica], bytes: u64) {
        node_planner::read_order(replicas, |id| self.health(id));
        let policy = self.policy();
        let has_prices = policy.budgets.values().any(|settings| settings.price.is_some());
        if replicas.len() > 1 && (has_prices || policy.backends.iter().any(|listed| listed.is_local)) {
            let is_remote = |replica: &Replica| {
                let attached = self.get(replica.backend);
                !attached.is_some_and(|attached| policy.is_local(attached.backend.name()))
            };
            let is_offsite = |replica: &Replica| {
                self.get(replica.backend)
                    .is_some_and(|attached| policy.is_offsite(attached.backend.name()))
            };
            let price = |replica: &Replica| {
                let price = self
                    .get(replica.backend)
                    .and_then(|attached| policy.budgets.get(&**attached.backend.name())?.price);
                price.map_or(0.0, |price| price.of_traffic(&cost(Operation::Get, bytes)))
            };
            // The bits of non-negative floats sort like their values. Both sorts are stable.
            replicas.sort_by_cached_key(|replica| {
                (is_offsite(replica), price(replica).to_bits(), is_remote(replica))
            });
            node_planner::read_order(replicas, |id| Health {
                latency: None,
                ..self.health(id)
            });
        }
    }

    /// Whether optional work fits a backend's budgets and its `housekeeping.share`.
    pub fn affords_housekeeping(&self, id: BackendId, cost: Counts) -> bool {
        let share = self.policy().maintenance.housekeeping_share;
        self.account(id)
            .is_some_and(|account| account.affords(cost) && account.is_within_share(cost, share))
    }

    /// The usage account of an attached backend.
    pub(crate) fn account(&self, id: BackendId) -> Option<Arc<Account>> {
        Some(self.usage().account(self.get(id)?.backend.name()))
    }

    /// Whether a backend's budgets seem to cover a client's put of `bytes`, and the HEAD that may have to confirm it.
    pub(crate) fn affords_put(&self, id: BackendId, bytes: u64) -> bool {
        self.affords_write(id, bytes, [Counts::default(), cost(Operation::Head, 0)])
    }

    /// Like [`affords_put`](Self::affords_put) for a job's copy, which is confirmed by a HEAD or by reading it back.
    pub(crate) fn affords_copy(&self, id: BackendId, bytes: u64) -> bool {
        self.affords_write(id, bytes, [cost(Operation::Head, 0), cost(Operation::Get, bytes)])
    }

    fn affords_write(&self, id: BackendId, bytes: u64, [with_evidence, without]: [Counts; 2]) -> bool {
        self.get(id).is_none_or(|attached| {
            let has_evidence = attached.backend.capabilities().evidence != EvidenceSupport::None;
            let confirmation = if has_evidence { with_evidence } else { without };
            self.usage()
                .account(attached.backend.name())
                .affords(cost(Operation::Put, bytes) + confirmation)
        })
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
    pub fn candidates(&self, tables: &View) -> Result<Vec<Candidate>, Fault> {
        Ok(self
            .survey(tables)?
            .into_iter()
            .map(|(candidate, _)| candidate)
            .collect())
    }

    /// The [`candidates`](Self::candidates) with their records.
    pub(crate) fn survey(&self, tables: &View) -> Result<Vec<(Candidate, BackendRecord)>, Fault> {
        let mut survey = self.survey_by_quota(tables)?;
        self.capacity.load().limit(&mut survey);
        Ok(survey)
    }

    /// Like [`survey`](Self::survey), but ignores the free space of disks, which changes all the time.
    pub(crate) fn survey_by_quota(&self, tables: &View) -> Result<Vec<(Candidate, BackendRecord)>, Fault> {
        let policy = self.policy();
        let mut candidates = Vec::new();
        for (backend, row) in tables.backends()?.iter().cloned() {
            if row.state == BackendState::Removed {
                continue;
            }
            let unlisted = u32::MAX - backend.0;
            let (rank, domain) = policy.locate(&row.name).unwrap_or((unlisted, Domain(unlisted)));
            let for_writes = self
                .writable(backend)
                .map(|attached| self.availability_of(backend, attached.circuit.reading().writes));
            let counters = queries::backend_counters(tables, backend)?;
            let candidate = Candidate {
                backend,
                state: row.state,
                availability: for_writes.unwrap_or(Availability::Down),
                rank,
                domain,
                used: counters.used(),
                quota: self.quotas().limit(&row.name),
                max_put: self
                    .get(backend)
                    .map_or(u64::MAX, |attached| attached.backend.capabilities().max_put),
            };
            candidates.push((candidate, row));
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
