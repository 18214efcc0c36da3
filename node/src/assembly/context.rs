//! The state that the startup steps share once the node knows its cluster and settings.

use std::sync::Arc;

use node_backend::BodyMemory;
use raft_types::records::Identity;

use crate::config::{ClusterSettings, NodeConfig};
use crate::jobs::LocalNodeStatus;
use crate::metadata::Metadata;
use crate::replicas::Backends;
use crate::settings::agreement::Agreement;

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
    pub(super) local_status: Arc<LocalNodeStatus>,
    pub(super) memory: BodyMemory,
}
