//! What those who administer a cluster need from the node.
//!
//! One trait, [`AdminGateway`], its types, and one closed error, [`Error`]. Whoever calls has proven to be an
//! admin: each may do everything. The fields of the types are the names that scripts read, so they are only ever
//! added to, like those of `proto/admin.proto`. No type but a request holds a secret.

mod backends;
mod backups;
mod drains;
mod error;
mod garbage;
mod incidents;
mod jobs;
mod nodes;
mod objects;
mod probe;
mod quarantine;
mod rebuild;
mod settings;
mod status;
mod upgrade;

use std::fmt;
use std::future::Future;

use bytes::Bytes;
use futures_util::Stream;

pub use backends::{Backend, BackendState};
pub use backups::Backup;
pub use drains::{BackendAction, ChangeBackend, Drain, ListLosses, Loss, LossPage};
pub use error::Error;
pub use garbage::{BackendGarbage, Garbage, Session};
pub use incidents::Incident;
pub use jobs::{ControlJob, Hold, Job, JobAction};
pub use nodes::{IssueToken, IssuedToken, RemoveNode, ReplaceNode, SetVote, Token, TransferLeadership, Vote};
pub use objects::{ObjectStat, ReplicaState, StatObject, StoredBlob, StoredReplica};
pub use probe::Probe;
pub use quarantine::Quarantine;
pub use rebuild::{Finding, FindingCount, ListFindings, Rebuild};
pub use settings::{ApplyMode, ApplySettings, Difference, Settings, SettingsApplied};
pub use status::{ClusterStatus, NodeReport, NodeStatus, Problem, Role};
pub use upgrade::{LevelFeature, NodeLevels, Upgrade};

/// Who asks. Written into the log beside what was changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admin {
    /// Whoever has shown the certificate of this name.
    Certified(String),
    /// Somebody on the node's own machine who may open its private socket.
    Local {
        /// The user's number there, where the system tells it.
        user: Option<u32>,
    },
}

impl fmt::Display for Admin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Certified(name) => f.write_str(name),
            Self::Local { user: Some(user) } => write!(f, "local user {user}"),
            Self::Local { user: None } => f.write_str("a local user"),
        }
    }
}

