//! What a node needs to reach its backends: provider credentials, and connections to other nodes.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use node_backend::disk::{DiskServer, RemoteDisk};
use node_backend::s3::ProviderClass;
use node_config::tls::credentials::PeerTls;
use node_config::tls::{CACHE_PROTOCOL, DISK_PROTOCOL, TlsError, WORK_PROTOCOL};
use node_config::{BackendKind, BackendSecrets, BackendSettings, ClusterSettings, Config, NO_NODE};
use node_server::peers::Dialer;
use node_storage::jobs::RemoteWorkers;
use node_storage::replicas::{ChunkStore, DialHome, SharedChunks};
use parking_lot::Mutex;
use raft::PeerStream;
use raft::memory::MemoryLimit;
use raft_machine::{Fault, ReadTables, queries};
use raft_types::records::{NodeRecord, VoteWish};
use raft_types::{BackendName, Feature, NodeName};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};

use crate::attachment::write_probes::WriteProbes;

/// Concurrent handshakes with one node. A peer port drops handshakes beyond its limit, and a burst of requests needs a
/// connection each.
const HANDSHAKES: usize = 8;

/// A dial stops waiting for its turn if none succeeds for this long, so that dials to a silent node do not queue up.
const HANDSHAKE_WAIT: Duration = Duration::from_secs(1);

/// The bytes of chunks that may wait for their homes in the shared cache, on the smallest node and on a large one.
/// Responses to peers may take as much again.
const SMALLEST_CHUNK_QUEUE: usize = 8 << 20;
const FULL_CHUNK_QUEUE: usize = 48 << 20;

/// The handshakes with one node.
#[derive(Debug)]
struct Handshakes {
    slots: Arc<Semaphore>,
    succeeded: AtomicU64,
}

/// Cheap to clone; clones share everything.
#[derive(Clone, Debug)]
pub struct BackendAccess {
    /// The providers' credentials.
    pub secrets: BackendSecrets,
    classes: Arc<Mutex<BTreeMap<BackendName, ProviderClass>>>,
    /// This node's name.
    pub own: NodeName,
    /// Serves this node's disks to its peers.
    pub disks: Arc<DiskServer>,
    /// Tests whether the local disks accept writes.
    pub write_probes: Arc<WriteProbes>,
    /// Accepts the leader's streams for replica copies, once the jobs have started.
    pub work_queue: Arc<OnceLock<mpsc::Sender<PeerStream>>>,
    /// `None` without a `cluster` section.
    pub tls: Option<Arc<PeerTls>>,
    /// Peer addresses from the file, and then from the metadata.
    addresses: Arc<Mutex<BTreeMap<NodeName, String>>>,
    /// The addresses of `cluster.join`, whose nodes are not known by name.
    unnamed: Arc<[String]>,
    /// The cluster's nodes; empty until the metadata is read.
    members: Arc<Mutex<Vec<NodeName>>>,
    handshakes: Arc<Mutex<BTreeMap<NodeName, Arc<Handshakes>>>>,
    gateway_prefix: Option<Arc<str>>,
    /// Weak, because the cache dials through a clone of this.
    shared_chunks: Arc<Mutex<Weak<SharedChunks>>>,
}

impl BackendAccess {
    /// Reads the node's certificates. Its disks are readable before it has metadata, because a restore needs them.
    pub fn new(Config { node: local, cluster }: &Config) -> Result<Self, TlsError> {
        let disks = Arc::new(DiskServer::default());
        disks.reserve().set(cluster.disk_reserve);
        local.backend_secrets.update(&cluster.credentials);
        for backend in &cluster.backends {
            if let BackendKind::Node { node, path } = &backend.kind
                && *node == local.name
            {
                disks.register(&backend.name, path, true);
            }
        }
        let section = local.cluster.as_ref();
        let peers = section
            .iter()
            .flat_map(|section| &section.peers)
            .map(|peer| (peer.name.clone(), peer.addr.clone()));
        let saved = cluster.file.saved.members.iter();
        let saved = saved.filter_map(|(name, address)| Some((name.parse().ok()?, address.clone())));
        Ok(Self {
            secrets: local.backend_secrets.clone(),
            classes: Arc::default(),
            own: local.name.clone(),
            disks,
            write_probes: Arc::default(),
            work_queue: Arc::default(),
            tls: section
                .map(|section| PeerTls::load(section.tls.clone()))
                .transpose()?
                .map(Arc::new),
            addresses: Arc::new(Mutex::new(saved.chain(peers).collect())),
            unnamed: section
                .and_then(|section| section.join.as_ref())
                .map(|join| join.addresses.clone())
                .unwrap_or_default()
                .into(),
            members: Arc::default(),
            handshakes: Arc::default(),
            gateway_prefix: local.gateway_prefix().map(Arc::from),
            shared_chunks: Arc::default(),
        })
    }

