//! Checks from a stopped node whether other cluster members may still be running.
//!
//! A new incarnation cuts off any running member, so a member counts as lost only if nothing accepts a
//! connection at its address. A listener that cannot be identified may be a healthy member with an invalid
//! certificate; the operator must declare such a member dead explicitly.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use node_cluster::peer_client;
use node_config::NodeConfig;
use node_server::peers::is_listening;
use raft::{OtherNode, Store, Whereabouts};
use raft_types::{ClusterId, Incarnation, NodeName};

use crate::incarnation::NewLifeError;

/// The other nodes that a configuration, a data directory or a backup knows.
#[derive(Debug)]
pub struct Others {
    /// Each of them, by name.
    pub nodes: Vec<Other>,
    /// The nodes that the operator has declared lost.
    dead: Vec<NodeName>,
}

/// A probed node.
#[derive(Debug)]
pub struct Other {
    /// Its name.
    pub name: NodeName,
    /// The probe result.
    pub sign: LifeSign,
}

/// The result of probing whether a node is running.
#[derive(Debug)]
pub enum LifeSign {
    /// Running as a member of the given cluster and incarnation.
    Member(ClusterId, Incarnation),
    /// Running, but not a member of any cluster.
    Free,
    /// Its address accepts connections, but the listener cannot be identified.
    Unclear {
        /// The probed address.
        address: String,
        /// Why identification failed.
        why: String,
    },
    /// No listener was found, for the given reason.
    Gone(String),
    /// Not probed, because this node has no peer certificate or port.
    Unasked,
}

impl Others {
    /// Probes the nodes that the configuration, the data directory and `members` name.
    ///
    /// # Errors
    /// The certificate of this node cannot be used.
    pub async fn find(
        store: &Store,
        local: &NodeConfig,
        members: Vec<(NodeName, String)>,
        dead: &[NodeName],
    ) -> Result<Self, NewLifeError> {
        let dead = dead.to_vec();
        let Some(cluster) = &local.cluster else {
            let known = members.into_iter().chain(store.other_members());
            let names: BTreeSet<NodeName> = known.map(|(name, _)| name).collect();
            let others = names.into_iter().filter(|name| *name != local.name);
            let nodes = others.map(|name| Other {
                name,
                sign: LifeSign::Unasked,
            });
            return Ok(Self {
                nodes: nodes.collect(),
                dead,
            });
        };
        let peering = peer_client::dial_only(&local.name, cluster).map_err(NewLifeError::Peers)?;
        let also = Whereabouts {
            nodes: members,
            addresses: node_cluster::joining::known_addresses(cluster),
        };
        let asked = store.others(peering, also).await;
        Ok(Self {
            nodes: join_all(asked.into_iter().map(Other::of)).await,
            dead,
        })
    }

    /// Checks that no other member of `cluster` is running.
    ///
    /// # Errors
    /// Another member is or may be running.
    pub(crate) fn are_gone(&self, cluster: ClusterId) -> Result<(), NewLifeError> {
        let lives = |other: &&Other| matches!(other.sign, LifeSign::Member(of, _) if of == cluster);
        if let Some(Other { name, .. }) = self.nodes.iter().find(lives) {
            return Err(NewLifeError::OtherLives { name: name.clone() });
        }
        let mut unasked = Vec::new();
        for Other { name, sign } in self.nodes.iter().filter(|other| !self.dead.contains(&other.name)) {
            match sign {
                LifeSign::Unclear { address, why } => {
                    return Err(NewLifeError::MayLive {
                        name: name.clone(),
                        address: address.clone(),
                        why: why.clone(),
                    });
                }
                LifeSign::Unasked => unasked.push(name.as_str()),
                LifeSign::Member(..) | LifeSign::Free | LifeSign::Gone(_) => {}
            }
        }
        if unasked.is_empty() {
            return Ok(());
        }
        Err(NewLifeError::Unasked {
            names: unasked.join(", "),
        })
    }
}

impl Other {
    async fn of(asked: OtherNode) -> Self {
        let sign = match asked.answer {
            Ok(Some((cluster, incarnation))) => LifeSign::Member(cluster, incarnation),
            Ok(None) => LifeSign::Free,
            Err(why) => match first_listening(asked.addresses).await {
                Some(address) => LifeSign::Unclear { address, why },
                None => LifeSign::Gone(why),
            },
        };
        Self {
            name: asked.name,
            sign,
        }
    }
}

async fn first_listening(addresses: Vec<String>) -> Option<String> {
    for address in addresses {
        if is_listening(&address).await {
            return Some(address);
        }
    }
    None
}
