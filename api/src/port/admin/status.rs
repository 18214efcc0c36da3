use serde::Serialize;

use super::nodes::Vote;
use super::settings::Difference;

/// How a cluster is, as far as the node that was asked can tell.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClusterStatus {
    /// Drawn when the cluster was founded, 32 hex digits.
    pub cluster: String,
    /// Raised by each restore and forced recovery.
    pub incarnation: u32,
    /// Which behaviour is switched on.
    pub feature_level: u32,
    /// The node that answers.
    pub answered_by: String,
    /// The node that leads, if one is known.
    pub leader: Option<String>,
    /// The newest term that the answering node knows.
    pub term: u64,
    /// The nodes of the cluster.
    pub nodes: Vec<NodeStatus>,
    /// What is not as it should be; empty where all is well.
    pub problems: Vec<Problem>,
}

/// Something that is not as it should be.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The node that has it; `None` where it is the cluster's.
    pub node: Option<String>,
    /// In words.
    pub what: String,
}

/// What a node is to the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Nobody says, or a newer release does.
    #[default]
    Unknown,
    /// It leads.
    Leader,
    /// It has a vote and follows.
    Follower,
    /// It has no vote.
    Learner,
    /// It is getting a vote. Until it has it, no node that votes or is to vote should be switched off.
    Promoting,
}

/// How a node is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NodeStatus {
    /// Its name.
    pub name: String,
    /// Its number, never used again.
    pub id: u64,
    /// What it is to the cluster.
    pub role: Role,
    /// Whether the leader hears of it.
    pub reachable: bool,
    /// Whether it is to have a vote.
    pub vote: Vote,
    /// It is being taken out of the cluster.
    pub leaving: bool,
    /// Where its peers reach it; empty where nobody has said it.
    pub address: String,
    /// What it said of itself last; `None` where the leader never heard of it, or nobody leads.
    pub report: Option<NodeReport>,
}

/// What a node said of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NodeReport {
    /// How long ago, in milliseconds.
    pub age_ms: u64,
    /// Log entries that others have applied and it had not.
    pub lag: u64,
    /// Release that it runs.
    pub version: String,
    /// Since its process began, in milliseconds.
    pub uptime_ms: u64,
    /// Free bytes of the file system of its data directory.
    pub disk_free: u64,
    /// All bytes of it.
    pub disk_total: u64,
    /// How far its clock is ahead of the leader's, in milliseconds; the way of the report is in it.
    pub clock_offset_ms: i64,
    /// Where it serves S3.
    pub s3_address: String,
    /// Revision of the settings that it goes by.
    pub settings_revision: u64,
    /// Where its file says otherwise than the settings of the cluster: those before, the file after.
    pub drift: Vec<Difference>,
    /// Keys of the settings that it takes over at its next start.
    pub awaiting_restart: Vec<String>,
    /// Keys of buckets that are in use and that it cannot open.
    pub keys_locked: u64,
}
