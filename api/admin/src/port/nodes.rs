use std::fmt;

use serde::Serialize;

/// Whether a node should be a voter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Vote {
    /// A value from a newer release.
    #[default]
    Unknown,
    /// The leader decides.
    Automatic,
    /// Voter, as soon as it has caught up.
    Voter,
    /// Non-voter; still serves clients.
    Learner,
}

/// Promotes or demotes a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SetVote {
    /// Its name.
    pub node: String,
    /// The requested setting.
    pub vote: Vote,
    /// How long to wait for the change to take effect, in milliseconds.
    pub wait_ms: u64,
}

/// Removes a node from the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoveNode {
    /// Its name.
    pub node: String,
    /// How long to wait until it is gone, in milliseconds.
    pub wait_ms: u64,
}

/// Replaces a node with another.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReplaceNode {
    /// The node to remove; it need not be running.
    pub old: String,
    /// The replacement, which must already have joined.
    pub new: String,
    /// How long to wait until the old one is gone, in milliseconds.
    pub wait_ms: u64,
}

/// Transfers leadership to another node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TransferLeadership {
    /// The new leader. Defaults to the node with the most up-to-date log.
    pub to: Option<String>,
    /// How long the change may take, in milliseconds.
    pub wait_ms: u64,
}

/// Creates a join token.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IssueToken {
    /// If set, only a node with this name can use the token.
    pub name: Option<String>,
    /// Number of instances that can join with the token.
    pub uses: u32,
    /// Validity period, in milliseconds.
    pub lifetime_ms: u64,
}

/// A newly created token. Its text cannot be retrieved again.
#[derive(Clone, Default, PartialEq, Eq, Serialize)]
pub struct IssuedToken {
    /// The secret that a joining instance presents.
    pub token: String,
    /// Token id, used to list and revoke it.
    pub id: String,
    /// The expiry time, in milliseconds since 1970.
    pub expires_ms: u64,
}

impl fmt::Debug for IssuedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("IssuedToken")
            .field("id", &self.id)
            .finish_non_exhaustive()
    }
}

/// The cluster's record of a join token.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Token {
    /// Token id.
    pub id: String,
    /// If set, only a node with this name can use the token.
    pub name: Option<String>,
    /// Remaining uses.
    pub uses: u32,
    /// The expiry time, in milliseconds since 1970.
    pub expires_ms: u64,
}
