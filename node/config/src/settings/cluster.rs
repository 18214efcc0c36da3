//! Cluster-wide settings, which must be the same on every node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use node_backend::KeyPrefix;
use node_backend::breaker::BreakerSettings;
use node_common::{
    AutomationSettings, BackgroundSettings, BucketOverrides, BudgetSettings, ClassSettings,
    CompressionPolicy, MaintenanceSettings, ReplicationSettings, Shortage,
};
use node_planner::RoutingStrategy;
use raft_types::commands::DeclaredBucket;
use raft_types::{BackendName, BucketName, Feature};

use crate::render::kit::KitSelections;
use crate::render::statement::Statement;
use crate::settings::old_formats::v0_7::FormerSettings;
use crate::values::storage::{BackendKind, Sharing};
use crate::{
    BackendSettings, BucketSettings, EncryptionSettings, GarbageSettings, SessionSettings, UploadSettings,
    UserSettings,
};

/// Owner of the buckets that the configuration names. No user may bear this name, since it would own
/// all of them.
pub const OPERATOR: &str = node_common::OPERATOR;

/// The node of a replaced disk. The successor may have the same node name and path, and must not be mistaken for it.
pub const NO_NODE: &str = "replaced.invalid";

/// The cluster-wide part of a configuration. It has private fields, so it can gain public ones.
#[derive(Clone, Debug)]
pub struct ClusterSettings {
    /// The region that signatures must name; any when `None`.
    pub region: Option<String>,
    /// Domain of virtual-hosted requests, in lower case.
    pub domain: Option<String>,
    /// Most bytes of one PUT or part.
    pub max_object_size: u64,
    /// Longest time that a request to a backend may go without progress.
    pub backend_timeout: Duration,
    /// Buckets that exist from the first start on.
    pub buckets: Vec<BucketSettings>,
    /// Users.
    pub users: Vec<UserSettings>,
    /// Backends, at least one, in the order of the file.
    pub backends: Vec<BackendSettings>,
    /// Which backend a new object goes to.
    pub routing: RoutingStrategy,
    /// Encryption of what goes to a backend.
    pub encryption: EncryptionSettings,
    /// Replication.
    pub replication: ReplicationSettings,
    /// The circuit breaker of the backends.
    pub breaker: BreakerSettings,
    /// When unreferenced data is deleted.
    pub garbage: GarbageSettings,
    /// When the session of an unresponsive node is fenced.
    pub sessions: SessionSettings,
    /// Multipart uploads.
    pub uploads: UploadSettings,
    /// Budgets, billing months and prices of every backend.
    pub budgets: BTreeMap<BackendName, BudgetSettings>,
    /// The providers that may charge for downloads.
    pub billed_egress: BTreeSet<BackendName>,
    /// The backends with both `price.storage_gb` and `price.egress_gb`.
    pub unit_priced: BTreeSet<BackendName>,
    /// The providers with the profile `minio` or `garage`.
    pub self_hosted: BTreeSet<BackendName>,
    /// The currency, and the most that a month should cost.
    pub cost: node_common::CostSettings,
    /// The size of the read cache on each node.
    pub cache: node_common::CacheSize,
    /// The `max_object_size` of the backends that have one.
    pub size_limits: BTreeMap<BackendName, u64>,
    /// The buckets that differ from the defaults.
    pub bucket_policies: BTreeMap<BucketName, BucketOverrides>,
    /// Rebalancing, scrubbing and expiry of uploads.
    pub maintenance: MaintenanceSettings,
    /// Where alerts and the heartbeat go; `None` if they are off.
    pub alerts: Option<node_common::alerts::AlertSettings>,
    /// Lifecycle rules and notifications.
    pub automation: AutomationSettings,
    /// Whether public access is blocked for every bucket.
    pub blocks_public_access: bool,
    /// The space to keep free on each file system; `None` for the default.
    pub disk_reserve: Option<u64>,
    /// The pace of background work.
    pub background: BackgroundSettings,
    /// Lost node disks, each with the backend that takes its place.
    pub replaced: BTreeMap<BackendName, BackendName>,
    /// The provider credentials that are part of the settings.
    pub credentials: crate::BackendSecrets,
    /// The configuration file that these settings were loaded from; empty for settings from the cluster.
    pub file: Arc<crate::FileSource>,
    /// The buckets whose versioning or documents are declared.
    pub declared_buckets: Vec<DeclaredBucket>,
    /// The limits of the access keys that have any.
    pub key_scopes: BTreeMap<String, crate::KeyScope>,
    /// The issuers and roles of single sign-on.
    pub oidc: crate::OidcSettings,
    /// The storage classes.
    pub classes: ClassSettings,
    /// The compression of each bucket.
    pub compression: CompressionPolicy,
    /// The targets of replication and notification rules.
    pub targets: Vec<node_common::targets::Target>,
    /// The machines and zones that a write must reach.
    pub min_spread: node_common::MinSpread,
    /// The backend with an extra copy of every object.
    pub offsite: Option<BackendName>,
    /// The history window of buckets without their own; zero if there is none.
    pub history_window: Duration,
    /// The storage class of new replicas at each provider that has one.
    pub provider_classes: BTreeMap<BackendName, String>,
    /// The warnings of `config check` about these keys. Empty for the settings of a node's own file.
    pub warnings: Vec<String>,
    /// The features that are needed because a key is present, each with that key.
    pub(crate) feature_keys: Vec<(Feature, String)>,
    pub(crate) statement: Statement,
    pub(crate) kit_statements: KitSelections<Statement>,
    pub(crate) document: Statement,
    /// What differs below `Feature::DefaultProtection`; `None` if these settings are in that form.
    pub(crate) former: Option<Arc<FormerSettings>>,
}