    /// Loads the cluster's nodes, their addresses, and whether every node can read packs.
    pub fn follow(&self, tables: &impl ReadTables) -> Result<(), Fault> {
        if queries::has_feature(tables, Feature::Packs)? {
            self.disks.packing().enable();
        }
        let nodes = queries::nodes(tables)?;
        if let Some(chunks) = self.shared_chunks() {
            let homes = nodes.iter().filter(|(_, node)| self.is_cache_home(node));
            chunks.set_members(homes.map(|(_, node)| node.name.clone()).collect());
        }
        let nodes: Vec<_> = nodes
            .into_iter()
            .map(|(_, node)| (node.name, node.address))
            .collect();
        *self.members.lock() = nodes.iter().map(|(name, _)| name.clone()).collect();
        self.addresses
            .lock()
            .extend(nodes.into_iter().filter(|(_, address)| !address.is_empty()));
        Ok(())
    }

    /// Gateways come and go, and each change of the homes loses cached chunks.
    fn is_cache_home(&self, node: &NodeRecord) -> bool {
        let prefix = self.gateway_prefix.as_deref();
        let is_gateway = node.vote == VoteWish::Learner
            && prefix.is_some_and(|prefix| node.name.as_str().starts_with(prefix));
        !is_gateway && !node.leaving
    }

    /// Joins `local` with the other nodes' chunk stores, and serves it to them for as long as the result is kept.
    pub fn share_chunks(
        &self,
        local: Arc<dyn ChunkStore>,
        tables: &impl ReadTables,
    ) -> Result<Arc<SharedChunks>, Fault> {
        let access = self.clone();
        let dial: DialHome = Arc::new(move |node: NodeName| {
            let access = access.clone();
            Box::pin(async move { access.dial(CACHE_PROTOCOL, &node).await })
        });
        let queue_bytes = MemoryLimit::of_process().scale(SMALLEST_CHUNK_QUEUE, FULL_CHUNK_QUEUE);
        let chunks = Arc::new(SharedChunks::new(self.own.clone(), local, dial, queue_bytes));
        *self.shared_chunks.lock() = Arc::downgrade(&chunks);
        self.follow(tables)?;
        Ok(chunks)
    }

    /// The result of [`share_chunks`](Self::share_chunks), while it is kept.
    pub fn shared_chunks(&self) -> Option<Arc<SharedChunks>> {
        self.shared_chunks.lock().upgrade()
    }

    /// Adds the addresses of nodes that have none yet.
    pub fn learn(&self, members: &[(NodeName, String)]) {
        for (name, address) in members {
            self.addresses
                .lock()
                .entry(name.clone())
                .or_insert_with(|| address.clone());
        }
    }

