//! Which backends can be read now, and how many failures a set of replicas survives.

use std::collections::BTreeMap;

use node_backend::Operation;
use node_backend::meter::cost;
use node_config::NO_NODE;
use raft::View;
use raft_machine::{Fault, queries};
use raft_types::records::{BackendRecord, NodeRecord};
use raft_types::{BackendId, NodeId, NodeName};

use crate::base::census::Layout;
use crate::base::service::{AdminService, ReceivedReport, is_recent};

/// The reachable backends.
pub(crate) struct Holders(BTreeMap<BackendId, Holder>);

#[derive(Clone)]
struct Holder {
    /// Set for a node disk.
    node: Option<NodeName>,
    /// `None` if it is a zone of its own.
    zone: Option<String>,
}

/// How many more failures make a blob unreadable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Spread {
    pub(crate) backends: usize,
    /// `usize::MAX` if it is readable without any node disk.
    pub(crate) nodes: usize,
    pub(crate) zones: usize,
}

impl Holders {
    pub(crate) fn of(
        service: &AdminService,
        rows: &[(BackendId, BackendRecord)],
        nodes: &[(NodeId, NodeRecord)],
        reports: &BTreeMap<NodeId, ReceivedReport>,
    ) -> Self {
        let configured = service
            .current_settings()
            .map(|settings| settings.backends.clone())
            .unwrap_or_default();
        let can_use = |node: NodeId, backend| {
            if node == service.agreement.node {
                return service.backends.is_usable(backend);
            }
            reports
                .get(&node)
                .is_some_and(|received| is_recent(received.age) && received.report.can_use(backend))
        };
        let mut reachable = BTreeMap::new();
        for (id, row) in rows
            .iter()
            .filter(|(_, row)| row.state.takes_replicas() && !row.is_abandoned())
        {
            let settings = configured.iter().find(|backend| backend.name == row.name);
            let owner = settings.and_then(|backend| backend.node());
            // Other nodes notice a lost disk only at their next request, so its own node decides.
            let is_reachable = match nodes.iter().find(|(_, node)| Some(&node.name) == owner) {
                Some((node, _)) => can_use(*node, *id),
                None if owner.is_some_and(|owner| owner.as_str() == NO_NODE) => false,
                None => nodes.iter().any(|(node, _)| can_use(*node, *id)),
            };
            let holder = Holder {
                node: owner.cloned(),
                zone: settings.and_then(|backend| backend.failure_domain()),
            };
            reachable.extend(is_reachable.then_some((*id, holder)));
        }
        Self(reachable)
    }

    pub(crate) fn without(&self, backends: &[BackendId]) -> Self {
        let mut others = self.0.clone();
        others.retain(|id, _| !backends.contains(id));
        Self(others)
    }

    /// Those whose budgets allow a read of their average replica. The others have lost nothing, but cannot serve now.
    pub(crate) fn within_budget(
        &self,
        service: &AdminService,
        view: &View,
        rows: &[(BackendId, BackendRecord)],
    ) -> Result<Self, Fault> {
        let mut readable = self.0.clone();
        for (id, row) in rows.iter().filter(|(id, _)| self.is_reachable(*id)) {
            let counters = queries::backend_counters(view, *id)?;
            let average = counters.stored_bytes / counters.replicas.max(1);
            let account = service.backends.usage().account(&row.name);
            if account.is_spent_for(cost(Operation::Get, average.max(1))) {
                readable.remove(id);
            }
        }
        Ok(Self(readable))
    }

    pub(crate) fn is_reachable(&self, backend: BackendId) -> bool {
        self.0.contains_key(&backend)
    }

    pub(crate) fn can_read(&self, layout: &Layout) -> bool {
        layout.fatal_failures(|backend| self.is_reachable(backend), Some) > 0
    }

    pub(crate) fn spread(&self, layout: &Layout) -> Spread {
        let is_up = |backend: BackendId| self.is_reachable(backend);
        Spread {
            backends: layout.fatal_failures(is_up, Some),
            nodes: layout.fatal_failures(is_up, |backend| self.0.get(&backend)?.node.as_ref()),
            zones: layout.fatal_failures(is_up, |backend| {
                Some(self.0.get(&backend)?.zone.as_ref().ok_or(backend))
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disks_of_one_node_fail_together_and_a_provider_with_no_node() {
        let holders = [Some("a"), Some("a"), Some("b"), None].map(|node| Holder {
            node: node.map(|name| name.parse().unwrap()),
            zone: node.map(|_| "rack".to_owned()),
        });
        let holders = Holders((1..).map(BackendId).zip(holders).collect());
        for (ids, backends, nodes, zones) in [
            ([1, 2], 2, 1, 1),
            ([1, 3], 2, 2, 1),
            ([1, 4], 2, usize::MAX, 2),
            ([1, 9], 1, 1, 1),
            ([8, 9], 0, 0, 0),
        ] {
            assert_eq!(
                holders.spread(&Layout::replicated(ids.map(BackendId).to_vec())),
                Spread {
                    backends,
                    nodes,
                    zones
                },
                "{ids:?}"
            );
        }
    }
}
