//! Starts, runs and stops a node's peer network.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use futures_util::future::join_all;
use openraft::async_runtime::watch::WatchReceiver;
use raft_time::Clock;
use raft_types::{JoinToken, MillisUtc, NodeId, NodeName};
use tokio::sync::{mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;

use super::hello::{Hello, Introduction};
use super::joining::Admission;
use super::member::Member;
use super::server::PeerService;
use super::{Join, Witness};
use crate::clock::PeerClocks;
use crate::directory::Membership;
use crate::handle::MetadataHandle;
use crate::health::Health;
use crate::network::address_book::{AddressBook, Source};
use crate::network::gate::Gate;
use crate::network::links::{Lane, Links};
use crate::network::{Dial, PeerResolver, PeerStream, wire, within};
use crate::replication::{CommitDemand, Network, SnapshotReceiver};
use crate::state_machine::RaftCore;
use crate::store::Store;

/// Delay before announcing this node's address again to unreachable peers.
const ANNOUNCE_PAUSE: std::time::Duration = std::time::Duration::from_secs(1);
/// How often peers are asked what their clocks show. A jump of this node's own is seen without that.
const CLOCK_INTERVAL: std::time::Duration = std::time::Duration::from_secs(5);
/// The same while no majority confirms this node's clock.
const UNCONFIRMED_CLOCK_INTERVAL: std::time::Duration = std::time::Duration::from_secs(1);
/// How long a peer may take to introduce itself.
const HELLO_LIMIT: std::time::Duration = std::time::Duration::from_secs(2);
/// How long a node may take to let another one in: that is a command.
const JOIN_LIMIT: std::time::Duration = std::time::Duration::from_secs(10);

/// What a node needs to talk to others.
pub struct Peering {
    /// Name of the cluster, as configured: a node that was pointed at the wrong one notices.
    pub cluster_name: String,
    /// Where peers reach this node, `host:port`.
    pub address: String,
    /// The configured nodes and where they are reached, this one included. With them the cluster begins.
    pub peers: Vec<(NodeName, String)>,
    /// How the node gets into a cluster that is there, until it is a member; without it the peers found one.
    pub join: Option<Join>,
    /// Consulted before this node bootstraps a cluster; `None` if the peers are the only source of information.
    pub witness: Option<Arc<dyn Witness>>,
    /// Opens streams to peers.
    pub dial: Arc<dyn Dial>,
    /// Streams that peers have opened.
    pub incoming: mpsc::Receiver<PeerStream>,
    /// Up to how many nodes get a vote by themselves, where this node leads.
    pub voters: usize,
    /// Whether instances may join through this node.
    pub admission: watch::Receiver<Admission>,
}

/// A started network. Answers `Hello` at once, everything else once the node is a member.
pub(crate) struct PeerNetwork {
    pub(crate) join: Option<Join>,
    pub(crate) witness: Option<Arc<dyn Witness>>,
    pub(crate) voters: usize,
    pub(crate) peers: Vec<(NodeName, String)>,
    hello: Arc<Hello>,
    links: Arc<Links>,
    demand: Arc<CommitDemand>,
    member: Arc<OnceLock<Arc<Member>>>,
    clocks: Arc<PeerClocks>,
    own: NodeName,
    admission: watch::Receiver<Admission>,
}

impl PeerNetwork {
    /// Starts the server, on the current runtime, until `stopping` says so.
    pub(crate) fn start(
        peering: Peering,
        store: &Store,
        clock: Arc<dyn Clock>,
        stopping: watch::Receiver<bool>,
    ) -> Self {
        let Peering {
            cluster_name,
            address,
            mut peers,
            join,
            witness,
            dial,
            incoming,
            voters,
            admission,
        } = peering;
        peers.sort();
        let book = Arc::new(AddressBook::default());
        for (name, address) in &peers {
            book.note(name, address, Source::Configuration);
        }
        let membership = store.membership();
        for founder in membership.iter().flat_map(|known| &known.founders) {
            book.note(&founder.name, &founder.address, Source::Log);
        }
        let hello = Arc::new(Hello::new(
            cluster_name,
            address,
            store.disk_id(),
            peers.iter().map(|(name, _)| name.to_string()).collect(),
            Arc::clone(&book),
            clock,
            membership,
        ));
        let network = Self {
            peers,
            hello,
            links: Arc::new(Links::new(dial, book)),
            demand: Arc::default(),
            member: Arc::default(),
            clocks: Arc::default(),
            own: store.name.clone(),
            join,
            witness,
            voters,
            admission,
        };
        tokio::spawn(network.serve(incoming, stopping));
        network
    }

    fn serve(
        &self,
        incoming: mpsc::Receiver<PeerStream>,
        mut stopping: watch::Receiver<bool>,
    ) -> impl Future<Output = ()> + Send + 'static {
        let service = PeerService::new(Arc::clone(&self.hello), Arc::clone(&self.member));
        service.serve(ReceiverStream::new(incoming), async move {
            // An error means that the sender was dropped.
            let _ = stopping.wait_for(|&stopping| stopping).await;
        })
    }

    /// This node's name.
    pub(crate) fn own(&self) -> &NodeName {
        &self.own
    }

    /// How this node introduces itself.
    pub(crate) fn hello(&self) -> &Hello {
        &self.hello
    }

    /// The clocks of the peers, as far as they have told.
    pub(crate) fn clocks(&self) -> Arc<PeerClocks> {
        Arc::clone(&self.clocks)
    }

    /// Asks a peer who it is, and what its clock shows.
    pub(crate) async fn ask(&self, name: &NodeName) -> Result<Introduction, String> {
        let mut link = self.links.to(name, Lane::Control);
        let asked = raft_time::monotonic();
        let reply = within(HELLO_LIMIT, link.hello(self.hello.question())).await;
        let reply = reply.map_err(|error| error.to_string())?;
        self.clocks
            .heard(name, MillisUtc(reply.clock), asked, raft_time::monotonic());
        reply
            .try_into()
            .map_err(|error: wire::Malformed| error.to_string())
    }

    /// Connects to `address` from the configuration, and records it as the address of the peer that responds.
    ///
    /// # Errors
    /// No peer responds at the address.
    pub(crate) async fn meet(&self, address: &str) -> Result<NodeName, String> {
        let stream = self.links.dial(address).await;
        let name = stream.map_err(|error| error.to_string())?.name;
        self.links.book().note(&name, address, Source::Configuration);
        Ok(name)
    }

    /// Where a node may be reached.
    pub(crate) fn addresses(&self, name: &NodeName) -> Vec<String> {
        self.links.book().addresses(name)
    }

    /// Notes where a node was reached when a state was written.
    pub(crate) fn remember(&self, name: &NodeName, address: &str) {
        self.links.book().note(name, address, Source::Log);
    }

    /// Sends a join request to the node at `address`.
    ///
    /// # Errors
    /// No peer responds, or it cannot decide yet. The caller should retry.
    pub(crate) async fn ask_to_join(&self, address: &str, token: &JoinToken) -> Result<Invitation, String> {
        let name = self.meet(address).await?;
        let mut link = self.links.to(&name, Lane::Control);
        let asked = within(JOIN_LIMIT, link.join(self.hello.request_to_join(token))).await;
        match asked.map_err(|error| error.to_string())?.result {
            Some(wire::join_reply::Result::Joined(joined)) => {
                let membership = joined
                    .membership
                    .ok_or("the response does not identify a cluster")?;
                let membership = membership.try_into();
                Ok(Invitation::Joined {
                    node: NodeId(joined.node),
                    membership: membership.map_err(|error: wire::Malformed| error.to_string())?,
                })
            }
            Some(wire::join_reply::Result::Refused(why)) => Ok(Invitation::Refused(why)),
            None => Err("the response is empty".to_owned()),
        }
    }

    /// Tells the configured peers, the founders and the nodes in `members` where this node is now, each until
    /// it has heard: its address may be another one than when they heard of it last. Who answers may say that
    /// this node was removed while it was away.
    pub(crate) fn announce(
        self: Arc<Self>,
        reach: Arc<PeerResolver>,
        members: Vec<(NodeId, NodeName)>,
        mut stopping: watch::Receiver<bool>,
    ) {
        let founders = self.hello.founders();
        let configured = self.peers.iter().map(|(name, _)| name.clone());
        let named = configured.chain(founders).map(|name| (name, None));
        let members = members.into_iter().map(|(node, name)| (name, Some(node)));
        let mut deaf: BTreeMap<NodeName, Option<NodeId>> = named.chain(members).collect();
        deaf.remove(&self.own);
        tokio::spawn(async move {
            while !deaf.is_empty() {
                let asked = deaf.iter().map(|(name, number)| {
                    let network = Arc::clone(&self);
                    let reach = Arc::clone(&reach);
                    let name = name.clone();
                    let number = *number;
                    async move {
                        let heard = network.introduce_to(&name, number, &reach).await;
                        (name, heard)
                    }
                });
                for (name, heard) in join_all(asked).await {
                    if heard {
                        deaf.remove(&name);
                    }
                }
                // Ends with the node, or after the pause.
                let stopped = stopping.wait_for(|&stopping| stopping);
                if tokio::time::timeout(ANNOUNCE_PAUSE, stopped).await.is_ok() {
                    return;
                }
            }
        });
    }

    /// Whether a peer has heard where this node is.
    async fn introduce_to(&self, name: &NodeName, number: Option<NodeId>, reach: &PeerResolver) -> bool {
        // Until then every member looks as if it had left.
        if number.is_some() && !reach.knows_members() {
            return false;
        }
        // Only the log has the addresses of nodes that joined later.
        let way = match number.map(|number| reach.to(number)) {
            // It has left meanwhile.
            Some(None) => return true,
            way => way.flatten(),
        };
        let Ok(other) = self.ask(name).await else {
            return false;
        };
        if let Some(later) = other.membership.filter(|other| self.hello.is_earlier_than(other)) {
            tracing::error!(
                peer = %name,
                incarnation = %later.incarnation,
                "the cluster was restored or recovered without this node and is in a later incarnation; \
                 empty this node's data directory and rejoin"
            );
        }
        if let Some((mut link, header)) = way {
            // Any request that requires membership will do.
            let question = wire::ReadIndexRequest { header: Some(header) };
            if let Err(failed) = within(HELLO_LIMIT, link.read_index(question)).await {
                reach.heard(&failed);
            }
        }
        true
    }

    /// Polls the other members' clocks, and starts a new round at once when the membership changes. A node that was
    /// alone trusts its own clock until it has heard another.
    pub(crate) fn compare_clocks(self: Arc<Self>, raft: RaftCore, mut stopping: watch::Receiver<bool>) {
        tokio::spawn(async move {
            let mut server = raft.server_metrics();
            loop {
                let polled = Arc::clone(&server.borrow_watched().membership_config);
                tokio::select! {
                    biased;
                    _ = stopping.wait_for(|&stopping| stopping) => return,
                    changed = server.wait_until(|latest| latest.membership_config != polled) => {
                        if changed.is_err() {
                            return;
                        }
                    }
                    () = self.poll_clocks(&raft) => {}
                }
            }
        });
    }

    /// Requests each member's time once, and waits until the next round is due.
    async fn poll_clocks(&self, raft: &RaftCore) {
        if let Some(is_only_voter) = self.is_only_voter(raft) {
            let members = self.other_members(raft);
            // An unreachable peer provides no clock sample.
            join_all(members.iter().map(|name| self.ask(name))).await;
            self.clocks.asked_all(is_only_voter);
        }
        let interval = if self.clocks.is_confirmed() {
            CLOCK_INTERVAL
        } else {
            UNCONFIRMED_CLOCK_INTERVAL
        };
        tokio::time::sleep(interval).await;
    }

    /// `None` until the core has published a membership.
    fn is_only_voter(&self, raft: &RaftCore) -> Option<bool> {
        let server = raft.server_metrics();
        let server = server.borrow_watched();
        let voters: Vec<u64> = server.membership_config.voter_ids().collect();
        let mut members = server.membership_config.nodes();
        let has_others = members.any(|(id, peer)| voters.contains(id) && self.own.as_str() != peer.name);
        (!voters.is_empty()).then_some(!has_others)
    }

    fn other_members(&self, raft: &RaftCore) -> Vec<NodeName> {
        let server = raft.server_metrics();
        let server = server.borrow_watched();
        let members = server.membership_config.nodes();
        let names = members.filter_map(|(_, peer)| {
            let name = NodeName::new(peer.name.as_str()).ok()?;
            // Two followers that have joined have no other occasion to learn where the other is.
            self.remember(&name, &peer.address);
            Some(name)
        });
        names.filter(|name| *name != self.own).collect()
    }

    /// The gate of a node that belongs to `membership` under the number `own`.
    pub(crate) fn gate(&self, membership: Membership, store: &Store) -> Arc<Gate> {
        self.hello.belong_to(membership.clone());
        let own = store.identity.raft_id;
        Arc::new(Gate::new(membership, own, Arc::clone(&store.state)))
    }

    /// openraft's client factory.
    pub(crate) fn clients(&self, gate: &Arc<Gate>, health: &Arc<Health>) -> Network {
        Network::new(
            Arc::clone(gate),
            Arc::clone(&self.links),
            Arc::clone(&self.demand),
            Arc::clone(health),
        )
    }

    /// The resolver for this node's own calls to its peers.
    pub(crate) fn reach(&self, gate: &Arc<Gate>, raft: &RaftCore) -> Arc<PeerResolver> {
        Arc::new(PeerResolver::new(
            Arc::clone(gate),
            Arc::clone(&self.links),
            raft.clone(),
        ))
    }

    /// From now on calls of members are answered.
    pub(crate) fn open(
        &self,
        gate: Arc<Gate>,
        raft: RaftCore,
        handle: MetadataHandle,
        store_path: &std::path::Path,
    ) {
        let snapshots = SnapshotReceiver::new(store_path.join(crate::snapshot::INCOMING));
        let member = Arc::new(Member::new(
            gate,
            raft,
            handle,
            snapshots,
            self.admission.clone(),
            Arc::clone(&self.demand),
        ));
        // Opened once per start.
        let _ = self.member.set(member);
    }
}

/// The response to a join request.
pub(crate) enum Invitation {
    /// It is a node of this cluster now.
    Joined {
        /// Its number.
        node: NodeId,
        /// The cluster.
        membership: Membership,
    },
    /// It is not, and why.
    Refused(String),
}
