use serde::Serialize;

use super::nodes::Vote;
use super::settings::Difference;

/// Cluster status as seen by the queried node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct ClusterStatus {
    /// Cluster id, generated at creation; 32 hex digits.
    pub cluster: String,
    /// Increased by each restore and forced recovery.
    pub incarnation: u32,
    /// The active feature level.
    pub feature_level: u32,
    /// The node that served this request.
    pub answered_by: String,
    /// The leader, if known.
    pub leader: Option<String>,
    /// The newest term that the answering node knows.
    pub term: u64,
    /// The nodes of the cluster.
    pub nodes: Vec<NodeStatus>,
    /// Open problems; empty if the cluster is healthy.
    pub problems: Vec<Problem>,
    /// The age of the newest metadata backup, automatic or manual, in milliseconds.
    pub backup_age_ms: Option<u64>,
}

/// An open problem.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The affected node; `None` for a cluster-wide problem.
    pub node: Option<String>,
    /// Human-readable description.
    pub what: String,
}

/// Raft role of a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Role {
    /// Not reported, or a value from a newer release.
    #[default]
    Unknown,
    /// The current leader.
    Leader,
    /// A voter that is not the leader.
    Follower,
    /// A non-voter.
    Learner,
    /// Being promoted to voter. Until that completes, no current or future voter should be shut down.
    Promoting,
}

/// Status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NodeStatus {
    /// Its name.
    pub name: String,
    /// Its id, which is never reused.
    pub id: u64,
    /// Its Raft role.
    pub role: Role,
    /// Whether the leader can reach the node.
    pub reachable: bool,
    /// Whether the node should be a voter.
    pub vote: Vote,
    /// Whether the node is being removed from the cluster.
    pub leaving: bool,
    /// Peer address; empty if unknown.
    pub address: String,
    /// The node's latest report; `None` if the leader has received none, or there is no leader.
    pub report: Option<NodeReport>,
}

/// A node's self-reported status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct NodeReport {
    /// Age of the report, in milliseconds.
    pub age_ms: u64,
    /// Log entries that others have applied and it had not.
    pub lag: u64,
    /// Holdfast version of the node.
    pub version: String,
    /// Process uptime, in milliseconds.
    pub uptime_ms: u64,
    /// Free bytes of the file system of its data directory.
    pub disk_free: u64,
    /// Total bytes of that file system.
    pub disk_total: u64,
    /// How far the node's clock is ahead of the leader's, in milliseconds. Includes the report's transit time.
    pub clock_offset_ms: i64,
    /// S3 listen address.
    pub s3_address: String,
    /// Revision of the settings in effect on the node.
    pub settings_revision: u64,
    /// Keys whose value in the configuration file (`after`) differs from the cluster settings (`before`).
    pub drift: Vec<Difference>,
    /// Settings keys that take effect at the node's next restart.
    pub awaiting_restart: Vec<String>,
    /// Number of bucket keys in use that the node cannot unwrap.
    pub keys_locked: u64,
}
