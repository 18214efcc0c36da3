//! Makes the calls of an admin.

use std::future::{Ready, ready};
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

use super::backup::BackupPieces;
use super::status::said;
use super::translate::Spoken;
use super::wire;
use super::wire::admin_client::AdminClient as Calls;
use crate::port::admin::{
    ApplySettings, Backend, ChangeBackend, ClusterStatus, ControlJob, Drain, Error, Finding, Garbage,
    Incident, IssueToken, IssuedToken, Job, ListFindings, ListLosses, LossPage, ObjectStat, Probe,
    Quarantine, Rebuild, RemoveNode, ReplaceNode, SetVote, Settings, SettingsApplied, StatObject, Token,
    TransferLeadership, Upgrade,
};

/// HTTP/2 wants to know whom it talks to; nobody looks at it.
const ORIGIN: &str = "http://admin.holdfast.internal";
/// A node that says nothing is asked whether it is still there, this often.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// How long it may take to answer that.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Talks to one node, over one stream.
#[derive(Clone, Debug)]
pub struct AdminClient(Calls<Channel>);

/// Why a call has no result.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The node has said so.
    #[error(transparent)]
    Said(#[from] Error),
    /// The node runs a release that does not know this call.
    #[error("the node runs an older release, which cannot do this")]
    Unknown,
    /// The stream broke; a change may or may not happen.
    #[error("the connection to the node broke: {0}")]
    Broken(String),
}

impl From<Status> for CallError {
    fn from(status: Status) -> Self {
        if let Some(error) = said(&status) {
            return Self::Said(error);
        }
        match status.code() {
            tonic::Code::Unimplemented => Self::Unknown,
            _ => Self::Broken(with_causes(&status)),
        }
    }
}

fn with_causes(status: &Status) -> String {
    let mut text = status.message().to_owned();
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}

impl AdminClient {
    /// Talks over a stream to a node that takes its other end for an admin.
    ///
    /// # Errors
    /// The other end does not speak HTTP/2.
    pub async fn over(
        stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ) -> Result<Self, CallError> {
        let endpoint = Endpoint::from_static(ORIGIN)
            .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
            .keep_alive_timeout(KEEPALIVE_TIMEOUT);
        let connected = endpoint.connect_with_connector(Once(Some(stream))).await;
        match connected {
            Ok(channel) => Ok(Self(Calls::new(channel))),
            Err(error) => Err(CallError::Broken(with_causes(&Status::from_error(error.into())))),
        }
    }

    /// How the cluster and its nodes are.
    ///
    /// # Errors
    /// As every call: what the node says, or why it says nothing.
    pub async fn status(&mut self) -> Result<ClusterStatus, CallError> {
        heard(self.0.get_status(wire::GetStatusRequest {}).await)
    }

    /// Gives a node a vote, or takes it.
    ///
    /// # Errors
    /// As every call.
    pub async fn set_vote(&mut self, request: SetVote) -> Result<(), CallError> {
        self.0.set_vote(request.say()).await?;
        Ok(())
    }

    /// Takes a node out of the cluster.
    ///
    /// # Errors
    /// As every call.
    pub async fn remove_node(&mut self, request: RemoveNode) -> Result<(), CallError> {
        self.0.remove_node(request.say()).await?;
        Ok(())
    }

    /// Lets a node take the place of another.
    ///
    /// # Errors
    /// As every call.
    pub async fn replace_node(&mut self, request: ReplaceNode) -> Result<(), CallError> {
        self.0.replace_node(request.say()).await?;
        Ok(())
    }

    /// Lets another node lead. Returns which one does.
    ///
    /// # Errors
    /// As every call.
    pub async fn transfer_leadership(&mut self, request: TransferLeadership) -> Result<String, CallError> {
        let leader = self.0.transfer_leadership(request.say()).await?;
        Ok(leader.into_inner().name)
    }

    /// Makes a token with which nodes may join.
    ///
    /// # Errors
    /// As every call.
    pub async fn issue_token(&mut self, request: IssueToken) -> Result<IssuedToken, CallError> {
        heard(self.0.issue_token(request.say()).await)
    }