    /// The path of a backend that is a directory on this node.
    pub(crate) fn local_directory<'a>(&self, backend: &'a BackendSettings) -> Option<&'a Path> {
        match &backend.kind {
            BackendKind::Node { node, .. } if *node != self.own => None,
            BackendKind::Fs { path, .. } | BackendKind::Node { path, .. } => Some(path),
            BackendKind::S3(_) | BackendKind::Memory => None,
        }
    }

    pub(crate) fn is_remote_disk(&self, backend: &BackendSettings) -> bool {
        backend.node().is_some_and(|node| *node != self.own)
    }

    /// Applies each backend's `provider_class`, also to adapters that are already open.
    pub fn set_provider_classes(&self, settings: &ClusterSettings) {
        for backend in &settings.backends {
            self.class_of(&backend.name)
                .set(settings.provider_classes.get(&backend.name).cloned());
        }
    }

    pub(crate) fn class_of(&self, backend: &BackendName) -> ProviderClass {
        self.classes.lock().entry(backend.clone()).or_default().clone()
    }

    /// The names of the cluster's nodes; empty until the metadata is read.
    pub fn members(&self) -> Vec<NodeName> {
        self.members.lock().clone()
    }

    /// Opens a stream of `protocol` to the peer port of `node`.
    pub async fn dial(&self, protocol: &[u8], node: &NodeName) -> io::Result<PeerStream> {
        if node.as_str() == NO_NODE {
            return Err(io::Error::other("the disk was replaced"));
        }
        let tls = self.tls.clone().ok_or_else(|| {
            io::Error::other(format!("this node needs a `cluster` section to reach {node}"))
        })?;
        let _permit = self.handshake_permit(node).await;
        let known = self.addresses.lock().get(node).cloned();
        let mut failure = io::Error::other(format!(
            "the address of {node} is unknown: it has not joined, and is not in `cluster.peers`"
        ));
        for address in known.map_or_else(|| self.unnamed.to_vec(), |address| vec![address]) {
            match Dialer::new(Arc::clone(&tls))
                .dial_for(protocol, node, &address)
                .await
            {
                Ok(stream) => {
                    self.handshakes_with(node)
                        .succeeded
                        .fetch_add(1, Ordering::Relaxed);
                    return Ok(stream);
                }
                Err(error) => failure = error,
            }
        }
        Err(failure)
    }

    fn handshakes_with(&self, node: &NodeName) -> Arc<Handshakes> {
        let mut all = self.handshakes.lock();
        Arc::clone(all.entry(node.clone()).or_insert_with(|| {
            Arc::new(Handshakes {
                slots: Arc::new(Semaphore::new(HANDSHAKES)),
                succeeded: AtomicU64::new(0),
            })
        }))
    }

    /// Returns `None` after a [`HANDSHAKE_WAIT`] in which no handshake has succeeded.
    async fn handshake_permit(&self, node: &NodeName) -> Option<OwnedSemaphorePermit> {
        let handshakes = self.handshakes_with(node);
        let mut turn = pin!(Arc::clone(&handshakes.slots).acquire_owned());
        loop {
            let before = handshakes.succeeded.load(Ordering::Relaxed);
            if let Ok(permit) = tokio::time::timeout(HANDSHAKE_WAIT, &mut turn).await {
                return permit.ok();
            }
            if handshakes.succeeded.load(Ordering::Relaxed) == before {
                return None;
            }
        }
    }

    /// The connections over which the leader has other nodes copy replicas.
    pub fn remote_workers(&self) -> RemoteWorkers {
        let access = self.clone();
        RemoteWorkers::new(Box::new(move |node: NodeName| {
            let access = access.clone();
            Box::pin(async move { access.dial(WORK_PROTOCOL, &node).await })
        }))
    }

    pub(crate) fn remote_disk(&self, name: &BackendName, node: &NodeName) -> RemoteDisk {
        let access = self.clone();
        let node = node.clone();
        RemoteDisk::new(
            name.clone(),
            Arc::new(move || {
                let access = access.clone();
                let node = node.clone();
                Box::pin(async move { Ok(Box::new(access.dial(DISK_PROTOCOL, &node).await?.io) as _) })
            }),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gateways_and_leaving_nodes_are_no_cache_homes() {
        let file = node_config::Loader::new().text("test", "backends: [{name: memory, type: memory}]");
        let mut access = BackendAccess::new(&file.load().unwrap().config).unwrap();
        access.gateway_prefix = Some("gateway-".into());
        for (name, vote, leaving, is_home) in [
            ("node-1", VoteWish::Automatic, false, true),
            ("node-1", VoteWish::Learner, false, true),
            ("node-1", VoteWish::Automatic, true, false),
            ("gateway-1", VoteWish::Learner, false, false),
            ("gateway-1", VoteWish::Voter, false, true),
        ] {
            let node = NodeRecord {
                name: name.parse().unwrap(),
                disk: raft_types::DiskId([0; 16]),
                registered: raft_types::MillisUtc(0),
                boot: 0,
                nonce: None,
                session: None,
                seen: None,
                address: String::new(),
                vote,
                leaving,
                replaced_by: None,
            };
            assert_eq!(access.is_cache_home(&node), is_home, "{node:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn handshakes_are_limited_per_node_with_a_bounded_wait() {
        let file = node_config::Loader::new().text("test", "backends: [{name: memory, type: memory}]");
        let access = BackendAccess::new(&file.load().unwrap().config).unwrap();
        let busy: NodeName = "busy".parse().unwrap();
        let idle: NodeName = "idle".parse().unwrap();
        let mut permits = Vec::new();
        for _ in 0..HANDSHAKES {
            permits.push(access.handshake_permit(&busy).await.unwrap());
        }
        assert!(access.handshake_permit(&busy).await.is_none());
        assert!(access.handshake_permit(&idle).await.is_some());

        let (queued, ()) = tokio::join!(access.handshake_permit(&busy), async {
            for _ in 0..10 {
                tokio::time::sleep(HANDSHAKE_WAIT / 2).await;
                access
                    .handshakes_with(&busy)
                    .succeeded
                    .fetch_add(1, Ordering::Relaxed);
            }
            permits.pop();
        });
        assert!(queued.is_some());
    }
}
