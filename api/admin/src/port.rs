//! The admin port: the interface that a node provides for cluster administration.
//!
//! It consists of the trait [`AdminGateway`], its types, and the closed error enum [`Error`]. Callers are already
//! authenticated and authorized. Scripts read the field names, so fields are only ever added, as in
//! `proto/admin.proto`. Only requests and newly issued tokens contain secrets.

mod backends;
mod backups;
mod caller;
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

pub use backends::{Backend, BackendState};
pub use backups::Backup;
use bytes::Bytes;
pub use caller::{AdminCaller, CredentialKind};
pub use drains::{BackendAction, ChangeBackend, Drain, ListLosses, Loss, LossPage};
pub use error::Error;
use futures_util::Stream;
pub use garbage::{BackendGarbage, Garbage, Session};
pub use incidents::Incident;
pub use jobs::{ControlJob, Hold, Job, JobAction};
pub use nodes::{IssueToken, IssuedToken, RemoveNode, ReplaceNode, SetVote, Token, TransferLeadership, Vote};
pub use objects::{ObjectStat, ReplicaState, StatObject, StoredBlob, StoredReplica};
pub use probe::Probe;
pub use quarantine::Quarantine;
pub use raft_types::records::AdminRole;
pub use rebuild::{Finding, FindingCount, ListFindings, Rebuild};
pub use settings::{ApplyMode, ApplySettings, Difference, Settings, SettingsApplied};
pub use status::{ClusterStatus, NodeReport, NodeStatus, Problem, Role};
pub use upgrade::{LevelFeature, NodeLevels, Upgrade};

/// The name of the authenticated caller. Logged with each change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admin {
    /// A client that presented an admin certificate with this name, or the token of the HTTP API.
    Certified(String),
    /// A local user with access to the node's admin socket.
    Local {
        /// The uid, if the operating system reports it.
        user: Option<u32>,
    },
}

impl Admin {
    /// A caller with a role, named `NAME (ROLE)`.
    #[must_use]
    pub fn with_role(name: impl fmt::Display, role: AdminRole) -> Self {
        Self::Certified(format!("{name} ({})", role.name()))
    }

    /// The role given to [`with_role`](Self::with_role), or admin for a user of the local socket. Any other caller has
    /// none, and must be refused.
    #[must_use]
    pub fn granted_role(&self) -> Option<AdminRole> {
        match self {
            Self::Local { .. } => Some(AdminRole::Admin),
            Self::Certified(name) => {
                let (_, role) = name.strip_suffix(')')?.rsplit_once(" (")?;
                AdminRole::named(role)
            }
        }
    }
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

/// Admin operations, available on every node.
///
/// Responses cover the whole cluster, whichever node is queried. A mutating call returns once the change has taken
/// effect, or with an error that says whether it still may. Any call can be cancelled at any point; a change that has
/// started continues.
pub trait AdminGateway: Clone + Send + Sync + 'static {
    /// The bytes of a backup.
    type BackupContent: Stream<Item = Result<Bytes, Error>> + Send + 'static;

    /// Returns cluster and node status. Works without a leader.
    fn status(&self) -> impl Future<Output = Result<ClusterStatus, Error>> + Send;

    /// Promotes or demotes a node.
    fn set_vote(&self, admin: Admin, request: SetVote) -> impl Future<Output = Result<(), Error>> + Send;

