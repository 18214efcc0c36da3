//! Decisions that follow from the view of a backend: the order of reads, and which work its budgets allow.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use node_backend::Operation;
use node_backend::breaker::Outlook;
use node_backend::capabilities::EvidenceSupport;
use node_backend::meter::cost;
use node_planner::{Candidate, Health};
use raft::View;
use raft_machine::Fault;
use raft_types::BackendId;
use raft_types::records::{Counts, Replica};

use super::view::BackendView;
use crate::replicas::attached::Backends;
use crate::usage::{Account, BudgetLeft};

impl Backends {
    /// A backend's health for reads.
    pub(crate) fn health(&self, id: BackendId) -> Health {
        self.condition(id).reads
    }

    /// Whether a backend is not known to be down.
    pub fn is_usable(&self, id: BackendId) -> bool {
        self.condition(id).is_reachable()
    }

    /// Whether a backend responds but its identity object is missing or damaged. Such a backend stays readable.
    pub(crate) fn is_read_only(&self, id: BackendId) -> bool {
        self.get(id).is_some_and(|attached| {
            attached.guard.verdict().is_some_and(|verdict| verdict.is_lost())
                && attached.circuit.reading().reads != Outlook::Bad
        })
    }

    /// Sorts replicas for a read of `bytes`, best first: by health, price, budget left, and then latency.
    pub(crate) fn read_order(&self, replicas: &mut [Replica], bytes: u64) {
        node_planner::read_order(replicas, |id| self.health(id));
        let policy = self.policy();
        let is_metered = policy
            .budgets
            .values()
            .any(|settings| settings.price.is_some() || !settings.budgets.is_empty());
        if replicas.len() > 1 && (is_metered || policy.backends.iter().any(|listed| listed.is_local)) {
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
            let scarcity = |replica: &Replica| {
                is_metered.then(|| {
                    let left = self.budget_left(replica.backend, cost(Operation::Get, bytes));
                    (left.is_in_last_quarter(), left.is_ahead)
                })
            };
            // The bits of non-negative floats sort like their values. Both sorts are stable.
            replicas.sort_by_cached_key(|replica| {
                (
                    is_offsite(replica),
                    price(replica).to_bits(),
                    scarcity(replica),
                    is_remote(replica),
                )
            });
            node_planner::read_order(replicas, |id| Health {
                latency: None,
                ..self.health(id)
            });
        }
    }

    /// See [`Account::left_after`]. An unattached backend counts as unlimited.
    pub(crate) fn budget_left(&self, id: BackendId, cost: Counts) -> BudgetLeft {
        self.account(id)
            .map_or(BudgetLeft::UNLIMITED, |account| account.left_after(cost))
    }

    /// Whether a backend is attached, and its budgets seem to cover work that is required or was requested.
    pub fn affords(&self, id: BackendId, cost: Counts) -> bool {
        self.account(id).is_some_and(|account| account.affords(cost))
    }

    /// Whether an automatic retry leaves the last quarter of the budgets that it draws on.
    pub(crate) fn affords_retry(&self, id: BackendId, cost: Counts) -> bool {
        !self.budget_left(id, cost).is_in_last_quarter()
    }

    /// Whether optional work fits a backend's budgets and its `housekeeping.share`.
    pub(crate) fn affords_housekeeping(&self, id: BackendId, cost: Counts) -> bool {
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
        self.put_cost(id, bytes)
            .is_none_or(|(account, cost)| account.affords(cost))
    }

    /// Whether a budget is too far spent for a client's put. Notes no refusal.
    pub fn is_spent_for_put(&self, id: BackendId, bytes: u64) -> bool {
        self.put_cost(id, bytes)
            .is_some_and(|(account, cost)| account.is_spent_for(cost))
    }

    fn put_cost(&self, id: BackendId, bytes: u64) -> Option<(Arc<Account>, Counts)> {
        self.write_cost(id, bytes, [Counts::default(), cost(Operation::Head, 0)])
    }

    /// Like [`affords_put`](Self::affords_put) for a job's copy, which is confirmed by a HEAD or by reading it back.
    pub(crate) fn affords_copy(&self, id: BackendId, bytes: u64) -> bool {
        self.write_cost(id, bytes, [cost(Operation::Head, 0), cost(Operation::Get, bytes)])
            .is_none_or(|(account, cost)| account.affords(cost))
    }

    /// The account of an attached backend, and the cost of a write with its confirmation.
    fn write_cost(
        &self,
        id: BackendId,
        bytes: u64,
        [with_evidence, without]: [Counts; 2],
    ) -> Option<(Arc<Account>, Counts)> {
        let attached = self.get(id)?;
        let has_evidence = attached.backend.capabilities().evidence != EvidenceSupport::None;
        let confirmation = if has_evidence { with_evidence } else { without };
        let account = self.usage().account(attached.backend.name());
        Some((account, cost(Operation::Put, bytes) + confirmation))
    }

    /// The backends that are attached but down on this node. An emptied backend fails no request and
    /// produces no suspect replicas, so this is the only way for the leader to learn of it.
    pub(crate) fn failing(&self) -> Vec<BackendId> {
        let all = self.all().into_iter();
        all.filter(|attached| !self.is_usable(attached.id))
            .map(|attached| attached.id)
            .collect()
    }

    /// The consecutive failures of each backend whose circuit is open, by id.
    pub(crate) fn open_circuits(&self) -> BTreeMap<u32, u32> {
        let all = self.all().into_iter();
        all.filter_map(|attached| Some((attached.id.0, attached.circuit.failures_if_open()?)))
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
        Ok(self.survey(tables)?.iter().map(BackendView::candidate).collect())
    }
}
