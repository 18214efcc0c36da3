//! Authorizes peer requests.
//!
//! Every request names the cluster, incarnation, group, sender and receiver, and the connection authenticates the
//! sender's name. A request that contradicts this node's state is rejected before it is processed: openraft trusts
//! its peers, and a message from another cluster or an earlier incarnation would corrupt the log.
//!
//! Votes, log entries and snapshots are also accepted from unknown nodes, because the leader may have joined recently
//! and this very request may carry the entry that adds it. Any certificate holder may send them, and Raft's rules
//! decide. Member-only requests (proposals, read index) are served only for nodes listed in the state, or for the
//! founders while nothing is applied: a certificate proves identity, not membership. A node that just joined may
//! contact a node that does not know it yet, so the rejection is retryable.
//!
//! A node id that was allocated but has no row belongs to a removed node.

use std::sync::Arc;

use raft_machine::{Fault, queries};
use raft_types::{NodeId, NodeName};
use tokio::sync::watch;
use tonic::{Code, Status};

use super::failure::CallFailed;
use super::wire::Header;
use crate::View;
use crate::consensus::RaftId;
use crate::directory::Membership;
use crate::state::StateStore;

/// The only Raft group so far.
const GROUP: u32 = 0;

/// Compares the headers of calls with what this node knows, and writes its own.
pub(crate) struct Gate {
    membership: Membership,
    own: RaftId,
    pub(crate) state: Arc<StateStore>,
    /// Whether a peer has said that this node was removed.
    removed: watch::Sender<bool>,
}

/// What a caller must be to this node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallerTrust {
    /// Perhaps a member: nothing that is known here speaks against it.
    Possible,
    /// A member, as far as this node knows.
    Member,
}

/// Why a call is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Refused {
    #[error("the request does not identify its cluster and sender")]
    NoHeader,
    #[error("the request is for cluster {theirs}, but this node belongs to {ours}")]
    OtherCluster { theirs: String, ours: String },
    #[error("the request is from another cluster incarnation: it has {theirs}, this node has {ours}")]
    OtherLife { theirs: u32, ours: u32 },
    #[error("the request is for unknown Raft group {0}")]
    OtherGroup(u32),
    #[error("the request is for node {meant}, but this is node {ours}")]
    OtherNode { meant: u64, ours: u64 },
    #[error("{name} claims to be node {number}, but that node is {known}")]
    OtherName {
        name: NodeName,
        number: u64,
        known: NodeName,
    },
    #[error("{name} claims to be node {number}, which is not yet known to this node as a member")]
    Unknown { name: NodeName, number: u64 },
    #[error("node {0} was removed from the cluster")]
    Removed(u64),
    #[error("this node's state cannot be read: {0}")]
    State(String),
}

impl Refused {
    fn code(&self) -> Code {
        match self {
            Self::NoHeader => Code::InvalidArgument,
            Self::OtherCluster { .. }
            | Self::OtherLife { .. }
            | Self::OtherGroup(_)
            | Self::OtherNode { .. } => Code::FailedPrecondition,
            Self::OtherName { .. } => Code::PermissionDenied,
            // Retryable, because the caller may have just joined.
            Self::Unknown { .. } => Code::Unavailable,
            // Said for nothing else: see [`CallFailed::says_removed`].
            Self::Removed(_) => Code::NotFound,
            Self::State(_) => Code::Internal,
        }
    }
}

impl From<Refused> for Status {
    fn from(refused: Refused) -> Self {
        Self::new(refused.code(), refused.to_string())
    }
}

impl From<Fault> for Refused {
    fn from(fault: Fault) -> Self {
        Self::State(fault.to_string())
    }
}

/// Returns the sender, if the request is for node `own` of this cluster and incarnation.
pub(crate) fn check_address(
    ours: &Membership,
    own: RaftId,
    header: Option<&Header>,
) -> Result<RaftId, Refused> {
    let header = header.ok_or(Refused::NoHeader)?;
    if header.cluster != ours.cluster.0.as_slice() {
        return Err(Refused::OtherCluster {
            theirs: hex::encode(&header.cluster),
            ours: ours.cluster.to_string(),
        });
    }
    let incarnation = ours.incarnation;
    if (header.incarnation, header.tag) != (incarnation.counter.0, incarnation.tag) {
        return Err(Refused::OtherLife {
            theirs: header.incarnation,
            ours: incarnation.counter.0,
        });
    }
    if header.group != GROUP {
        return Err(Refused::OtherGroup(header.group));
    }
    if header.to != own {
        return Err(Refused::OtherNode {
            meant: header.to,
            ours: own,
        });
    }
    Ok(header.from)
}