    /// The tokens that stand.
    ///
    /// # Errors
    /// As every call.
    pub async fn tokens(&mut self) -> Result<Vec<Token>, CallError> {
        let list = self.0.list_tokens(wire::ListTokensRequest {}).await?;
        Ok(Spoken::hear(list.into_inner().tokens))
    }

    /// Takes the token of this id back.
    ///
    /// # Errors
    /// As every call.
    pub async fn revoke_token(&mut self, id: String) -> Result<(), CallError> {
        self.0.revoke_token(wire::RevokeTokenRequest { id }).await?;
        Ok(())
    }

    /// Begins a backup of the metadata.
    ///
    /// # Errors
    /// As every call.
    pub async fn backup(&mut self) -> Result<BackupPieces, CallError> {
        let messages = self.0.backup(wire::BackupRequest {}).await?;
        Ok(BackupPieces::new(messages.into_inner()))
    }

    /// Says that a backup whose pieces have all come is kept where it is to be: from now on it counts.
    ///
    /// # Errors
    /// As every call. The backup is as good, but the cluster may delete what it needs sooner.
    pub async fn confirm_backup(&mut self, pieces: &BackupPieces) -> Result<(), CallError> {
        let index = pieces
            .index()
            .ok_or_else(|| CallError::Broken("the backup has not come to its end".to_owned()))?;
        self.0
            .confirm_backup(wire::ConfirmBackupRequest { index })
            .await?;
        Ok(())
    }

    /// Every backend that was ever attached.
    ///
    /// # Errors
    /// As every call.
    pub async fn backends(&mut self) -> Result<Vec<Backend>, CallError> {
        let list = self.0.list_backends(wire::ListBackendsRequest {}).await?;
        Ok(Spoken::hear(list.into_inner().backends))
    }

    /// Begins a step in a backend's life. Returns once the cluster has taken it up; the leader carries it out.
    ///
    /// # Errors
    /// As every call.
    pub async fn change_backend(&mut self, request: ChangeBackend) -> Result<(), CallError> {
        self.0.change_backend(request.say()).await?;
        Ok(())
    }

    /// How far the drains have come.
    ///
    /// # Errors
    /// As every call.
    pub async fn drains(&mut self) -> Result<Vec<Drain>, CallError> {
        let list = self.0.list_drains(wire::ListDrainsRequest {}).await?;
        Ok(Spoken::hear(list.into_inner().drains))
    }

    /// What cannot be read any more, or could not without a backend.
    ///
    /// # Errors
    /// As every call.
    pub async fn losses(&mut self, request: ListLosses) -> Result<LossPage, CallError> {
        heard(self.0.list_losses(request.say()).await)
    }

    /// Has the node try out what the provider of a backend can do.
    ///
    /// # Errors
    /// The call has failed, or the probe.
    pub async fn probe_backend(&mut self, backend: String) -> Result<Probe, CallError> {
        heard(self.0.probe_backend(wire::ProbeBackendRequest { backend }).await)
    }

    /// What the background jobs do, and what they hold back.
    ///
    /// # Errors
    /// As every call.
    pub async fn jobs(&mut self) -> Result<Vec<Job>, CallError> {
        let list = self.0.list_jobs(wire::ListJobsRequest {}).await?;
        Ok(Spoken::hear(list.into_inner().jobs))
    }

    /// Pauses, resumes or wakes a job.
    ///
    /// # Errors
    /// As every call.
    pub async fn control_job(&mut self, request: ControlJob) -> Result<(), CallError> {
        self.0.control_job(request.say()).await?;
        Ok(())
    }

    /// What waits to be deleted or swept, and why.
    ///
    /// # Errors
    /// As every call.
    pub async fn garbage(&mut self) -> Result<Garbage, CallError> {
        heard(self.0.get_garbage(wire::GetGarbageRequest {}).await)
    }

    /// The cluster-wide settings, without their secrets.
    ///
    /// # Errors
    /// As every call.
    pub async fn settings(&mut self) -> Result<Settings, CallError> {
        heard(self.0.get_settings(wire::GetSettingsRequest {}).await)
    }

    /// Puts other settings in the place of those that hold, or says what that would change.
    ///
    /// # Errors
    /// As every call.
    pub async fn apply_settings(&mut self, request: ApplySettings) -> Result<SettingsApplied, CallError> {
        heard(self.0.apply_settings(request.say()).await)
    }

