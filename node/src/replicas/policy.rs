//! The cluster settings that control replica placement.

use node_planner::Domain;
use raft_types::BackendName;

use crate::config::{BackendKind, BreakerSettings, ClusterSettings, ReplicationSettings, RoutingStrategy};

/// How the backends are used. Replaced as a whole while the node runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct StoragePolicy {
    pub(crate) routing: RoutingStrategy,
    pub(crate) replication: ReplicationSettings,
    pub(crate) breaker: BreakerSettings,
    /// In the order of the settings. One that is not among them takes no writes.
    pub(crate) backends: Vec<ListedBackend>,
}

/// A backend that the settings name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ListedBackend {
    pub(crate) name: BackendName,
    /// Its failure domain, unless it is one of its own.
    pub(crate) domain: Option<String>,
    /// The server of its endpoint, where it has one.
    pub(crate) host: Option<String>,
}

impl StoragePolicy {
    pub(crate) fn of(settings: &ClusterSettings) -> Self {
        let backends = settings.backends.iter().map(|backend| ListedBackend {
            name: backend.name.clone(),
            domain: backend.domain.clone(),
            host: match &backend.kind {
                BackendKind::S3(options) => Some(options.endpoint.host().to_owned()),
                BackendKind::Fs { .. } | BackendKind::Memory => None,
            },
        });
        Self {
            routing: settings.routing,
            replication: settings.replication,
            breaker: settings.breaker,
            backends: backends.collect(),
        }
    }

    /// The rank of a listed backend, and its domain, which is numbered by the rank of its first member.
    pub(super) fn locate(&self, name: &BackendName) -> Option<(u32, Domain)> {
        let ranked = || (0..).zip(&self.backends);
        let (rank, listed) = ranked().find(|(_, listed)| listed.name == *name)?;
        let first = ranked().find(|(_, other)| other.domain.is_some() && other.domain == listed.domain);
        Some((rank, Domain(first.map_or(rank, |(first, _)| first))))
    }
}
