//! The `Hello` exchange, by which nodes identify themselves before they share a cluster.

use std::sync::Arc;

use parking_lot::Mutex;
use raft_time::Clock;
use raft_types::{
    ClusterId, DiskId, EncryptionDomain, FeatureLevel, Incarnation, IncarnationCounter, JoinToken, NodeName,
};

use crate::directory::{Founder, Membership};
use crate::network::address_book::{AddressBook, Source};
use crate::network::wire::{self, Malformed};

/// This node, as it introduces itself.
pub(crate) struct Hello {
    cluster_name: String,
    address: String,
    disk: DiskId,
    /// Names of the configured peers, in order.
    configured: Vec<String>,
    book: Arc<AddressBook>,
    clock: Arc<dyn Clock>,
    membership: Mutex<Option<Membership>>,
}

/// What another node says of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Introduction {
    pub(crate) cluster_name: String,
    /// Where it wants to be reached; empty where it does not say.
    pub(crate) address: String,
    pub(crate) disk: DiskId,
    pub(crate) configured: Vec<String>,
    pub(crate) membership: Option<Membership>,
}

impl Hello {
    pub(crate) fn new(
        cluster_name: String,
        address: String,
        disk: DiskId,
        configured: Vec<String>,
        book: Arc<AddressBook>,
        clock: Arc<dyn Clock>,
        membership: Option<Membership>,
    ) -> Self {
        Self {
            cluster_name,
            address,
            disk,
            configured,
            book,
            clock,
            membership: Mutex::new(membership),
        }
    }

    /// From now on this node says that it belongs to a cluster.
    pub(crate) fn belong_to(&self, membership: Membership) {
        *self.membership.lock() = Some(membership);
    }

    /// Whether this node belongs to an earlier incarnation of the same cluster.
    pub(super) fn is_earlier_than(&self, other: &Membership) -> bool {
        let own = self.membership.lock();
        own.as_ref().is_some_and(|own| {
            own.cluster == other.cluster && own.incarnation.counter < other.incarnation.counter
        })
    }

    /// The nodes with which the cluster began.
    pub(super) fn founders(&self) -> Vec<NodeName> {
        let membership = self.membership.lock();
        let founders = membership.iter().flat_map(|known| &known.founders);
        founders.map(|founder| founder.name.clone()).collect()
    }

    /// The question that this node asks.
    pub(crate) fn question(&self) -> wire::HelloRequest {
        wire::HelloRequest {
            cluster_name: self.cluster_name.clone(),
            address: self.address.clone(),
            disk: self.disk.0.to_vec().into(),
            configured: self.configured.clone(),
        }
    }

    /// How this node asks to be let into a cluster.
    pub(super) fn request_to_join(&self, token: &JoinToken) -> wire::JoinRequest {
        wire::JoinRequest {
            cluster_name: self.cluster_name.clone(),
            disk: self.disk.0.to_vec().into(),
            address: self.address.clone(),
            token: token.reveal(),
            feature_level: FeatureLevel::NEWEST.0,
        }
    }

    /// The answer to another's question, from which its address is learnt.
    pub(super) fn answer(&self, caller: &NodeName, question: &wire::HelloRequest) -> wire::HelloReply {
        if question.cluster_name == self.cluster_name {
            self.book.note(caller, &question.address, Source::Peer);
        }
        wire::HelloReply {
            cluster_name: self.cluster_name.clone(),
            disk: self.disk.0.to_vec().into(),
            configured: self.configured.clone(),
            membership: self.membership.lock().as_ref().map(Into::into),
            clock: self.clock.now().0,
            address: self.address.clone(),
        }
    }

    pub(crate) fn cluster_name(&self) -> &str {
        &self.cluster_name
    }

    /// Where this node wants to be reached.
    pub(crate) fn address(&self) -> &str {
        &self.address
    }

    pub(crate) fn configured(&self) -> &[String] {
        &self.configured
    }
}

impl TryFrom<wire::HelloReply> for Introduction {
    type Error = Malformed;

    fn try_from(reply: wire::HelloReply) -> Result<Self, Malformed> {
        Ok(Self {
            cluster_name: reply.cluster_name,
            address: reply.address,
            disk: DiskId(sixteen(&reply.disk)?),
            configured: reply.configured,
            membership: reply.membership.map(TryInto::try_into).transpose()?,
        })
    }
}

impl From<&Membership> for wire::Membership {
    fn from(membership: &Membership) -> Self {
        let founders = membership.founders.iter();
        Self {
            cluster: membership.cluster.0.to_vec().into(),
            incarnation: membership.incarnation.counter.0,
            tag: membership.incarnation.tag,
            domain: membership.domain.0.to_vec().into(),
            founders: founders
                .map(|founder| wire::Founder {
                    id: founder.id,
                    name: founder.name.to_string(),
                    disk: founder.disk.0.to_vec().into(),
                    address: founder.address.clone(),
                })
                .collect(),
        }
    }
}

impl TryFrom<wire::Membership> for Membership {
    type Error = Malformed;

    fn try_from(membership: wire::Membership) -> Result<Self, Malformed> {
        if membership.incarnation == 0 {
            return Err(Malformed("incarnation is missing"));
        }
        let founders = membership.founders.into_iter().map(|founder| {
            Ok(Founder {
                id: founder.id,
                name: NodeName::new(founder.name).map_err(|_| Malformed("invalid founder name"))?,
                disk: DiskId(sixteen(&founder.disk)?),
                address: founder.address,
            })
        });
        Ok(Self {
            cluster: ClusterId(sixteen(&membership.cluster)?),
            incarnation: Incarnation {
                counter: IncarnationCounter(membership.incarnation),
                tag: membership.tag,
            },
            domain: EncryptionDomain(sixteen(&membership.domain)?),
            founders: founders.collect::<Result<_, Malformed>>()?,
        })
    }
}

fn sixteen(bytes: &[u8]) -> Result<[u8; 16], Malformed> {
    bytes
        .try_into()
        .map_err(|_| Malformed("an id is not 16 bytes long"))
}
