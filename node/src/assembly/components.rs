//! The last startup step: combine the started components into a [`RunningNode`].

use std::sync::Arc;

use node_admin::AdminServers;
use node_cluster::attachment::keep_attaching::KeepAttaching;
use node_cluster::attachment::stores::ConfiguredStores;
use node_cluster::backup::markers::MarkerKeeper;
use node_cluster::backup::shipper::Shipper;
use node_cluster::settings::adopted::Adopted;
use node_cluster::settings::managed::LoadedConfig;
use node_common::Failure;
use node_console::Console;
use node_storage::jobs::{BackgroundTasks, Jobs, LocalNodeStatus};
use node_storage::keys::BucketKeys;
use node_storage::metadata::Metadata;
use node_storage::replicas::{Backends, Epochs};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::digests::Digests;
use super::gauges::Gauges;
use super::inventory::Inventory;
use super::read_cache::ChunkStores;
use super::read_probe::ReadProbe;
use super::running::{Parts, RunningNode};
use crate::peering::Peers;

/// The components of a running node, except for the Raft node.
pub(super) struct NodeComponents {
    pub(super) shipper: Option<Arc<Shipper>>,
    pub(super) markers: Arc<MarkerKeeper>,
    pub(super) console: Console,
    pub(super) tasks: BackgroundTasks,
    pub(super) config: LoadedConfig,
    pub(super) stores: Arc<ConfiguredStores>,
    pub(super) chunks: ChunkStores,
    pub(super) metadata: Metadata,
    pub(super) settings: Arc<Adopted>,
    pub(super) local_status: Arc<LocalNodeStatus>,
    pub(super) backends: Arc<Backends>,
    pub(super) epochs: Arc<Epochs>,
    pub(super) keys: Arc<BucketKeys>,
    pub(super) jobs: Jobs,
    pub(super) attaching: KeepAttaching,
    pub(super) gauges: Gauges,
    pub(super) failed: watch::Receiver<Option<Failure>>,
}

impl NodeComponents {
    pub(super) fn running(self, node: raft::Node, peers: Option<Peers>, admins: AdminServers) -> RunningNode {
        let Self {
            shipper,
            markers,
            console,
            mut tasks,
            config,
            stores,
            chunks,
            metadata,
            settings,
            local_status,
            backends,
            epochs,
            keys,
            jobs,
            attaching,
            gauges,
            failed,
        } = self;
        let session_lost = jobs.session_lost();
        let admin_api = admins.http_api();
        let reads = ReadProbe::start(metadata.clone(), &mut tasks);
        let parts = Mutex::new(Some(Parts {
            shipper,
            tasks,
            chunks,
            admins,
            jobs,
            attaching,
            gauges,
            inventory: Inventory::start(&metadata),
            node,
            peers,
        }));
        RunningNode {
            markers,
            stores,
            config,
            admin_api,
            console,
            reads,
            metadata,
            settings,
            epochs,
            keys,
            local_status,
            backends,
            digests: Digests::default(),
            parts,
            fatal: failed,
            session_lost,
        }
    }
}
