//! Lets a node that is not running query its peers.

use std::sync::Arc;

use node_config::ClusterConfig;
use node_config::tls::credentials::PeerTls;
use node_server::lifecycle::AssembleError;
use node_server::peers::Dialer;
use raft::{Admission, Peering};
use raft_types::NodeName;
use tokio::sync::{mpsc, watch};

/// Outbound-only peer networking, with which a stopped node queries other nodes.
///
/// # Errors
/// A certificate file is invalid.
pub fn dial_only(own: &NodeName, cluster: &ClusterConfig) -> Result<Peering, AssembleError> {
    let tls = Arc::new(PeerTls::load(cluster.tls.clone())?);
    Ok(Peering {
        cluster_name: cluster.name.clone(),
        // A stopped node has no listen address.
        address: String::new(),
        peers: founders(own, cluster),
        join: None,
        // A stopped node creates no cluster.
        witness: None,
        dial: Arc::new(Dialer::new(tls)),
        incoming: mpsc::channel(1).1,
        voters: cluster.voters,
        admission: watch::Sender::new(Admission::Undecided).subscribe(),
    })
}

/// The nodes that found the cluster; this one alone where the configuration names none.
pub fn founders(own: &NodeName, cluster: &ClusterConfig) -> Vec<(NodeName, String)> {
    if cluster.peers.is_empty() {
        return vec![(own.clone(), cluster.advertise_addr.clone())];
    }
    let peers = cluster.peers.iter();
    peers.map(|peer| (peer.name.clone(), peer.addr.clone())).collect()
}