impl BackendSettings {
    /// Whether all nodes see the same data on this backend.
    #[must_use]
    pub fn is_shared(&self) -> bool {
        match &self.kind {
            BackendKind::Fs { sharing, .. } => *sharing == Sharing::Shared,
            BackendKind::S3(_) | BackendKind::Node { .. } => true,
            BackendKind::Memory => false,
        }
    }

    /// The node that serves it, if it is a node's disk.
    pub fn node(&self) -> Option<&raft_types::NodeName> {
        if let BackendKind::Node { node, .. } = &self.kind {
            Some(node)
        } else {
            None
        }
    }

    /// Its failure domain; `None` if it is alone in one.
    pub fn failure_domain(&self) -> Option<String> {
        let of_node = || self.node().map(|node| format!("node {node}"));
        self.domain.clone().or_else(of_node)
    }

    /// The prefix of every key that Holdfast writes to this backend.
    #[must_use]
    pub fn prefix(&self) -> KeyPrefix {
        match &self.kind {
            BackendKind::S3(options) => options.prefix.clone(),
            BackendKind::Fs { .. } | BackendKind::Memory | BackendKind::Node { .. } => KeyPrefix::root(),
        }
    }
}

impl ClusterSettings {
    /// The largest replication factor of any bucket or storage class.
    pub fn largest_factor(&self) -> u32 {
        let own = self.bucket_policies.values().filter_map(|policy| policy.factor);
        let of_classes = self.classes.defined.values().filter_map(|class| class.factor);
        own.chain(of_classes).fold(self.replication.factor, u32::max)
    }

    /// The features that must be enabled, because earlier releases reject these settings.
    pub fn required_features(&self) -> Vec<Feature> {
        self.feature_causes()
            .into_iter()
            .map(|(feature, _)| feature)
            .collect()
    }

    /// Each required feature once, with the first key that needs it. The lowest levels come first.
    pub fn feature_causes(&self) -> Vec<(Feature, &str)> {
        let any_backend = |test: fn(&BackendSettings) -> bool| self.backends.iter().any(test);
        let is_spread = self.routing == RoutingStrategy::Spread && self.backends.len() > 1;
        let by_value = [
            (Feature::Copies, "replication.factor", self.replication.factor > 1),
            (
                Feature::Copies,
                "replication.write_copies_strict",
                self.replication.shortage == Shortage::Refused,
            ),
            (Feature::Copies, "routing_strategy", is_spread),
            (
                Feature::Copies,
                "backends[].domain",
                any_backend(|backend| backend.domain.is_some()),
            ),
            (
                Feature::Quotas,
                "backends[].quota_bytes",
                any_backend(|backend| backend.quota.is_some()),
            ),
            (
                Feature::S3Backends,
                "backends[].endpoint",
                any_backend(|backend| matches!(backend.kind, BackendKind::S3(_))),
            ),
            (
                Feature::NodeDisks,
                "backends[].node",
                any_backend(|backend| backend.node().is_some()),
            ),
            (
                Feature::ManagedSettings,
                "backends[].secret_access_key",
                !self.credentials.is_empty(),
            ),
            (
                Feature::Declarations,
                "the actions, scopes or prefix of an access key",
                !self.key_scopes.is_empty(),
            ),
        ];
        let by_value = by_value
            .into_iter()
            .filter_map(|(feature, key, is_used)| is_used.then_some((feature, key)));
        let by_presence = self
            .feature_keys
            .iter()
            .map(|(feature, key)| (*feature, key.as_str()));
        let mut causes: Vec<(Feature, &str)> = Vec::new();
        for (feature, key) in by_value.chain(by_presence) {
            if causes.iter().all(|(known, _)| *known != feature) {
                causes.push((feature, key));
            }
        }
        causes.sort_by_key(|(feature, _)| feature.since());
        causes
    }

    /// The backends that have a quota, with it.
    pub fn quotas(&self) -> BTreeMap<BackendName, u64> {
        self.backends
            .iter()
            .filter_map(|backend| Some((backend.name.clone(), backend.quota?)))
            .collect()
    }

    /// Applies `mac` to all non-default values. They include secrets, so it must be keyed with a cluster secret.
    /// A key that a later release adds changes the result only once it is set.
    pub fn fingerprint(&self, mac: impl FnOnce(&[u8]) -> [u8; 32]) -> Fingerprint {
        Fingerprint(mac(self.statement.0.as_slice()))
    }

    /// The [fingerprints](Self::fingerprint) of the settings that a recovery kit depends on. They are the same at every
    /// feature level.
    pub fn kit_fingerprints(&self, mac: impl Fn(&[u8]) -> [u8; 32]) -> KitSelections<Fingerprint> {
        self.kit_statements
            .map(|statement| Fingerprint(mac(statement.0.as_slice())))
    }
}

/// See [`ClusterSettings::fingerprint`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fingerprint(pub [u8; 32]);
