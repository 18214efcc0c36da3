//! Inspects a stopped node's view of its cluster, and checks which peers are still running.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::join_all;
use openraft::EntryPayload;
use raft_machine::queries;
use raft_time::SystemClock;
use raft_types::{ClusterId, Incarnation, NodeName};
use tokio::sync::watch;

use crate::consensus::{Membership, members_of, term_of};
use crate::directory::Phase;
use crate::error::Error;
use crate::peering::{PeerNetwork, Peering};
use crate::store::Store;

/// What stands in the data directory of a member that is not running.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Survey {
    /// The cluster.
    pub cluster: ClusterId,
    /// Its incarnation.
    pub incarnation: Incarnation,
    /// Term of the last entry in the log. Of several survivors the one with the highest term, and of these the
    /// one with the highest last index, knows most.
    pub last_term: u64,
    /// Index of the last entry in the log.
    pub last_index: u64,
    /// Up to here this node knows that entries are committed. Later ones may be, and may never have been
    /// acknowledged.
    pub committed: u64,
    /// Up to here they are applied to its state.
    pub applied: u64,
    /// Names of the members with a vote, as of the last change that this node has applied.
    pub voters: Vec<String>,
}

/// A node that was asked who it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OtherNode {
    /// Its name.
    pub name: NodeName,
    /// Where it was looked for, `host:port` each.
    pub addresses: Vec<String>,
    /// The peer's cluster and current incarnation (`None` if it has no cluster), or the reason that it did not
    /// respond.
    pub answer: Result<Option<(ClusterId, Incarnation)>, String>,
}

/// Where other nodes may be reached, beside what the configured peers and the data directory say.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Whereabouts {
    /// Nodes that a backup names.
    pub nodes: Vec<(NodeName, String)>,
    /// `host:port` of nodes whose names are not known.
    pub addresses: Vec<String>,
}

impl Store {
    /// Looks at what this node knows of its cluster.
    ///
    /// # Errors
    /// [`Error::NotAMember`] where it belongs to none; and what cannot be read.
    pub fn survey(&self) -> Result<Survey, Error> {
        let damaged = |damage| Error::damaged(&self.path, damage);
        let identity = queries::identity(&self.state.view())
            .map_err(|fault| Error::NewLife(fault.to_string()))?
            .filter(|_| self.identity.life_phase() == Phase::Member)
            .ok_or_else(|| Error::NotAMember {
                path: self.path.clone(),
            })?;
        let state = self.state.generation().applied().map_err(damaged)?;
        let last = self.log.last_log_id().max(state.applied);
        let committed = self.log.committed().max(state.applied);
        let membership = state.membership.membership();
        let voters = membership.voter_ids().filter_map(|id| membership.get_node(&id));
        Ok(Survey {
            cluster: identity.cluster,
            incarnation: identity.incarnation,
            last_term: last.map_or(0, |last| term_of(&last)),
            last_index: last.map_or(0, |last| last.index()),
            committed: committed.map_or(0, |last| last.index()),
            applied: state.index(),
            voters: voters.map(|peer| peer.name.clone()).collect(),
        })
    }

    /// Sends one `Hello` to every node named by the configuration, the membership or `also`, without opening a
    /// listener. Addresses without a name count only if they respond.
    ///
    /// An empty directory also contacts the node with its own name: that is a different instance, which may be
    /// running.
    pub async fn others(&self, peering: Peering, also: Whereabouts) -> Vec<OtherNode> {
        let stopping = watch::Sender::new(false);
        let network = PeerNetwork::start(peering, self, Arc::new(SystemClock), stopping.subscribe());
        let mut names: BTreeSet<NodeName> = network.peers.iter().map(|(name, _)| name.clone()).collect();
        for (name, address) in self.other_members().into_iter().chain(also.nodes) {
            network.remember(&name, &address);
            names.insert(name);
        }
        let met = join_all(also.addresses.iter().map(|address| network.meet(address))).await;
        names.extend(met.into_iter().flatten());
        if self.identity.life_phase() == Phase::Member {
            names.remove(&self.name);
        }
        let asked = names.iter().map(async |name| OtherNode {
            name: name.clone(),
            answer: network.ask(name).await.map(|introduced| {
                let membership = introduced.membership?;
                Some((membership.cluster, membership.incarnation))
            }),
            addresses: network.addresses(name),
        });
        join_all(asked).await
    }

    /// The other members that this node has heard of, and where they were reached: those of the last change that it
    /// has applied, and of every later one in its log. Blocks on the disk.
    #[must_use]
    pub fn other_members(&self) -> BTreeMap<NodeName, String> {
        // An unreadable state or log is reported elsewhere.
        let Ok(state) = self.state.generation().applied() else {
            return BTreeMap::new();
        };
        let mut members = self.others_in(state.membership.membership());
        let mut next = state.applied.map_or(0, |last| last.index() + 1);
        while let Ok(entries) = self.log.entries_from(next)
            && let Some(last) = entries.last()
        {
            next = last.log_id.index() + 1;
            for entry in &entries {
                if let EntryPayload::Membership(changed) = &entry.payload {
                    members.extend(self.others_in(changed));
                }
            }
        }
        members
    }

    /// Alone, this node may have had another name: it is told by its number.
    fn others_in(&self, membership: &Membership) -> BTreeMap<NodeName, String> {
        let own = membership.get_node(&self.identity.raft_id);
        let members = members_of(membership).into_iter();
        members
            .filter(|(name, _)| own.is_none_or(|own| own.name != name.as_str()))
            .collect()
    }
}
