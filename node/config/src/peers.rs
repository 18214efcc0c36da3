//! Typed form of the `cluster` section: peers, their addresses and certificates.

use std::path::PathBuf;

use raft_types::NodeName;

use super::ClusterConfig;
use super::secret::Secret;

/// How a node joins a cluster that is there.
#[derive(Clone, Debug)]
pub struct JoinConfig {
    /// What lets it in.
    pub token: TokenSource,
    /// Where nodes of the cluster are reached, `host:port` each.
    pub addresses: Vec<String>,
}

/// How a node finds its cluster under a scheduler.
#[derive(Clone, Debug)]
pub struct DiscoveryConfig {
    /// The node that creates the cluster.
    pub founder: NodeName,
    /// Lists the addresses of other nodes.
    pub addresses_file: PathBuf,
}

/// Where the token stands.
#[derive(Clone, Debug)]
pub enum TokenSource {
    /// In the configuration.
    Text(Secret),
    /// In a file, which is read when the token is needed.
    File(PathBuf),
}

/// A node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerConfig {
    /// Its name.
    pub name: NodeName,
    /// Where it is reached, `host:port`.
    pub addr: String,
}

impl ClusterConfig {
    /// Whether the cluster begins with more nodes than this one.
    #[must_use]
    pub fn has_several_nodes(&self) -> bool {
        self.peers.len() > 1
    }
}