/// What an admin can ask of any node.
///
/// Answers are about the whole cluster, whichever node is asked. A call that changes something returns once that
/// has happened, or with an error that says whether it may still happen. Any call may be dropped at any point; a
/// change that was begun takes its course.
pub trait AdminGateway: Clone + Send + Sync + 'static {
    /// The bytes of a backup.
    type BackupContent: Stream<Item = Result<Bytes, Error>> + Send + 'static;

    /// How the cluster and its nodes are. Needs no leader.
    fn status(&self) -> impl Future<Output = Result<ClusterStatus, Error>> + Send;

    /// Gives a node a vote, or takes it.
    fn set_vote(&self, admin: Admin, request: SetVote) -> impl Future<Output = Result<(), Error>> + Send;

    /// Takes a node out of the cluster.
    fn remove_node(
        &self,
        admin: Admin,
        request: RemoveNode,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Lets a node that has joined take the place of another, which leaves.
    fn replace_node(
        &self,
        admin: Admin,
        request: ReplaceNode,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Lets another node lead. Returns which one does.
    fn transfer_leadership(
        &self,
        admin: Admin,
        request: TransferLeadership,
    ) -> impl Future<Output = Result<String, Error>> + Send;

    /// Makes a token with which nodes may join.
    fn issue_token(
        &self,
        admin: Admin,
        request: IssueToken,
    ) -> impl Future<Output = Result<IssuedToken, Error>> + Send;

    /// The tokens that stand.
    fn tokens(&self) -> impl Future<Output = Result<Vec<Token>, Error>> + Send;

    /// Takes the token of this id back.
    fn revoke_token(&self, admin: Admin, id: String) -> impl Future<Output = Result<(), Error>> + Send;

    /// Every backend that was ever attached, in the order in which they were.
    fn backends(&self) -> impl Future<Output = Result<Vec<Backend>, Error>> + Send;

    /// Begins a step in a backend's life. Returns once the cluster has taken it up; the leader carries it out.
    fn change_backend(
        &self,
        admin: Admin,
        request: ChangeBackend,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// How far the drains have come.
    fn drains(&self) -> impl Future<Output = Result<Vec<Drain>, Error>> + Send;

    /// What cannot be read any more, or could not without a backend.
    fn losses(&self, request: ListLosses) -> impl Future<Output = Result<LossPage, Error>> + Send;

    /// Tries out from this node what the provider of a backend can do.
    fn probe_backend(
        &self,
        admin: Admin,
        backend: String,
    ) -> impl Future<Output = Result<Probe, Error>> + Send;

    /// What the background jobs do, and what they hold back.
    fn jobs(&self) -> impl Future<Output = Result<Vec<Job>, Error>> + Send;

    /// Pauses, resumes or wakes a job.
    fn control_job(
        &self,
        admin: Admin,
        request: ControlJob,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// What waits to be deleted or swept, and why.
    fn garbage(&self) -> impl Future<Output = Result<Garbage, Error>> + Send;

    /// The cluster-wide settings.
    fn settings(&self) -> impl Future<Output = Result<Settings, Error>> + Send;

    /// Puts other settings in the place of those that the admin has seen, or says what that would change.
    fn apply_settings(
        &self,
        admin: Admin,
        request: ApplySettings,
    ) -> impl Future<Output = Result<SettingsApplied, Error>> + Send;

    /// Begins a backup of the metadata. Everything that was acknowledged before is in it.
    fn backup(&self, admin: Admin)
    -> impl Future<Output = Result<Backup<Self::BackupContent>, Error>> + Send;

    /// Notes that a backup is kept where it is to be. Until then it does not count, and what an earlier one needs
    /// stays.
    fn confirm_backup(&self, admin: Admin, index: u64) -> impl Future<Output = Result<(), Error>> + Send;

    /// What the nodes know, and what of it is switched on.
    fn upgrade(&self) -> impl Future<Output = Result<Upgrade, Error>> + Send;

    /// Switches on what all nodes know; refused while one of them knows less than another, or is not heard of.
    fn finalize_upgrade(&self, admin: Admin) -> impl Future<Output = Result<Upgrade, Error>> + Send;

    /// The earlier lives that are in quarantine, or are still being swept after that.
    fn quarantines(&self) -> impl Future<Output = Result<Vec<Quarantine>, Error>> + Send;

    /// Lets what no object refers to be deleted of an earlier life.
    fn end_quarantine(
        &self,
        admin: Admin,
        incarnation: u32,
    ) -> impl Future<Output = Result<Quarantine, Error>> + Send;

    /// The last rebuild of the metadata from the backends.
    fn rebuild(&self) -> impl Future<Output = Result<Rebuild, Error>> + Send;

    /// A page of what it has found; empty after the last.
    fn findings(&self, request: ListFindings) -> impl Future<Output = Result<Vec<Finding>, Error>> + Send;

    /// Lets the rebuilt cluster take writes and delete garbage.
    fn accept_rebuild(&self, admin: Admin) -> impl Future<Output = Result<Rebuild, Error>> + Send;

    /// Removes an accepted rebuild and its findings from the metadata. Returns it once more.
    fn forget_rebuild(&self, admin: Admin) -> impl Future<Output = Result<Rebuild, Error>> + Send;

    /// Broken invariants that were recorded, oldest first.
    fn incidents(&self) -> impl Future<Output = Result<Vec<Incident>, Error>> + Send;

    /// Removes the record of one that was looked into.
    fn dismiss_incident(
        &self,
        admin: Admin,
        id: String,
    ) -> impl Future<Output = Result<Incident, Error>> + Send;

    /// What is known of an object, and where its bytes are.
    fn stat_object(&self, request: StatObject) -> impl Future<Output = Result<ObjectStat, Error>> + Send;
}
