//! Commands for cluster membership and voters.

use crate::codec::{choice, record};
use crate::digest::Digest;
use crate::ids::{DiskId, NodeId, TokenId};
use crate::names::NodeName;
use crate::records::VoteWish;

use super::RemoveNode;

record! {
    /// Says whether a node is to have a vote.
    #[derive(Copy)]
    pub struct SetNodeVote {
        /// The node.
        1 => node: NodeId,
        /// What is wished for.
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
    /// Lets a node take the place of another, which leaves: their votes change in one step.
    #[derive(Copy)]
    pub struct ReplaceNode {
        /// The node that leaves, dead or alive.
        1 => old: NodeId,
        /// A node that has joined.
        2 => new: NodeId,
    }
}

record! {
    /// Enters a token with which instances may join.
    pub struct IssueToken {
        /// Drawn with the secret.
        1 => id: TokenId,
        /// Digest of the secret.
        2 => secret: Digest,
        /// The only name that may join with it; any where it is absent.
        3 => name: Option<NodeName>,
        /// How many instances may join with it, at least 1.
        4 => uses: u32,
        /// How long it holds, in milliseconds of the replicated time, at least 1.
        5 => lifetime_millis: u64,
    }
}

record! {
    /// Takes a token back.
    #[derive(Copy)]
    pub struct RevokeToken {
        /// The token.
        1 => id: TokenId,
    }
}

record! {
    /// Lets an instance in that has an empty data directory and a token. Repeated by the same name and disk it
    /// costs no further use and gives the same number.
    pub struct JoinCluster {
        /// Its name, as its certificate proves it.
        1 => name: NodeName,
        /// Its data directory.
        2 => disk: DiskId,
        /// Where its peers reach it, `host:port`.
        3 => address: String,
        /// The token that it shows.
        4 => token: TokenId,
        /// Digest of the secret that it shows.
        5 => secret: Digest,
    }
}

choice! {
    /// What happens to members without a session that could number it. A repetition is known by the node.
    pub enum MemberChange {
        /// An instance joins.
        1 => Join(JoinCluster),
        /// The leader has taken a node that leaves out of the membership. Its row goes, its session is sealed.
        2 => Remove(RemoveNode),
    }
}
