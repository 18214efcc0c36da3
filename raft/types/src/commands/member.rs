//! Commands for cluster membership and voters.

use crate::codec::{choice, record};
use crate::digest::Digest;
use crate::ids::{DiskId, NodeId, TokenId};
use crate::names::NodeName;
use crate::records::VoteWish;

use super::RemoveNode;

record! {
    /// Sets whether a node should be a voter.
    #[derive(Copy)]
    pub struct SetNodeVote {
        /// The node.
        1 => node: NodeId,
        /// The requested role.
        2 => vote: VoteWish,
    }
}

record! {
    /// Marks a node as leaving. The leader removes it from the membership and then deletes its row. Irreversible: the
    /// node can only join again as a new member.
    #[derive(Copy)]
    pub struct RetireNode {
        /// The node.
        1 => node: NodeId,
    }
}

record! {
    /// Replaces a node with another. Both votes change in one step, and the old node leaves.
    #[derive(Copy)]
    pub struct ReplaceNode {
        /// The node to remove, whether or not it is running.
        1 => old: NodeId,
        /// A node that has joined.
        2 => new: NodeId,
    }
}

record! {
    /// Registers a join token.
    pub struct IssueToken {
        /// Generated with the secret.
        1 => id: TokenId,
        /// Digest of the secret.
        2 => secret: Digest,
        /// The only node name that may use it. `None` allows any name.
        3 => name: Option<NodeName>,
        /// How many instances may join with it, at least 1.
        4 => uses: u32,
        /// Its lifetime in milliseconds of cluster time, at least 1.
        5 => lifetime_millis: u64,
    }
}

record! {
    /// Revokes a join token.
    #[derive(Copy)]
    pub struct RevokeToken {
        /// The token.
        1 => id: TokenId,
    }
}

record! {
    /// Admits a node that has an empty data directory and a token. A retry with the same name and disk returns the
    /// same id and does not consume another use.
    pub struct JoinCluster {
        /// Its name, authenticated by its certificate.
        1 => name: NodeName,
        /// Its data directory.
        2 => disk: DiskId,
        /// Its peer address, `host:port`.
        3 => address: String,
        /// The presented token.
        4 => token: TokenId,
        /// Digest of the presented secret.
        5 => secret: Digest,
    }
}

choice! {
    /// A membership change that has no session, and so no sequence number. Deduplicated by node.
    pub enum MemberChange {
        /// An instance joins.
        1 => Join(JoinCluster),
        /// The leader has removed a leaving node from the Raft membership. Deletes its row and fences its session.
        2 => Remove(RemoveNode),
    }
}
