//! Membership planner: computes the next change that moves the Raft membership towards the `nodes` table.
//!
//! The `nodes` table is the desired state, and the Raft membership follows it one change at a time. This module only
//! decides and does no IO; [`crate::node`] gathers the inputs and executes the step. The planner is stateless, so an
//! interrupted step is simply planned again.
//!
//! # Rules
//!
//! - Every node in the table receives the log, initially as a learner.
//! - Only a reachable node that has caught up becomes a voter: on request, or automatically while there are fewer
//!   voters than configured. Automatic promotion keeps the number odd, since two voters tolerate no more failures
//!   than one.
//! - Voters are never demoted automatically: fewer voters would mean fewer copies of acknowledged writes.
//! - After a change, a majority of the voters must be alive and caught up.
//! - A leaving node is removed from the voters, then from the membership, then from the table. A leader transfers
//!   leadership first.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use raft_types::NodeId;
use raft_types::records::{NodeRecord, VoteWish};

use crate::consensus::Peer;

/// What the decision depends on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Facts {
    /// This node, which leads.
    pub(crate) own: NodeId,
    /// Up to how many nodes get a vote by themselves.
    pub(crate) voters: usize,
    /// The table.
    pub(crate) nodes: BTreeMap<NodeId, NodeRecord>,
    /// The membership.
    pub(crate) seats: BTreeMap<NodeId, Seat>,
    /// Members that are heard from and have caught up, this one among them.
    pub(crate) ready: BTreeSet<NodeId>,
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Seat {
    pub(crate) votes: bool,
    pub(crate) peer: Peer,
}

/// One change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    /// These get the log from now on, or are called or reached otherwise than the membership says.
    Seat(BTreeMap<NodeId, Peer>),
    /// Makes exactly these nodes the voters.
    Vote(BTreeSet<NodeId>),
    /// This one is to lead.
    HandOver(NodeId),
    /// Stops replicating to these nodes.
    Dismiss(BTreeSet<NodeId>),
    /// The row of this one goes.
    Forget(NodeId),
}

/// What to do now, and what has to wait.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) step: Option<Step>,
    /// Why something that is wished for is not done yet.
    pub(crate) held: Option<String>,
}

/// Decides. Pure.
pub(crate) fn plan(facts: &Facts) -> Plan {
    // Before the first entry there is no table to compare with.
    if facts.nodes.is_empty() {
        return Plan::default();
    }
    let seats = facts.unlike_their_seats();
    if !seats.is_empty() {
        return Plan {
            step: Some(Step::Seat(seats)),
            held: None,
        };
    }
    let (vote, held) = facts.next_vote();
    let step = vote.or_else(|| facts.next_farewell());
    Plan { step, held }
}

impl Facts {
    fn row(&self, node: NodeId) -> Option<&NodeRecord> {
        self.nodes.get(&node).filter(|row| !row.leaving)
    }

    /// Nodes without a seat, and seats that say something else than the table.
    fn unlike_their_seats(&self) -> BTreeMap<NodeId, Peer> {
        let staying = self.nodes.iter().filter(|(_, row)| !row.leaving);
        let peers = staying.filter_map(|(node, row)| {
            let seated = self.seats.get(node).map(|seat| &seat.peer);
            let peer = Peer {
                name: row.name.to_string(),
                // If no address is registered, keep the one from bootstrap.
                address: match seated {
                    Some(seated) if row.address.is_empty() => seated.address.clone(),
                    _ => row.address.clone(),
                },
            };
            (seated != Some(&peer)).then_some((*node, peer))
        });
        peers.collect()
    }

    fn voters_now(&self) -> BTreeSet<NodeId> {
        let voters = self.seats.iter().filter(|(_, seat)| seat.votes);
        voters.map(|(node, _)| *node).collect()
    }

