//! The cluster settings that control replica placement.

use node_backend::breaker::BreakerSettings;
use node_common::ReplicationSettings;
use node_planner::{Domain, RoutingStrategy};
use raft_types::BackendName;

/// How the backends are used. Replaced as a whole while the node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoragePolicy {
    pub routing: RoutingStrategy,
    pub replication: ReplicationSettings,
    pub breaker: BreakerSettings,
    /// In the order of the settings. One that is not among them takes no writes.
    pub backends: Vec<ListedBackend>,
}

/// A backend that the settings name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedBackend {
    pub name: BackendName,
    /// Its failure domain, unless it is one of its own.
    pub domain: Option<String>,
    /// The server of its endpoint, where it has one.
    pub host: Option<String>,
}

impl StoragePolicy {
    /// The rank of a listed backend, and its domain, which is numbered by the rank of its first member.
    pub(super) fn locate(&self, name: &BackendName) -> Option<(u32, Domain)> {
        let ranked = || (0..).zip(&self.backends);
        let (rank, listed) = ranked().find(|(_, listed)| listed.name == *name)?;
        let first = ranked().find(|(_, other)| other.domain.is_some() && other.domain == listed.domain);
        Some((rank, Domain(first.map_or(rank, |(first, _)| first))))
    }
}
