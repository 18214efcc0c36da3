//! Cluster-wide settings, which must be the same on every node.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use node_backend::KeyPrefix;
use node_backend::breaker::BreakerSettings;
use node_backend::s3::S3Options;
use node_common::{
    AutomationSettings, BackgroundSettings, BucketOverrides, BudgetSettings, ClassSettings,
    CompressionPolicy, MaintenanceSettings, ReplicationSettings, Shortage,
};
use node_planner::RoutingStrategy;
use raft_types::commands::DeclaredBucket;
use raft_types::{BackendName, BucketName, Feature, FeatureV2};
use zeroize::Zeroizing;

use super::secret::Secret;
use super::{
    BackendSettings, BucketSettings, EncryptionSettings, GarbageSettings, SessionSettings, UploadSettings,
    UserSettings,
};

/// Owner of the buckets that the configuration names. No user may bear this name, since it would own
/// all of them.
pub const OPERATOR: &str = node_common::OPERATOR;

/// The node of a replaced disk. The successor may have the same node name and path, and must not be mistaken for it.
#[doc(hidden)]
pub const NO_NODE: &str = "replaced.invalid";

/// The cluster-wide part of a configuration.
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
    /// Copies.
    pub replication: ReplicationSettings,
    /// When a failing backend is left alone.
    pub breaker: BreakerSettings,
    /// When dead bytes are deleted.
    pub garbage: GarbageSettings,
    /// When what a silent node left is given up.
    pub sessions: SessionSettings,
    /// Multipart uploads.
    pub uploads: UploadSettings,
    /// Budgets, billing months and prices of every backend.
    pub budgets: BTreeMap<BackendName, BudgetSettings>,
    /// The buckets that differ from the defaults.
    pub bucket_policies: BTreeMap<BucketName, BucketOverrides>,
    /// Rebalancing, scrubbing and expiry of uploads.
    pub maintenance: MaintenanceSettings,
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
    #[doc(hidden)]
    pub file: Arc<crate::FileSource>,
    /// The buckets whose versioning or documents are declared.
    #[doc(hidden)]
    pub declared_buckets: Vec<DeclaredBucket>,
    /// The limits of the access keys that have any.
    #[doc(hidden)]
    pub key_scopes: BTreeMap<String, crate::KeyScope>,
    /// The issuers and roles of single sign-on.
    #[doc(hidden)]
    pub oidc: crate::OidcSettings,
    /// The storage classes.
    #[doc(hidden)]
    pub classes: ClassSettings,
    /// The compression of each bucket.
    #[doc(hidden)]
    pub compression: CompressionPolicy,
    /// The machines and zones that a write must reach.
    pub min_spread: node_common::MinSpread,
    /// The backend with an extra copy of every object.
    pub offsite: Option<BackendName>,
    /// The storage class of new replicas at each provider that has one.
    pub provider_classes: BTreeMap<BackendName, String>,
    /// The warnings of `config check` about these keys. Empty for the settings of a node's own file.
    #[doc(hidden)]
    pub warnings: Vec<String>,
    pub(super) has_oidc_keys: bool,
    pub(super) has_declaration_keys: bool,
    pub(super) has_level_6_keys: bool,
    /// Features that are needed because a key is present, whatever its value.
    pub(super) features: Vec<Feature>,
    pub(super) features_v2: Vec<FeatureV2>,
    pub(super) statement: Statement,
    pub(super) document: Statement,
}

/// An access key with its secret.
#[derive(Clone, Debug)]
pub struct CredentialSettings {
    /// The access key, public.
    pub access_key_id: String,
    /// The secret that signs.
    pub secret_access_key: Secret,
}

/// The buckets that a user may use, whoever owns them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AllowedBuckets {
    /// Every bucket.
    All,
    /// These.
    Named(Vec<BucketName>),
}

/// Whether a user may create buckets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BucketCreation {
    /// It may, and owns what it creates.
    Allowed,
    /// It may not.
    Denied,
}

impl BackendSettings {
    /// Whether every node of a cluster sees the same there.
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
    #[doc(hidden)]
    pub fn failure_domain(&self) -> Option<String> {
        let of_node = || self.node().map(|node| format!("node {node}"));
        self.domain.clone().or_else(of_node)
    }