    /// The next step towards the votes that are wished for, or why there is none.
    fn next_vote(&self) -> (Option<Step>, Option<String>) {
        let now = self.voters_now();
        let (mut wished, mut held) = self.voters_wished(&now);
        if now.contains(&self.own) && !wished.contains(&self.own) {
            let heir = wished
                .iter()
                .find(|node| now.contains(node) && self.ready.contains(node));
            if let Some(heir) = heir {
                return (Some(Step::HandOver(*heir)), held);
            }
            // Others get their votes first.
            wished.insert(self.own);
        }
        if wished == now {
            let leaves = self.row(self.own).is_none();
            let waits = || {
                format!(
                    "node {} is the leader and will leave once another node can take over",
                    self.own
                )
            };
            return (None, held.or_else(|| leaves.then(waits)));
        }
        let ready = wished.intersection(&self.ready).count();
        if ready <= wished.len() / 2 {
            held = Some(format!(
                "the voters would be nodes {}, but a majority of them is unreachable or has not caught up",
                list(&wished)
            ));
            return (None, held);
        }
        (Some(Step::Vote(wished)), held)
    }

    fn voters_wished(&self, now: &BTreeSet<NodeId>) -> (BTreeSet<NodeId>, Option<String>) {
        let mut held = None;
        let mut wished = BTreeSet::new();
        for &voter in now {
            match self.nodes.get(&voter) {
                Some(row) if row.vote == VoteWish::Learner => {}
                Some(row) if row.leaving => {
                    let successor = row.replaced_by.filter(|successor| self.row(*successor).is_some());
                    match successor {
                        Some(successor) if now.contains(&successor) || self.ready.contains(&successor) => {
                            wished.insert(successor);
                        }
                        // The vote does not go before another comes.
                        Some(successor) => {
                            held = Some(format!(
                                "node {successor} will replace node {voter} once it has caught up"
                            ));
                            wished.insert(voter);
                        }
                        None => {}
                    }
                }
                Some(_) => {
                    wished.insert(voter);
                }
                None => {}
            }
        }
        let learners = || self.ready.iter().filter(|node| !now.contains(node));
        let wish = |node: &NodeId| self.row(*node).map(|row| row.vote);
        wished.extend(learners().filter(|node| wish(node) == Some(VoteWish::Voter)));
        let willing: Vec<_> = learners()
            .filter(|node| wish(node) == Some(VoteWish::Automatic) && !wished.contains(node))
            .copied()
            .collect();
        let room = self.voters.saturating_sub(wished.len()).min(willing.len());
        let odd = (0..=room).rev().find(|more| (wished.len() + more) % 2 == 1);
        wished.extend(willing.into_iter().take(odd.unwrap_or(0)));
        (wished, held)
    }

    /// The next step of those who leave and vote no more.
    fn next_farewell(&self) -> Option<Step> {
        let seated = self.seats.iter().filter(|(_, seat)| !seat.votes);
        let dismissed: BTreeSet<_> = seated
            .map(|(node, _)| *node)
            .filter(|node| self.row(*node).is_none())
            .collect();
        if !dismissed.is_empty() {
            return Some(Step::Dismiss(dismissed));
        }
        let mut leaving = self.nodes.iter().filter(|(_, row)| row.leaving);
        let gone = leaving.find(|(node, _)| !self.seats.contains_key(node));
        gone.map(|(node, _)| Step::Forget(*node))
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Seat(peers) => write!(f, "replicate to nodes {}", list(&peers.keys().copied().collect())),
            Self::Vote(voters) => write!(f, "make nodes {} the voters", list(voters)),
            Self::HandOver(node) => write!(f, "transfer leadership to node {node}"),
            Self::Dismiss(nodes) => write!(f, "stop replicating to nodes {}", list(nodes)),
            Self::Forget(node) => write!(f, "remove node {node}"),
        }
    }
}

fn list(nodes: &BTreeSet<NodeId>) -> String {
    let nodes: Vec<_> = nodes.iter().map(ToString::to_string).collect();
    nodes.join(", ")
}

#[cfg(test)]
mod tests;
