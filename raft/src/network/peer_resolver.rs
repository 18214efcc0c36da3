//! Resolves a node id to a peer.

use std::sync::Arc;

use openraft::async_runtime::watch::WatchReceiver;
use raft_types::{NodeId, NodeName};

use super::address_book::Source;
use super::failure::CallFailed;
use super::gate::Gate;
use super::links::{Lane, Link, Links};
use super::wire::Header;
use crate::consensus::Peer;
use crate::state_machine::RaftCore;

/// What is needed to call a member of the cluster.
pub(crate) struct PeerResolver {
    gate: Arc<Gate>,
    links: Arc<Links>,
    raft: RaftCore,
}

impl PeerResolver {
    pub(crate) fn new(gate: Arc<Gate>, links: Arc<Links>, raft: RaftCore) -> Self {
        Self { gate, links, raft }
    }

    /// Notes what a refusal says of this node.
    pub(crate) fn heard(&self, failed: &CallFailed) {
        self.gate.heard(failed);
    }

    /// Notes where the log is about to say that a member is reached. openraft does not make its clients anew for one
    /// that has moved.
    pub(crate) fn note(&self, peer: &Peer) {
        if let Ok(name) = NodeName::new(peer.name.as_str()) {
            self.links.book().note(&name, &peer.address, Source::Log);
        }
    }

    /// Whether the core has said who the members are. It has not in its first moments.
    pub(crate) fn knows_members(&self) -> bool {
        let server = self.raft.server_metrics();
        let server = server.borrow_watched();
        server.membership_config.nodes().next().is_some()
    }

    /// The way to `node`, and the header of a call to it. `None` if it is no member, as far as this node
    /// knows.
    pub(crate) fn to(&self, node: NodeId) -> Option<(Link, Header)> {
        let (name, address) = {
            let server = self.raft.server_metrics();
            let server = server.borrow_watched();
            let peer = server.membership_config.membership().get_node(&node.0)?;
            (NodeName::new(peer.name.as_str()).ok()?, peer.address.clone())
        };
        self.links.book().note(&name, &address, Source::Log);
        Some((self.links.to(&name, Lane::Control), self.gate.header(node.0)))
    }
}