    /// What stands before every key of ours there.
    #[must_use]
    pub fn prefix(&self) -> KeyPrefix {
        match &self.kind {
            BackendKind::S3(options) => options.prefix.clone(),
            BackendKind::Fs { .. } | BackendKind::Memory | BackendKind::Node { .. } => KeyPrefix::root(),
        }
    }
}

/// The `type` key of a backend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum BackendType {
    Fs,
    S3,
    Memory,
    Node,
}

/// The kinds of backends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BackendKind {
    /// A directory.
    Fs {
        /// The directory; absolute.
        path: PathBuf,
        /// Who sees it.
        sharing: Sharing,
    },
    /// A bucket at a provider.
    S3(Box<S3Options>),
    /// Memory of the process; for tests.
    Memory,
    /// A directory of one node, which serves it to the others.
    Node {
        /// The node.
        node: raft_types::NodeName,
        /// The directory there; absolute.
        path: PathBuf,
    },
}

/// Who sees the directory of an `fs` backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sharing {
    /// Every node.
    Shared,
    /// This node alone.
    NodeLocal,
}

/// Whether encryption is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EncryptionMode {
    /// Everything is encrypted; there is a master key.
    On,
    /// Nothing is.
    Off,
}

impl ClusterSettings {
    /// The largest replication factor of any bucket or storage class.
    pub fn largest_factor(&self) -> u32 {
        let own = self.bucket_policies.values().filter_map(|policy| policy.factor);
        let of_classes = self.classes.defined.values().filter_map(|class| class.factor);
        own.chain(of_classes).fold(self.replication.factor, u32::max)
    }

    /// What the feature level must have switched on, because earlier releases refuse such settings.
    pub fn features(&self) -> Vec<Feature> {
        let copies = self.replication.factor > 1
            || self.replication.shortage == Shortage::Refused
            || (self.routing == RoutingStrategy::Spread && self.backends.len() > 1)
            || self.backends.iter().any(|backend| backend.domain.is_some());
        let mut features = Vec::new();
        features.extend(copies.then_some(Feature::Copies));
        features.extend((!self.quotas().is_empty()).then_some(Feature::Quotas));
        let is_s3 = |backend: &BackendSettings| matches!(backend.kind, BackendKind::S3(_));
        features.extend(self.backends.iter().any(is_s3).then_some(Feature::S3Backends));
        features.extend(
            self.backends
                .iter()
                .find_map(BackendSettings::node)
                .map(|_| Feature::NodeDisks),
        );
        features.extend(&self.features);
        features
    }

    /// Like [`features`](Self::features), from level 6 on.
    pub fn features_v2(&self) -> Vec<FeatureV2> {
        let is_needed = self.has_level_6_keys || !self.credentials.is_empty();
        let declares = self.has_declaration_keys || !self.key_scopes.is_empty();
        let mut features = Vec::from_iter(is_needed.then_some(FeatureV2::ManagedSettings));
        features.extend(declares.then_some(FeatureV2::Declarations));
        features.extend(self.has_oidc_keys.then_some(FeatureV2::SingleSignOn));
        features.extend(&self.features_v2);
        features
    }

    /// The backends that have a quota, with it.
    pub fn quotas(&self) -> BTreeMap<BackendName, u64> {
        self.backends
            .iter()
            .filter_map(|backend| Some((backend.name.clone(), backend.quota?)))
            .collect()
    }

    /// Tells two settings apart without telling what they are: `mac` over everything in them that is
    /// not a default, secrets included, so it must be keyed with a secret of the cluster. A key that
    /// a later version adds does not change it until somebody sets that key.
    pub fn fingerprint(&self, mac: impl FnOnce(&[u8]) -> [u8; 32]) -> Fingerprint {
        Fingerprint(mac(self.statement.0.as_slice()))
    }
}

/// See [`ClusterSettings::fingerprint`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Fingerprint(pub [u8; 32]);

/// The canonical text that a fingerprint is made from; secret.
#[derive(Clone, Default)]
pub(super) struct Statement(pub(super) Arc<Zeroizing<Vec<u8>>>);

impl fmt::Debug for Statement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Statement(..)")
    }
}