impl Gate {
    pub(crate) fn new(membership: Membership, own: RaftId, state: Arc<StateStore>) -> Self {
        Self {
            membership,
            own,
            state,
            removed: watch::Sender::new(false),
        }
    }

    /// Becomes true when this node learns that it was removed.
    pub(crate) fn removed(&self) -> watch::Receiver<bool> {
        self.removed.subscribe()
    }

    /// Notes what a peer's refusal says of this node. A row that is gone is gone for ever: one peer's word is
    /// enough.
    pub(crate) fn heard(&self, failed: &CallFailed) {
        if failed.says_removed() {
            self.removed.send_replace(true);
        }
    }

    /// The cluster that this node belongs to.
    pub(crate) fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The header of a call to `to`.
    pub(crate) fn header(&self, to: RaftId) -> Header {
        let ours = &self.membership;
        Header {
            cluster: ours.cluster.0.to_vec().into(),
            incarnation: ours.incarnation.counter.0,
            tag: ours.incarnation.tag,
            group: GROUP,
            from: self.own,
            to,
        }
    }

    /// The caller's number, if a call with this header may come from `name`, and `name` is what the call demands.
    pub(crate) fn admit(
        &self,
        name: &NodeName,
        header: Option<&Header>,
        demanded: CallerTrust,
    ) -> Result<RaftId, Refused> {
        let number = check_address(&self.membership, self.own, header)?;
        let view = self.state.view();
        let standing = match self.standing(&view, name, number) {
            // The first node may have changed its name while it was alone, which the rest of its log will tell.
            Err(Refused::OtherName { .. }) if self.is_before_own_joining(&view)? => CallerTrust::Possible,
            standing => standing?,
        };
        match (standing, demanded) {
            (CallerTrust::Possible, CallerTrust::Member) => Err(Refused::Unknown {
                name: name.clone(),
                number,
            }),
            _ => Ok(number),
        }
    }

    /// Whether this node has joined later than all that it has applied.
    fn is_before_own_joining(&self, view: &View) -> Result<bool, Refused> {
        let is_founder = self
            .membership
            .founders
            .iter()
            .any(|founder| founder.id == self.own);
        Ok(!is_founder && queries::counters(view)?.node.0 < self.own)
    }

    /// What a caller is to this node. Name and number must not contradict what is applied here. A name
    /// gets a new number when its node is removed and joins again.
    fn standing(&self, view: &View, name: &NodeName, number: RaftId) -> Result<CallerTrust, Refused> {
        if let Some(record) = queries::node(view, NodeId(number))? {
            return if record.name == *name {
                Ok(CallerTrust::Member)
            } else {
                Err(Refused::OtherName {
                    name: name.clone(),
                    number,
                    known: record.name,
                })
            };
        }
        if number <= queries::counters(view)?.node.0 {
            return Err(Refused::Removed(number));
        }
        self.standing_of_founder(name, number)
    }

    /// Before anything is applied, the founders are known all the same.
    fn standing_of_founder(&self, name: &NodeName, number: RaftId) -> Result<CallerTrust, Refused> {
        for founder in &self.membership.founders {
            if founder.id == number && founder.name == *name {
                return Ok(CallerTrust::Member);
            }
            if founder.id == number {
                return Err(Refused::OtherName {
                    name: name.clone(),
                    number,
                    known: founder.name.clone(),
                });
            }
        }
        Ok(CallerTrust::Possible)
    }
}

#[cfg(test)]
mod tests {
    use raft_types::{ClusterId, DiskId, EncryptionDomain, Incarnation, IncarnationCounter};

    use super::*;
    use crate::directory::Founder;
    use crate::testing::{apply, entry, history, machine, member, pristine};

    const OWN: RaftId = 2;

    fn name(name: &str) -> NodeName {
        NodeName::new(name).unwrap()
    }

    fn gate(folder: &std::path::Path) -> Gate {
        let founder = |id: u64| Founder {
            id,
            name: name(&format!("node-{id}")),
            disk: DiskId([id as u8; 16]),
            address: String::new(),
        };
        let membership = Membership {
            cluster: ClusterId([7; 16]),
            incarnation: Incarnation {
                counter: IncarnationCounter(3),
                tag: 99,
            },
            domain: EncryptionDomain([1; 16]),
            founders: vec![founder(1), founder(2), founder(3)],
        };
        Gate::new(membership, OWN, Arc::clone(&pristine(folder).state))
    }

