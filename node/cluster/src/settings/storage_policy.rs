//! Translates the cluster settings for the storage layer.

use node_config::{BackendKind, BackendSettings, ClusterSettings};
use node_storage::replicas::{ListedBackend, StoragePolicy};

/// Whether the backend is lost together with a machine.
pub fn is_disk(backend: &BackendSettings) -> bool {
    matches!(backend.kind, BackendKind::Node { .. }) || !backend.is_shared()
}

/// The storage policy that `settings` give the node `own`.
pub fn storage_policy(settings: &ClusterSettings, own: &raft_types::NodeName) -> StoragePolicy {
    let backends = settings.backends.iter().map(|backend| ListedBackend {
        name: backend.name.clone(),
        domain: if settings.offsite.as_ref() == Some(&backend.name) {
            Some(ListedBackend::OFFSITE.to_owned())
        } else {
            backend.failure_domain()
        },
        is_local: backend.node() == Some(own),
        node: backend.node().cloned(),
        is_provider: backend.kind.is_provider(),
        outlives_machines: !is_disk(backend),
        host: match &backend.kind {
            BackendKind::S3(options) => Some(options.endpoint.host().to_owned()),
            BackendKind::Fs { .. } | BackendKind::Memory | BackendKind::Node { .. } => None,
        },
    });
    StoragePolicy {
        routing: settings.routing,
        replication: settings.replication,
        breaker: settings.breaker,
        maintenance: settings.maintenance,
        alerts: settings.alerts.clone(),
        automation: settings.automation.clone(),
        targets: settings.targets.clone(),
        budgets: settings.budgets.clone(),
        billed_egress: settings.billed_egress.clone(),
        self_hosted: settings.self_hosted.clone(),
        cost: settings.cost.clone(),
        cache: settings.cache,
        size_limits: settings.size_limits.clone(),
        buckets: settings.bucket_policies.clone(),
        classes: settings.classes.clone(),
        compression: settings.compression.clone(),
        history_window: settings.history_window,
        backends: backends.collect(),
    }
}
