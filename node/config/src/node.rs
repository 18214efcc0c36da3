//! Node-local configuration: listeners, TLS, directories, logging and secrets.

use std::path::PathBuf;

use raft_types::NodeName;

use super::backend_secrets::BackendSecrets;
use super::forms::ListenAddr;
use super::master_key::MasterKeySource;
use super::{ClusterConfig, LoggingConfig, MetadataConfig, ServerConfig};

/// The node-local part of a configuration.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Name of this node.
    pub name: NodeName,
    /// Folder of the metadata; absolute.
    pub data_dir: PathBuf,
    /// Their snapshots and their log.
    pub metadata: MetadataConfig,
    /// The S3 listener.
    pub server: ServerConfig,
    /// Where metrics are served; `None` when they are not.
    pub metrics: Option<MetricsConfig>,
    /// Log lines.
    pub logging: LoggingConfig,
    /// Where the master key comes from; always there when encryption is on.
    pub master_key: Option<MasterKeySource>,
    /// What it signs requests to providers with.
    pub backend_secrets: BackendSecrets,
    /// Its peers; `None` for a cluster of one that listens to no other.
    pub cluster: Option<ClusterConfig>,
}

impl NodeConfig {
    /// Reserved bucket names: the S3 listener serves `/NAME` itself.
    #[must_use]
    pub fn reserved_bucket_names(&self) -> Vec<String> {
        super::build::reserved_names(self.metrics.as_ref())
    }
}

/// How an unsigned `GET /` is answered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RootAnswer {
    /// As S3 does, with an error.
    S3,
    /// With 200, for health checks that can ask nothing else.
    Health,
}

/// A version of TLS.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// The versions of HTTP that a listener speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HttpProtocols {
    /// HTTP/1.1 only.
    Http1,
    /// HTTP/1.1, and HTTP/2 where the client chooses it in the TLS handshake.
    Http1AndHttp2,
}

/// Where metrics are served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MetricsConfig {
    /// A listener of their own; without it they are on the S3 listener.
    pub address: Option<ListenAddr>,
    /// Their path.
    pub path: String,
}

/// Severity of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// Everything, that of libraries included.
    Trace,
    /// What helps to find a mistake.
    Debug,
    /// One line per request, and what changes.
    Info,
    /// What will need somebody.
    Warn,
    /// What failed.
    Error,
}

/// Form of a log line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// One JSON object per line.
    Json,
    /// For people.
    Text,
}