    /// What node 1 says when it calls node 2.
    fn header(gate: &Gate) -> Header {
        Header {
            from: 1,
            to: OWN,
            ..gate.header(OWN)
        }
    }

    #[test]
    fn gate_admits_members_and_rejects_wrong_header_fields() {
        let folder = tempfile::tempdir().unwrap();
        let gate = gate(folder.path());
        let caller = name("node-1");
        let admit = |change: fn(&mut Header)| {
            let mut header = header(&gate);
            change(&mut header);
            gate.admit(&caller, Some(&header), CallerTrust::Member)
        };
        assert_eq!(admit(|_| {}), Ok(1));
        let without = gate.admit(&caller, None, CallerTrust::Possible);
        assert_eq!(without, Err(Refused::NoHeader));
        assert!(matches!(
            admit(|header| header.cluster = vec![8; 16].into()),
            Err(Refused::OtherCluster { .. })
        ));
        assert!(matches!(
            admit(|header| header.cluster = bytes::Bytes::new()),
            Err(Refused::OtherCluster { .. })
        ));
        assert!(matches!(
            admit(|header| header.incarnation = 2),
            Err(Refused::OtherLife { .. })
        ));
        assert!(matches!(
            admit(|header| header.tag = 98),
            Err(Refused::OtherLife { .. })
        ));
        assert_eq!(admit(|header| header.group = 1), Err(Refused::OtherGroup(1)));
        assert!(matches!(
            admit(|header| header.to = 3),
            Err(Refused::OtherNode { meant: 3, ours: OWN })
        ));
    }

    #[test]
    fn nobody_calls_under_anothers_number_or_name() {
        let folder = tempfile::tempdir().unwrap();
        let gate = gate(folder.path());
        let as_number = |caller: &str, number| {
            let header = Header {
                from: number,
                ..header(&gate)
            };
            gate.admit(&name(caller), Some(&header), CallerTrust::Possible)
        };
        assert_eq!(as_number("node-3", 3), Ok(3));
        assert!(matches!(as_number("node-3", 1), Err(Refused::OtherName { .. })));
        // Joined since, perhaps: the log that says so may come by this very call.
        assert_eq!(as_number("node-9", 9), Ok(9));
        assert_eq!(as_number("node-3", 9), Ok(9));
        assert!(matches!(as_number("node-9", 3), Err(Refused::OtherName { .. })));
    }

    #[tokio::test]
    async fn unknown_caller_gets_retryable_error_on_member_calls() {
        let folder = tempfile::tempdir().unwrap();
        let store = member(folder.path());
        // Binds the cluster to node-1 alone.
        apply(&mut machine(&store), [entry(1, 1, 0, vec![history::bind()])]).await;
        let membership = store.membership().unwrap();
        let gate = Gate::new(membership, OWN, Arc::clone(&store.state));
        let ask = |caller: &str, number, demanded| {
            let header = Header {
                from: number,
                ..header(&gate)
            };
            gate.admit(&name(caller), Some(&header), demanded)
        };
        assert_eq!(ask("node-1", 1, CallerTrust::Member), Ok(1));
        // It has a certificate and has never joined, or was removed and calls itself another number. It may as well
        // have joined since.
        assert_eq!(ask("node-9", 9, CallerTrust::Possible), Ok(9));
        let refused = ask("node-9", 9, CallerTrust::Member).unwrap_err();
        assert!(matches!(refused, Refused::Unknown { number: 9, .. }), "{refused}");
        assert_eq!(Status::from(refused).code(), Code::Unavailable);
        // Renamed before this node has joined.
        assert_eq!(ask("renamed", 1, CallerTrust::Possible), Ok(1));
        assert!(ask("renamed", 1, CallerTrust::Member).is_err());
        // Removed and joined again while this node was away: it may lead, and is no member here until the log says so.
        assert_eq!(ask("node-1", 9, CallerTrust::Possible), Ok(9));
        assert!(matches!(
            ask("node-1", 9, CallerTrust::Member),
            Err(Refused::Unknown { .. })
        ));
    }

    #[test]
    fn founders_are_members_before_anything_is_applied() {
        let folder = tempfile::tempdir().unwrap();
        let gate = gate(folder.path());
        let ask = |caller: &str, number| {
            let header = Header {
                from: number,
                ..header(&gate)
            };
            gate.admit(&name(caller), Some(&header), CallerTrust::Member)
        };
        assert_eq!(ask("node-3", 3), Ok(3));
        assert!(matches!(ask("node-4", 4), Err(Refused::Unknown { .. })));
    }
}
