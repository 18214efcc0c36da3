//! Typed form of the `cluster` section: peers, their addresses and certificates.

use std::path::PathBuf;
use std::time::Duration;

use raft_types::NodeName;

use super::forms::ListenAddr;
use super::secret::Secret;
use crate::peers::PeerFiles;

/// The `cluster` section of a node.
#[derive(Clone, Debug)]
pub struct ClusterConfig {
    /// Name of the cluster.
    pub name: String,
    /// Where other nodes are listened to.
    pub peer_addr: ListenAddr,
    /// Where other nodes reach this one, `host:port`.
    pub advertise_addr: String,
    /// Where admins are listened to.
    pub admin_addr: ListenAddr,
    /// The nodes that found the cluster, this one among them; none where the file names none.
    pub peers: Vec<PeerConfig>,
    /// The files of this node's certificate. They were read once when the configuration was checked.
    pub tls: PeerFiles,
    /// The file of the cluster's secret; always there when there are several nodes.
    pub secret_file: Option<PathBuf>,
    /// How long a request waits for a leader.
    pub leader_wait: Duration,
    /// Up to how many nodes get a vote by themselves.
    pub voters: usize,
    /// How this node joins a cluster, unless it belongs to one.
    pub join: Option<JoinConfig>,
}

/// How a node joins a cluster that is there.
#[derive(Clone, Debug)]
pub struct JoinConfig {
    /// What lets it in.
    pub token: TokenSource,
    /// Where nodes of the cluster are reached, `host:port` each.
    pub addresses: Vec<String>,
}

/// Where the token stands.
#[derive(Clone, Debug)]
pub enum TokenSource {
    /// In the configuration.
    Text(Secret),
    /// In a file, which is read when the node joins.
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
