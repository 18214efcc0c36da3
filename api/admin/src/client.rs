//! gRPC client for the admin API.

use std::future::{Ready, ready};
use std::io;
use std::task::{Context, Poll};
use std::time::Duration;

use http::Uri;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

use crate::backup::BackupPieces;
use crate::port::{
    ApplySettings, Backend, ChangeBackend, ClusterStatus, ControlJob, Drain, Finding, Garbage, Incident,
    IssueToken, IssuedToken, Job, ListFindings, ListLosses, LossPage, ObjectStat, Probe, Quarantine, Rebuild,
    RemoveNode, ReplaceNode, SetVote, Settings, SettingsApplied, StatObject, Token, TransferLeadership,
    Upgrade,
};
use crate::status::{CallError, with_causes};
use crate::translate::WireFormat;
use crate::wire;
use crate::wire::admin_client::AdminClient as Calls;

/// HTTP/2 requires an authority; the server ignores it.
const ORIGIN: &str = "http://admin.holdfast.internal";
/// Interval between keepalive pings to a silent node.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout for a keepalive response.
const KEEPALIVE_TIMEOUT: Duration = Duration::from_secs(5);

/// An admin client for one node, over one stream.
#[derive(Clone, Debug)]
pub struct AdminClient(Calls<Channel>, Channel);

