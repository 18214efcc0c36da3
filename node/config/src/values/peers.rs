//! Typed form of the `cluster` section: peers, their addresses and certificates.

use std::path::PathBuf;

use raft_types::NodeName;

use crate::values::secret::Secret;

/// How a node joins an existing cluster.
#[derive(Clone, Debug)]
pub struct JoinConfig {
    /// The join token.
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

/// The source of a token.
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

/// The certificate files of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerFiles {
    /// The node that the certificate must name.
    pub name: NodeName,
    /// Certificates of the authorities whose peers are trusted, at least one; two while one replaces the
    /// other.
    pub ca_file: PathBuf,
    /// The node's certificate, followed by any intermediates.
    pub cert_file: PathBuf,
    /// Its private key.
    pub key_file: PathBuf,
}
