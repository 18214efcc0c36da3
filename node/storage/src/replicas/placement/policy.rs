//! The cluster settings that control replica placement.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use node_backend::breaker::BreakerSettings;
use node_common::{
    AutomationSettings, BucketOverrides, BudgetSettings, ClassSettings, CompressionPolicy,
    MaintenanceSettings, ReplicationSettings,
};
use node_planner::{FailureDomain, RoutingStrategy, UnitPrices};
use raft_types::records::BackendRecord;
use raft_types::{BackendName, BucketName, NodeName};

/// The policy for using the backends. Replaced as a whole at run time.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StoragePolicy {
    pub routing: RoutingStrategy,
    pub replication: ReplicationSettings,
    pub breaker: BreakerSettings,
    pub maintenance: MaintenanceSettings,
    pub alerts: Option<node_common::alerts::AlertSettings>,
    pub automation: AutomationSettings,
    pub targets: Vec<node_common::targets::Target>,
    pub budgets: BTreeMap<BackendName, BudgetSettings>,
    /// The providers that may charge for downloads.
    pub billed_egress: BTreeSet<BackendName>,
    /// The providers with the profile `minio` or `garage`.
    pub self_hosted: BTreeSet<BackendName>,
    pub cost: node_common::CostSettings,
    /// The size of the read cache on each node.
    pub cache: node_common::CacheSize,
    /// The `max_object_size` of the backends that have one.
    pub size_limits: BTreeMap<BackendName, u64>,
    /// Only the buckets that differ from the defaults.
    pub buckets: BTreeMap<BucketName, BucketOverrides>,
    pub classes: ClassSettings,
    pub compression: CompressionPolicy,
    /// The default history window; zero if there is none.
    pub history_window: Duration,
    /// The backends in configured order. Unlisted backends receive no writes.
    pub backends: Vec<ListedBackend>,
}

/// A backend listed in the settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedBackend {
    pub name: BackendName,
    /// The failure domain. `None` puts the backend in a domain of its own.
    pub domain: Option<String>,
    /// The endpoint's host, for remote backends.
    pub host: Option<String>,
    /// Whether it is a bucket at a provider, where failed writes are worth retrying.
    pub is_provider: bool,
    /// Whether it is a provider or a shared directory, which are not lost together with a machine.
    pub outlives_machines: bool,
    /// Whether it is a disk of this node.
    pub is_local: bool,
    /// The owner, if it is a node disk.
    pub node: Option<NodeName>,
}

impl ListedBackend {
    /// The `domain` of the backend that `replication.offsite` names. No file can spell it.
    pub const OFFSITE: &str = "\0offsite";
}

impl StoragePolicy {
    /// Whether the backend holds an extra copy of everything, and no ordinary replicas.
    pub fn is_offsite(&self, name: &BackendName) -> bool {
        self.backends
            .iter()
            .any(|listed| listed.domain.as_deref() == Some(ListedBackend::OFFSITE) && listed.name == *name)
    }

    /// Whether the backend is a disk that one node owns.
    pub fn is_node_disk(&self, name: &BackendName) -> bool {
        self.backends
            .iter()
            .any(|listed| listed.node.is_some() && listed.name == *name)
    }

    /// Whether the backend is a node disk or an `fs` backend.
    pub fn is_directory(&self, row: &BackendRecord) -> bool {
        row.kind == "fs" || self.is_node_disk(&row.name)
    }

    /// Whether the backend is a provider or a shared directory.
    pub fn outlives_machines(&self, name: &BackendName) -> bool {
        self.backends
            .iter()
            .any(|listed| listed.outlives_machines && listed.name == *name)
    }

    pub(crate) fn is_local(&self, name: &BackendName) -> bool {
        self.backends
            .iter()
            .any(|listed| listed.is_local && listed.name == *name)
    }

    pub(crate) fn providers(&self) -> impl Iterator<Item = &BackendName> {
        self.backends
            .iter()
            .filter(|listed| listed.is_provider)
            .map(|listed| &listed.name)
    }

    /// The prices by which `cheapest` ranks a backend. One without prices counts as free.
    pub(crate) fn unit_prices(&self, name: &BackendName) -> UnitPrices {
        let price = self.budgets.get(name).and_then(|budget| budget.price);
        let price = price.unwrap_or_default();
        UnitPrices::new(price.egress_gb, price.storage_gb)
    }

    /// The rank and failure domain of a listed backend. A domain's number is the rank of its first member.
    pub fn locate(&self, name: &BackendName) -> Option<(u32, FailureDomain)> {
        let ranked = || (0..).zip(&self.backends);
        let (rank, listed) = ranked().find(|(_, listed)| listed.name == *name)?;
        let shares_domain = |other: &ListedBackend| other.domain.is_some() && other.domain == listed.domain;
        let first = ranked().find(|(_, other)| shares_domain(other));
        // Backends of one domain without a node count as one machine.
        let machine = ranked()
            .find(|(_, other)| other.node == listed.node && (other.node.is_some() || shares_domain(other)));
        let number = |found: Option<(u32, _)>| found.map_or(rank, |(first, _)| first);
        if self.is_offsite(name) {
            return Some((rank, FailureDomain::OFFSITE));
        }
        let domain = FailureDomain {
            zone: number(first),
            machine: number(machine),
        };
        Some((rank, domain))
    }
}
