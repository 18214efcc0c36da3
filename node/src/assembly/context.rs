//! The state that the startup steps share once the node knows its cluster and settings.

use std::sync::Arc;

use node_backend::BodyMemory;
use node_cluster::backup::markers::MarkerKeeper;
use node_cluster::settings::agreement::Agreement;
use node_config::{ClusterSettings, NodeConfig};
use node_storage::jobs::LocalNodeStatus;
use node_storage::metadata::Metadata;
use node_storage::objects::BodyBudget;
use node_storage::replicas::Backends;
use raft_types::records::Identity;

/// The inputs of the startup steps. The sibling modules implement the steps as methods.
pub(super) struct Context<'a> {
    pub(super) local: &'a NodeConfig,
    /// The cluster settings in this node's configuration file.
    pub(super) own: &'a ClusterSettings,
    /// The cluster settings in effect.
    pub(super) settings: &'a ClusterSettings,
    pub(super) metadata: Metadata,
    pub(super) identity: Identity,
    pub(super) agreement: Arc<Agreement>,
    pub(super) backends: Arc<Backends>,
    pub(super) markers: Arc<MarkerKeeper>,
    pub(super) local_status: Arc<LocalNodeStatus>,
    pub(super) memory: BodyMemory,
    /// Divides `memory` among requests.
    pub(super) budget: BodyBudget,
}
