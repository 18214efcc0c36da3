//! Node-local configuration: listeners, TLS, directories, logging and secrets.

use std::path::PathBuf;
use std::time::Duration;

use node_common::UsageFlush;
use raft_types::NodeName;

use crate::settings::master_key::{MasterKeySource, VaultConfig};
use crate::values::backend_secrets::BackendSecrets;
use crate::values::forms::ListenAddr;
use crate::{
    ClusterConfig, ConsoleConfig, LoggingConfig, MetadataConfig, RequestLimits, ServerConfig, WebsiteConfig,
};

/// First path segments that the S3 listener reserves for its own endpoints.
const RESERVED: [&str; 3] = ["health", "admin", "ui"];

/// The node-local part of a configuration.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Name of this node.
    pub name: NodeName,
    /// Absolute path of the metadata directory.
    pub data_dir: PathBuf,
    /// Metadata snapshots and Raft log retention.
    pub metadata: MetadataConfig,
    /// The S3 listener.
    pub server: ServerConfig,
    /// The metrics endpoint; `None` if metrics are disabled.
    pub metrics: Option<MetricsConfig>,
    /// Log level and format.
    pub logging: LoggingConfig,
    /// The buckets that are passed through to a provider account.
    pub pass_through: Option<crate::PassThroughConfig>,
    /// Trace export.
    pub tracing: crate::TracingConfig,
    /// Which names chosen by users appear in logs, traces and metrics.
    pub request_labels: RequestLabels,
    /// Source of the master key. If encryption is enabled, this or `vault` is set.
    pub master_key: Option<MasterKeySource>,
    /// Sources of earlier master keys.
    pub previous_keys: Vec<MasterKeySource>,
    /// The Vault Transit key.
    pub vault: Option<VaultConfig>,
    /// The age at which a bucket key is replaced.
    pub rotate_every: Option<Duration>,
    /// The token of the HTTP admin API; `None` if the API is off.
    pub admin_token: Option<crate::Secret>,
    /// Where that API is served, if not on the S3 listener.
    pub admin_api_addr: Option<crate::ListenAddr>,
    /// The read cache.
    pub cache: crate::CacheConfig,
    /// The web console.
    pub console: ConsoleConfig,
    /// The listener for static websites.
    pub website: WebsiteConfig,
    /// Credentials for the S3 backends.
    pub backend_secrets: BackendSecrets,
    /// Cluster membership; `None` for a single node without a peer listener.
    pub cluster: Option<ClusterConfig>,
    /// Rate limit and admission control.
    pub limits: RequestLimits,
    /// How often usage is reported.
    pub usage_flush: UsageFlush,
    /// For how long reads are served without a quorum; `None` if they are not.
    pub max_staleness: Option<Duration>,
    /// Whether the file has the `database` section of s3-orchestrator.
    pub has_database: bool,
    /// The stores of migrations and exports.
    pub remotes: std::collections::BTreeMap<raft_types::BackendName, Remote>,
    /// Automatic metadata backups.
    pub backup: crate::BackupConfig,
    /// How often imports are repeated.
    pub reconcile_every: Option<Duration>,
    /// `garbage.cold_start_wait`.
    pub cold_start_wait: Option<Duration>,
}

/// A store to migrate from or export to.
#[derive(Clone, Debug)]
pub enum Remote {
    /// A directory.
    Directory(PathBuf),
    /// A bucket at an S3 endpoint.
    S3(Box<node_backend::s3::S3Options>, node_backend::s3::AccessKey),
}

impl NodeConfig {
    /// `cluster.gateway_prefix`.
    pub fn gateway_prefix(&self) -> Option<&str> {
        self.cluster.as_ref()?.gateway_prefix.as_deref()
    }

    /// Whether this node is a gateway. The other nodes have `cluster.gateway_prefix` too.
    pub fn is_gateway(&self) -> bool {
        self.gateway_prefix()
            .is_some_and(|prefix| self.name.as_str().starts_with(prefix))
    }

    /// Whether there is a key to encrypt with.
    pub fn has_master_key(&self) -> bool {
        self.master_key.is_some() || self.vault.is_some()
    }

    /// Reserved bucket names: the S3 listener serves `/NAME` itself.
    #[must_use]
    pub fn reserved_bucket_names(&self) -> Vec<String> {
        reserved_names(self.metrics.as_ref(), &self.console)
    }
}

/// The metrics endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsConfig {
    /// Address of a separate listener; `None` to use the S3 listener.
    pub address: Option<ListenAddr>,
    /// URL path.
    pub path: String,
}

/// Which names chosen by users appear in logs, traces and metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequestLabels {
    /// Whether logs and traces have object keys.
    pub object_keys: bool,
    /// Whether metrics are labelled by bucket.
    pub bucket: bool,
    /// Whether metrics are labelled by user.
    pub user: bool,
    /// The maximum number of combinations of the two.
    pub max_sets: usize,
}

/// Bucket names that would collide with the S3 listener's own endpoints.
pub(crate) fn reserved_names(metrics: Option<&MetricsConfig>, console: &ConsoleConfig) -> Vec<String> {
    let shared = metrics
        .filter(|metrics| metrics.address.is_none())
        .map(|metrics| first_segment(&metrics.path));
    RESERVED
        .iter()
        .copied()
        .chain([shared.unwrap_or("metrics")])
        .chain(
            Some(first_segment(&console.path))
                .filter(|name| console.enabled && console.listen_addr.is_none() && !RESERVED.contains(name)),
        )
        .map(str::to_owned)
        .collect()
}

pub(crate) fn first_segment(path: &str) -> &str {
    path.trim_start_matches('/').split('/').next().unwrap_or_default()
}