impl AdminClient {
    /// Creates a client over a stream on which the node has authenticated the caller as an admin.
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
            Ok(channel) => Ok(Self(Calls::new(channel.clone()), channel)),
            Err(error) => Err(CallError::Broken(with_causes(&Status::from_error(error.into())))),
        }
    }

    /// The connection, for the topic clients in [`proto`](crate::proto). Their errors convert into [`CallError`].
    pub fn channel(&self) -> Channel {
        self.1.clone()
    }

    /// Returns cluster and node status.
    ///
    /// # Errors
    /// Like every call: the error returned by the node, or a transport failure.
    pub async fn status(&mut self) -> Result<ClusterStatus, CallError> {
        decode_response(self.0.get_status(wire::GetStatusRequest {}).await)
    }

    /// Promotes or demotes a node.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn set_vote(&mut self, request: SetVote) -> Result<(), CallError> {
        self.0.set_vote(request.encode()).await?;
        Ok(())
    }

    /// Removes a node from the cluster.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn remove_node(&mut self, request: RemoveNode) -> Result<(), CallError> {
        self.0.remove_node(request.encode()).await?;
        Ok(())
    }

    /// Replaces a node with another.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn replace_node(&mut self, request: ReplaceNode) -> Result<(), CallError> {
        self.0.replace_node(request.encode()).await?;
        Ok(())
    }

    /// Transfers leadership and returns the new leader.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn transfer_leadership(&mut self, request: TransferLeadership) -> Result<String, CallError> {
        let leader = self.0.transfer_leadership(request.encode()).await?;
        Ok(leader.into_inner().name)
    }

    /// Creates a join token.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn issue_token(&mut self, request: IssueToken) -> Result<IssuedToken, CallError> {
        decode_response(self.0.issue_token(request.encode()).await)
    }

    /// Lists the join tokens.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn tokens(&mut self) -> Result<Vec<Token>, CallError> {
        let list = self.0.list_tokens(wire::ListTokensRequest {}).await?;
        Ok(WireFormat::decode(list.into_inner().tokens))
    }

    /// Revokes the token with this id.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn revoke_token(&mut self, id: String) -> Result<(), CallError> {
        self.0.revoke_token(wire::RevokeTokenRequest { id }).await?;
        Ok(())
    }

    /// Begins a backup of the metadata.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn backup(&mut self) -> Result<BackupPieces, CallError> {
        let messages = self.0.backup(wire::BackupRequest {}).await?;
        Ok(BackupPieces::new(messages.into_inner()))
    }

    /// Confirms that a completely received backup is safely stored.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed. The backup is still valid, but the cluster may delete the
    /// data it refers to sooner.
    pub async fn confirm_backup(&mut self, pieces: &BackupPieces) -> Result<(), CallError> {
        let index = pieces
            .index()
            .ok_or_else(|| CallError::Broken("the backup is incomplete".to_owned()))?;
        self.0
            .confirm_backup(wire::ConfirmBackupRequest { index })
            .await?;
        Ok(())
    }

    /// Every backend that was ever attached.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn backends(&mut self) -> Result<Vec<Backend>, CallError> {
        let list = self.0.list_backends(wire::ListBackendsRequest {}).await?;
        Ok(WireFormat::decode(list.into_inner().backends))
    }

    /// Starts a backend lifecycle action. Returns once it is committed; the leader carries it out.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn change_backend(&mut self, request: ChangeBackend) -> Result<(), CallError> {
        self.0.change_backend(request.encode()).await?;
        Ok(())
    }

    /// Returns the progress of each drain.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn drains(&mut self) -> Result<Vec<Drain>, CallError> {
        let list = self.0.list_drains(wire::ListDrainsRequest {}).await?;
        Ok(WireFormat::decode(list.into_inner().drains))
    }

    /// Lists objects and uploads that are unreadable, or would be without a given backend.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn losses(&mut self, request: ListLosses) -> Result<LossPage, CallError> {
        decode_response(self.0.list_losses(request.encode()).await)
    }

    /// Detects the capabilities of a backend's provider.
    ///
    /// # Errors
    /// The call or the probe failed.
    pub async fn probe_backend(&mut self, backend: String) -> Result<Probe, CallError> {
        decode_response(self.0.probe_backend(wire::ProbeBackendRequest { backend }).await)
    }

    /// Lists the background jobs and their deferred work.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn jobs(&mut self) -> Result<Vec<Job>, CallError> {
        let list = self.0.list_jobs(wire::ListJobsRequest {}).await?;
        Ok(WireFormat::decode(list.into_inner().jobs))
    }

    /// Pauses, resumes or triggers a job.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn control_job(&mut self, request: ControlJob) -> Result<(), CallError> {
        self.0.control_job(request.encode()).await?;
        Ok(())
    }

    /// Returns pending deletions and sweeps, and what blocks them.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn garbage(&mut self) -> Result<Garbage, CallError> {
        decode_response(self.0.get_garbage(wire::GetGarbageRequest {}).await)
    }

    /// The cluster-wide settings, without their secrets.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn settings(&mut self) -> Result<Settings, CallError> {
        decode_response(self.0.get_settings(wire::GetSettingsRequest {}).await)
    }

    /// Replaces the settings, or previews the changes.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn apply_settings(&mut self, request: ApplySettings) -> Result<SettingsApplied, CallError> {
        decode_response(self.0.apply_settings(request.encode()).await)
    }

    /// Like [`apply_settings`](Self::apply_settings), with the metadata of the response, which has its warnings.
    pub async fn apply_settings_verbosely(
        &mut self,
        request: ApplySettings,
    ) -> Result<(SettingsApplied, tonic::metadata::MetadataMap), CallError> {
        let response = self.0.apply_settings(request.encode()).await?;
        let metadata = response.metadata().clone();
        Ok((decode_response(Ok(response))?, metadata))
    }

    /// Returns the active feature level and the levels that each node supports.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn upgrade(&mut self) -> Result<Upgrade, CallError> {
        decode_response(self.0.get_upgrade(wire::GetUpgradeRequest {}).await)
    }

    /// Activates the newest feature level that all nodes support.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn finalize_upgrade(&mut self) -> Result<Upgrade, CallError> {
        decode_response(self.0.finalize_upgrade(wire::FinalizeUpgradeRequest {}).await)
    }

    /// Lists earlier incarnations that are quarantined or still being swept.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn quarantines(&mut self) -> Result<Vec<Quarantine>, CallError> {
        let list = self.0.list_quarantines(wire::ListQuarantinesRequest {}).await?;
        Ok(WireFormat::decode(list.into_inner().quarantines))
    }

    /// Ends the quarantine of an incarnation, so that its unreferenced data is deleted.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn end_quarantine(&mut self, incarnation: u32) -> Result<Quarantine, CallError> {
        let request = wire::EndQuarantineRequest { incarnation };
        decode_response(self.0.end_quarantine(request).await)
    }

    /// The last rebuild of the metadata from the backends.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn rebuild(&mut self) -> Result<Rebuild, CallError> {
        decode_response(self.0.get_rebuild(wire::GetRebuildRequest {}).await)
    }

    /// Returns a page of the rebuild report. An empty page marks the end.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn findings(&mut self, request: ListFindings) -> Result<Vec<Finding>, CallError> {
        let list = self.0.list_findings(request.encode()).await?;
        Ok(WireFormat::decode(list.into_inner().findings))
    }

    /// Accepts the rebuild, enabling writes and garbage collection.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn accept_rebuild(&mut self) -> Result<Rebuild, CallError> {
        decode_response(self.0.accept_rebuild(wire::AcceptRebuildRequest {}).await)
    }

    /// Deletes an accepted rebuild and its report from the metadata. Returns the deleted record.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn forget_rebuild(&mut self) -> Result<Rebuild, CallError> {
        decode_response(self.0.forget_rebuild(wire::ForgetRebuildRequest {}).await)
    }

    /// Lists recorded invariant violations, oldest first.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn incidents(&mut self) -> Result<Vec<Incident>, CallError> {
        let list = self.0.list_incidents(wire::ListIncidentsRequest {}).await?;
        Ok(WireFormat::decode(list.into_inner().incidents))
    }

    /// Deletes an incident record.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn dismiss_incident(&mut self, id: String) -> Result<Incident, CallError> {
        decode_response(self.0.dismiss_incident(wire::DismissIncidentRequest { id }).await)
    }

    /// Returns an object's metadata and replica locations.
    ///
    /// # Errors
    /// The node returned an error, or the transport failed.
    pub async fn stat_object(&mut self, request: StatObject) -> Result<ObjectStat, CallError> {
        decode_response(self.0.stat_object(request.encode()).await)
    }
}

fn decode_response<T: WireFormat>(answer: Result<Response<T::Wire>, Status>) -> Result<T, CallError> {
    Ok(T::decode(answer?.into_inner()))
}

/// A connector that yields a single stream and never reconnects.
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
        let lost = || {
            io::Error::new(
                io::ErrorKind::NotConnected,
                "the node closed the connection; its log says why. It refuses a certificate that has expired, is not an \
                 admin's, or is from a CA that it does not trust, as after `keys shut-out`; `holdfast pki issue` makes a \
                 new one. If the certificate is valid, compare the address with `cluster.admin_addr`",
            )
        };
        ready(stream.map(TokioIo::new).ok_or_else(lost))
    }
}
