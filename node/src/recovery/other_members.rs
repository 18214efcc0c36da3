//! Checks from a stopped node whether other cluster members may still be running.
//!
//! A new incarnation cuts off any running member, so a member counts as lost only if nothing accepts a
//! connection at its address. A listener that cannot be identified may be a healthy member with an invalid
//! certificate; the operator must declare such a member dead explicitly.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use raft::{OtherNode, Store, Whereabouts};
use raft_types::{ClusterId, Incarnation, NodeName};

use crate::config::NodeConfig;
use crate::peering;
use crate::peers::is_listening;
use crate::recovery::incarnation::NewLifeError;

/// The other nodes that a configuration, a data directory or a backup knows.
#[derive(Debug)]
pub struct Others {
    /// Each of them, by name.
    pub nodes: Vec<Other>,
    /// Of these an operator says that they are lost.
    dead: Vec<NodeName>,
}

/// A node that was looked for.
#[derive(Debug)]
pub struct Other {
    /// Its name.
    pub name: NodeName,
    /// What was found of it.
    pub sign: LifeSign,
}

/// Whether a node that was looked for lives.
#[derive(Debug)]
pub enum LifeSign {
    /// It lives and belongs to this cluster, in this life.
    Member(ClusterId, Incarnation),
    /// It lives and belongs to no cluster.
    Free,
    /// Somebody takes connections where it was reached, and does not say who it is.
    Unclear {
        /// Where.
        address: String,
        /// Why it cannot be asked.
        why: String,
    },
    /// Nobody is there; why.
    Gone(String),
    /// This node has neither certificate nor port to ask anybody with.
    Unasked,
}

impl Others {
    /// Looks for the nodes that the configuration, the data directory and `members` name.
    ///
    /// # Errors
    /// The certificate of this node cannot be used.
    pub(crate) async fn find(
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
        let peering = peering::asking(&local.name, cluster).map_err(NewLifeError::Peers)?;
        let also = Whereabouts {
            nodes: members,
            addresses: crate::joining::known_addresses(cluster),
        };
        let asked = store.others(peering, also).await;
        Ok(Self {
            nodes: join_all(asked.into_iter().map(Other::of)).await,
            dead,
        })
    }

    /// Makes sure that nobody else of `cluster` lives.
    ///
    /// # Errors
    /// Somebody does, or may.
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
