//! The cluster that a data directory belongs to, as recorded when the node bootstrapped or joined.

use raft_types::{ClusterId, DiskId, EncryptionDomain, Incarnation, NodeName};

/// Enough of a cluster to talk to its nodes before a single entry of its log has arrived.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Membership {
    /// Drawn when the cluster was founded.
    pub(crate) cluster: ClusterId,
    /// Its current incarnation.
    pub(crate) incarnation: Incarnation,
    /// Salt of the key derivation, drawn with the cluster id.
    pub(crate) domain: EncryptionDomain,
    /// The nodes with which it began, in the order of their numbers. Empty on a node that joined later.
    pub(crate) founders: Vec<Founder>,
}

/// A node of the first entry.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Founder {
    /// Its number.
    pub(crate) id: u64,
    /// Its configured name.
    pub(crate) name: NodeName,
    /// Its data directory.
    pub(crate) disk: DiskId,
    /// Where its peers reach it, `host:port`; empty in a cluster of one.
    pub(crate) address: String,
}
