//! Sets up peer networking for a node with a `cluster` section.

use std::sync::Arc;

use raft::{Admission, Peering};
use raft_types::NodeName;
use tokio::sync::{mpsc, watch};

use crate::config::ClusterConfig;
use crate::http::bind;
use crate::lifecycle::AssembleError;
use crate::peers::{Dialer, ExpiryWatch, ListenerLimits, PeerListener, PeerTls};

/// The certificates and the port of a node that has peers. Dropped, no stream is accepted any more.
#[derive(Debug)]
pub(crate) struct Peers {
    tls: Arc<PeerTls>,
    admission: watch::Sender<Admission>,
    _listener: PeerListener,
    _expiry: ExpiryWatch,
}

impl Peers {
    /// Reads the certificates and listens.
    ///
    /// # Errors
    /// A file is not what it should be, or the port is taken.
    pub(crate) fn start(own: &NodeName, cluster: &ClusterConfig) -> Result<(Self, Peering), AssembleError> {
        let tls = Arc::new(PeerTls::load(cluster.tls.clone())?);
        let socket = bind(&cluster.peer_addr)?;
        let (listener, incoming) = PeerListener::start(socket, Arc::clone(&tls), ListenerLimits::default());
        tracing::info!(address = %listener.address(), "listening for peers");
        let admission = watch::Sender::new(Admission::Undecided);
        let peering = Peering {
            cluster_name: cluster.name.clone(),
            address: cluster.advertise_addr.clone(),
            peers: founders(own, cluster),
            // Known once the data directory was looked at.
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
            tls,
            admission,
        };
        Ok((peers, peering))
    }

    /// The certificates, which the port of the admins goes by too. Read anew, they are those of streams that are opened
    /// from then on.
    pub(crate) fn tls(&self) -> Arc<PeerTls> {
        Arc::clone(&self.tls)
    }

    /// Where it is said whether instances may join the cluster through this node.
    pub(crate) fn admission(&self) -> watch::Sender<Admission> {
        self.admission.clone()
    }
}

/// What a stopped node asks others with. It listens to nobody.
///
/// # Errors
/// A file of its certificate is not what it should be.
pub(crate) fn asking(own: &NodeName, cluster: &ClusterConfig) -> Result<Peering, AssembleError> {
    let tls = Arc::new(PeerTls::load(cluster.tls.clone())?);
    Ok(Peering {
        cluster_name: cluster.name.clone(),
        // It is reached nowhere now.
        address: String::new(),
        peers: founders(own, cluster),
        join: None,
        // It founds nothing.
        witness: None,
        dial: Arc::new(Dialer::new(tls)),
        incoming: mpsc::channel(1).1,
        voters: cluster.voters,
        admission: watch::Sender::new(Admission::Undecided).subscribe(),
    })
}

/// The nodes that found the cluster; this one alone where the configuration names none.
fn founders(own: &NodeName, cluster: &ClusterConfig) -> Vec<(NodeName, String)> {
    if cluster.peers.is_empty() {
        return vec![(own.clone(), cluster.advertise_addr.clone())];
    }
    let peers = cluster.peers.iter();
    peers.map(|peer| (peer.name.clone(), peer.addr.clone())).collect()
}