    /// Removes a node from the cluster.
    fn remove_node(
        &self,
        admin: Admin,
        request: RemoveNode,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Replaces a node with one that has already joined.
    fn replace_node(
        &self,
        admin: Admin,
        request: ReplaceNode,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Transfers leadership and returns the new leader.
    fn transfer_leadership(
        &self,
        admin: Admin,
        request: TransferLeadership,
    ) -> impl Future<Output = Result<String, Error>> + Send;

    /// Creates a join token.
    fn issue_token(
        &self,
        admin: Admin,
        request: IssueToken,
    ) -> impl Future<Output = Result<IssuedToken, Error>> + Send;

    /// Lists the join tokens.
    fn tokens(&self) -> impl Future<Output = Result<Vec<Token>, Error>> + Send;

    /// Revokes the token with this id.
    fn revoke_token(&self, admin: Admin, id: String) -> impl Future<Output = Result<(), Error>> + Send;

    /// Lists every backend that was ever attached, in attachment order.
    fn backends(&self) -> impl Future<Output = Result<Vec<Backend>, Error>> + Send;

    /// Starts a backend lifecycle action. Returns once it is committed; the leader carries it out.
    fn change_backend(
        &self,
        admin: Admin,
        request: ChangeBackend,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Returns the progress of each drain.
    fn drains(&self) -> impl Future<Output = Result<Vec<Drain>, Error>> + Send;

    /// Lists objects and uploads that are unreadable, or would be without a given backend.
    fn losses(&self, request: ListLosses) -> impl Future<Output = Result<LossPage, Error>> + Send;

    /// Detects the capabilities of a backend's provider, from this node.
    fn probe_backend(
        &self,
        admin: Admin,
        backend: String,
    ) -> impl Future<Output = Result<Probe, Error>> + Send;

    /// Lists the background jobs and their deferred work.
    fn jobs(&self) -> impl Future<Output = Result<Vec<Job>, Error>> + Send;

    /// Pauses, resumes or triggers a job.
    fn control_job(
        &self,
        admin: Admin,
        request: ControlJob,
    ) -> impl Future<Output = Result<(), Error>> + Send;

    /// Returns pending deletions and sweeps, and what blocks them.
    fn garbage(&self) -> impl Future<Output = Result<Garbage, Error>> + Send;

    /// The cluster-wide settings.
    fn settings(&self) -> impl Future<Output = Result<Settings, Error>> + Send;

    /// Replaces the settings if their revision is the expected one, or previews the changes.
    fn apply_settings(
        &self,
        admin: Admin,
        request: ApplySettings,
    ) -> impl Future<Output = Result<SettingsApplied, Error>> + Send;

    /// Begins a backup of the metadata. Everything that was acknowledged before is in it.
    fn backup(&self, admin: Admin)
    -> impl Future<Output = Result<Backup<Self::BackupContent>, Error>> + Send;

    /// Confirms that a backup is safely stored. Until then it does not count, and data that an earlier backup refers to
    /// is retained.
    fn confirm_backup(&self, admin: Admin, index: u64) -> impl Future<Output = Result<(), Error>> + Send;

    /// Returns the active feature level and the levels that each node supports.
    fn upgrade(&self) -> impl Future<Output = Result<Upgrade, Error>> + Send;

    /// Activates the newest feature level. Refused while any node is unreachable or does not support it.
    fn finalize_upgrade(&self, admin: Admin) -> impl Future<Output = Result<Upgrade, Error>> + Send;

    /// Lists earlier incarnations that are quarantined or still being swept.
    fn quarantines(&self) -> impl Future<Output = Result<Vec<Quarantine>, Error>> + Send;

    /// Ends the quarantine of an incarnation, so that its unreferenced data is deleted.
    fn end_quarantine(
        &self,
        admin: Admin,
        incarnation: u32,
    ) -> impl Future<Output = Result<Quarantine, Error>> + Send;

    /// The last rebuild of the metadata from the backends.
    fn rebuild(&self) -> impl Future<Output = Result<Rebuild, Error>> + Send;

    /// Returns a page of the rebuild report. An empty page marks the end.
    fn findings(&self, request: ListFindings) -> impl Future<Output = Result<Vec<Finding>, Error>> + Send;

    /// Accepts the rebuild, enabling writes and garbage collection.
    fn accept_rebuild(&self, admin: Admin) -> impl Future<Output = Result<Rebuild, Error>> + Send;

    /// Deletes an accepted rebuild and its report from the metadata. Returns the deleted record.
    fn forget_rebuild(&self, admin: Admin) -> impl Future<Output = Result<Rebuild, Error>> + Send;

    /// Lists recorded invariant violations, oldest first.
    fn incidents(&self) -> impl Future<Output = Result<Vec<Incident>, Error>> + Send;

    /// Deletes an incident record.
    fn dismiss_incident(
        &self,
        admin: Admin,
        id: String,
    ) -> impl Future<Output = Result<Incident, Error>> + Send;

    /// Returns an object's metadata and replica locations.
    fn stat_object(&self, request: StatObject) -> impl Future<Output = Result<ObjectStat, Error>> + Send;

    /// Like [`stat_object`](Self::stat_object), with the caller for the audit log.
    fn stat_object_as(
        &self,
        _admin: Admin,
        request: StatObject,
    ) -> impl Future<Output = Result<ObjectStat, Error>> + Send {
        self.stat_object(request)
    }

    /// Like [`change_backend`](Self::change_backend), for a node that authorizes the request's arguments.
    fn change_backend_as(
        &self,
        caller: AdminCaller,
        request: ChangeBackend,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        self.change_backend(caller.admin(), request)
    }

    /// Like [`control_job`](Self::control_job), for a node that authorizes the request's arguments.
    fn control_job_as(
        &self,
        caller: AdminCaller,
        request: ControlJob,
    ) -> impl Future<Output = Result<(), Error>> + Send {
        self.control_job(caller.admin(), request)
    }

    /// Like [`apply_settings`](Self::apply_settings), for a node that authorizes the request's arguments.
    fn apply_settings_as(
        &self,
        caller: AdminCaller,
        request: ApplySettings,
    ) -> impl Future<Output = Result<SettingsApplied, Error>> + Send {
        self.apply_settings(caller.admin(), request)
    }
}
