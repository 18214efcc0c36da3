//! Sets up peer networking for a node with a `cluster` section.

use std::sync::Arc;

use node_admin::Administrator;
use node_cluster::attachment::access::BackendAccess;
use node_cluster::peer_client::founders;
use node_cluster::renewal::Renewal;
use node_cluster::replacement::{self, Held};
use node_config::ClusterConfig;
use node_config::tls::credentials::PeerTls;
use node_config::tls::{CACHE_PROTOCOL, DISK_PROTOCOL, INSPECT_PROTOCOL, KEYS_PROTOCOL, WORK_PROTOCOL};
use node_server::http::bind;
use node_server::lifecycle::AssembleError;
use node_server::peers::{Dialer, ExpiryWatch, ListenerLimits, PeerCall, PeerPortPolicy, ProvenListener};
use raft::{Admission, PeerStream, Peering};
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

/// Capacity of the queue of streams for Raft: several for each node of the largest cluster.
const WAITING_STREAMS: usize = 1024;

/// A node's peer certificates and listener. Dropping this stops accepting streams.
#[derive(Debug)]
pub(crate) struct Peers {
    tls: Arc<PeerTls>,
    admission: watch::Sender<Admission>,
    _listener: ProvenListener<PeerPortPolicy>,
    _tasks: JoinSet<()>,
    _expiry: ExpiryWatch,
}

impl Peers {
    /// Starts listening on the peer port.
    ///
    /// # Errors
    /// The port is taken.
    pub(crate) fn start(
        access: &BackendAccess,
        cluster: &ClusterConfig,
        administrator: &Administrator,
    ) -> Result<(Self, Peering), AssembleError> {
        let own = &access.own;
        let tls = access.tls.clone().ok_or("the node has no certificates")?;
        let socket = bind(&cluster.peer_addr)?;
        let (invited, machines) = mpsc::channel(1);
        let (listener, calls) = ProvenListener::start_with_invited(
            socket,
            Arc::clone(&tls),
            ListenerLimits::default(),
            Some(invited),
        );
        let (of_raft, incoming) = mpsc::channel(WAITING_STREAMS);
        let mut tasks = JoinSet::new();
        let node = administrator.clone();
        let agreed_time = move || node.service().ok().map(|service| service.metadata.agreed_now());
        let renewal = Renewal {
            agreed_time: Arc::new(agreed_time),
            access: access.clone(),
            cluster: cluster.clone(),
        };
        tasks.spawn(route(calls, of_raft, renewal.clone(), administrator.clone()));
        tasks.spawn(administrator.clone().admit_machines(machines));
        if cluster.renews {
            tasks.spawn(renewal.keep_own_valid(Arc::clone(&tls)));
        }
        tracing::info!(address = %listener.address(), "listening for peers");
        let admission = watch::Sender::new(Admission::Undecided);
        let peering = Peering {
            cluster_name: cluster.name.clone(),
            address: cluster.advertise_addr.clone(),
            peers: founders(own, cluster),
            // Set once the data directory has been inspected.
            join: None,
            witness: None,
            dial: Arc::new(Dialer::new(Arc::clone(&tls))),
            incoming,
            voters: cluster.voters,
            admission: admission.subscribe(),
        };
        let peers = Self {
            _expiry: ExpiryWatch::start(Arc::clone(&tls)),
            _listener: listener,
            _tasks: tasks,
            tls,
            admission,
        };
        Ok((peers, peering))
    }

    /// The certificates, shared with the admin port. A reload affects only streams opened afterwards.
    pub(crate) fn tls(&self) -> Arc<PeerTls> {
        Arc::clone(&self.tls)
    }

    /// The channel that controls whether instances may join the cluster through this node.
    pub(crate) fn admission(&self) -> watch::Sender<Admission> {
        self.admission.clone()
    }
}

/// Hands each stream to the server of its protocol.
async fn route(
    mut calls: mpsc::Receiver<PeerCall>,
    of_raft: mpsc::Sender<PeerStream>,
    renewal: Renewal,
    administrator: Administrator,
) {
    let mut serving = JoinSet::new();
    while let Some(call) = calls.recv().await {
        while serving.try_join_next().is_some() {}
        // A node without metadata knows no members, and serves its disks to any node for a restore.
        let members = renewal.access.members();
        match call.protocol.as_deref() {
            Some(DISK_PROTOCOL | INSPECT_PROTOCOL)
                if !members.is_empty() && !members.contains(&call.stream.name) => {}
            Some(INSPECT_PROTOCOL) => {
                drop(
                    serving.spawn(
                        administrator
                            .clone()
                            .serve_inspection(renewal.access.own.clone(), call.stream),
                    ),
                );
            }
            Some(DISK_PROTOCOL) => {
                drop(serving.spawn(Arc::clone(&renewal.access.disks).serve(call.stream.io)));
            }
            // If the stream is dropped, the leader does the work itself.
            Some(WORK_PROTOCOL) => {
                if members.contains(&call.stream.name)
                    && let Some(queue) = renewal.access.work_queue.get()
                {
                    drop(queue.try_send(call.stream));
                }
            }
            // If the stream is dropped, the caller has a cache miss.
            Some(CACHE_PROTOCOL) => {
                if members.contains(&call.stream.name)
                    && let Some(chunks) = renewal.access.shared_chunks()
                {
                    serving.spawn(chunks.serve(call.stream));
                }
            }
            Some(KEYS_PROTOCOL) => {
                if members.contains(&call.stream.name)
                    && let Ok(service) = administrator.service()
                {
                    let held = Held::of(&service.config.lock().node);
                    serving.spawn(replacement::serve(held, service.metadata.clone(), call));
                }
            }
            Some(_) => drop(serving.spawn(renewal.clone().serve(call))),
            // Raft takes no streams while the data directory is opened, and their peers dial again.
            None => drop(of_raft.try_send(call.stream)),
        }
    }
}
