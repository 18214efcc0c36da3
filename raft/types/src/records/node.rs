use bytes::Bytes;

use crate::codec::{numbered, record};
use crate::digest::Digest;
use crate::ids::{BootNonce, DiskId, NodeId, SessionId};
use crate::names::NodeName;
use crate::records::{Declaration, RoleStamp};
use crate::time::MillisUtc;

numbered! {
    /// Whether a node is to have a vote.
    pub enum VoteWish {
        /// As the leader finds it good: it gets a vote while there are fewer voters than configured, and keeps it.
        0 => Automatic,
        /// As soon as it has caught up.
        1 => Voter,
        /// It serves clients without a vote.
        2 => Learner,
    }
}

record! {
    /// A node: name, disk and raft id bound together.
    pub struct NodeRecord {
        /// Its configured name.
        1 => name: NodeName,
        /// Its data directory. The name with another disk is refused.
        2 => disk: DiskId,
        /// When it was registered.
        3 => registered: MillisUtc,
        /// Its newest boot number; 0 before the first session.
        4 => boot: u64,
        /// The nonce of that boot.
        5 => nonce: Option<BootNonce>,
        /// The session of that boot.
        6 => session: Option<SessionId>,
        /// Fingerprint of the cluster part of its file, as last shown.
        7 => seen: Option<Digest>,
        /// Its peer address, `host:port`; empty if unknown.
        8 => address: String,
        /// Whether it is to have a vote.
        9 => vote: VoteWish,
        /// It is being taken out of the cluster.
        10 => leaving: bool,
        /// The node that takes its place; only of one that leaves.
        11 => replaced_by: Option<NodeId>,
    }
}

record! {
    /// The node of a name.
    pub struct NodeNameRecord {
        /// Its id.
        1 => node: NodeId,
    }
}

record! {
    /// A token with which instances may join.
    pub struct TokenRecord {
        /// Digest of its secret.
        1 => secret: Digest,
        /// The only name that may join with it.
        2 => name: Option<NodeName>,
        /// How many instances may still join with it.
        3 => uses: u32,
        /// From when on it does not hold any more.
        4 => expires: MillisUtc,
    }
}

record! {
    /// The cluster-wide settings.
    pub struct SettingsRecord {
        /// Index of the entry that took them, or that last revoked a role's sessions.
        1 => revision: u64,
        /// The settings; opaque to the state machine.
        2 => content: Bytes,
        /// Fingerprint of the content.
        3 => fingerprint: Digest,
        /// When they were taken.
        4 => taken: MillisUtc,
        /// The node that proposed them.
        5 => node: NodeId,
        /// The bucket configuration that they declare. Empty below feature level 6.
        6 => declarations: Vec<Declaration>,
        /// The stamps of the roles that they enable. Empty below feature level 6.
        7 => roles: Vec<RoleStamp>,
    }
}
