//! The typed configuration that other crates read: a node-local and a cluster-wide part.

pub(crate) mod cluster;
pub(crate) mod console;
pub(crate) mod key_scope;
pub(crate) mod limits;
pub(crate) mod managed;
pub(crate) mod master_key;
pub(crate) mod node;
pub(crate) mod oidc;
pub(crate) mod old_formats;

use self::cluster::ClusterSettings;
use self::node::NodeConfig;

/// A whole, checked configuration.
#[derive(Clone, Debug)]
pub struct Config {
    /// The node-local part.
    pub node: NodeConfig,
    /// The cluster-wide part.
    pub cluster: ClusterSettings,
}