    /// What the nodes know, and what of it is switched on.
    ///
    /// # Errors
    /// As every call.
    pub async fn upgrade(&mut self) -> Result<Upgrade, CallError> {
        heard(self.0.get_upgrade(wire::GetUpgradeRequest {}).await)
    }

    /// Switches on what all nodes know.
    ///
    /// # Errors
    /// As every call.
    pub async fn finalize_upgrade(&mut self) -> Result<Upgrade, CallError> {
        heard(self.0.finalize_upgrade(wire::FinalizeUpgradeRequest {}).await)
    }

    /// The earlier lives that are in quarantine, or are still being swept after that.
    ///
    /// # Errors
    /// As every call.
    pub async fn quarantines(&mut self) -> Result<Vec<Quarantine>, CallError> {
        let list = self.0.list_quarantines(wire::ListQuarantinesRequest {}).await?;
        Ok(Spoken::hear(list.into_inner().quarantines))
    }

    /// Lets what no object refers to be deleted of an earlier life.
    ///
    /// # Errors
    /// As every call.
    pub async fn end_quarantine(&mut self, incarnation: u32) -> Result<Quarantine, CallError> {
        let request = wire::EndQuarantineRequest { incarnation };
        heard(self.0.end_quarantine(request).await)
    }

    /// The last rebuild of the metadata from the backends.
    ///
    /// # Errors
    /// As every call.
    pub async fn rebuild(&mut self) -> Result<Rebuild, CallError> {
        heard(self.0.get_rebuild(wire::GetRebuildRequest {}).await)
    }

    /// A page of what it has found; empty after the last.
    ///
    /// # Errors
    /// As every call.
    pub async fn findings(&mut self, request: ListFindings) -> Result<Vec<Finding>, CallError> {
        let list = self.0.list_findings(request.say()).await?;
        Ok(Spoken::hear(list.into_inner().findings))
    }

    /// Lets the rebuilt cluster take writes and delete garbage.
    ///
    /// # Errors
    /// As every call.
    pub async fn accept_rebuild(&mut self) -> Result<Rebuild, CallError> {
        heard(self.0.accept_rebuild(wire::AcceptRebuildRequest {}).await)
    }

    /// Removes an accepted rebuild and its findings from the metadata. Returns it once more.
    ///
    /// # Errors
    /// As every call.
    pub async fn forget_rebuild(&mut self) -> Result<Rebuild, CallError> {
        heard(self.0.forget_rebuild(wire::ForgetRebuildRequest {}).await)
    }

    /// Broken invariants that were recorded, oldest first.
    ///
    /// # Errors
    /// As every call.
    pub async fn incidents(&mut self) -> Result<Vec<Incident>, CallError> {
        let list = self.0.list_incidents(wire::ListIncidentsRequest {}).await?;
        Ok(Spoken::hear(list.into_inner().incidents))
    }

    /// Removes the record of a broken invariant that was looked into.
    ///
    /// # Errors
    /// As every call.
    pub async fn dismiss_incident(&mut self, id: String) -> Result<Incident, CallError> {
        heard(self.0.dismiss_incident(wire::DismissIncidentRequest { id }).await)
    }

    /// What is known of an object.
    ///
    /// # Errors
    /// As every call.
    pub async fn stat_object(&mut self, request: StatObject) -> Result<ObjectStat, CallError> {
        heard(self.0.stat_object(request.say()).await)
    }
}

fn heard<T: Spoken>(answer: Result<Response<T::Wire>, Status>) -> Result<T, CallError> {
    Ok(T::hear(answer?.into_inner()))
}

/// A connector that has one stream. Where that breaks, whoever calls decides what to do.
struct Once<S>(Option<S>);

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> tower::Service<Uri> for Once<S> {
    type Response = TokioIo<S>;
    type Error = io::Error;
    type Future = Ready<io::Result<Self::Response>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let stream = self.0.take();
        let lost = || io::Error::new(io::ErrorKind::NotConnected, "the stream has ended");
        ready(stream.map(TokioIo::new).ok_or_else(lost))
    }
}
