//! The gRPC service: decodes each request and forwards it to the port.

use std::pin::Pin;

use futures_util::Stream;
use tonic::{Request, Response, Status};

use crate::backup::pieces;
use crate::port::{Admin, AdminCaller, AdminGateway};
use crate::translate::WireFormat;
use crate::wire;
use crate::wire::admin_server::Admin as Calls;

/// The service over a node.
#[derive(Clone, Debug)]
pub(super) struct AdminService<G>(pub(super) G);

/// The admin that the connection authenticated.
///
/// # Errors
/// The request did not arrive on an [`AdminStream`](crate::AdminStream).
pub fn admin<T>(request: &Request<T>) -> Result<Admin, Status> {
    Ok(caller(request)?.admin())
}

/// The caller that the connection authenticated, for checks that depend on a request's arguments.
///
/// # Errors
/// The request did not arrive on an authenticated stream.
pub fn caller<T>(request: &Request<T>) -> Result<AdminCaller, Status> {
    if let Some(caller) = request.extensions().get::<AdminCaller>() {
        return Ok(caller.clone());
    }
    let admin = request.extensions().get::<Admin>().cloned();
    admin
        .map(AdminCaller::from_released)
        .ok_or_else(|| Status::unauthenticated("the connection is not authenticated as an admin"))
}

#[tonic::async_trait]
impl<G: AdminGateway> Calls for AdminService<G> {
    type BackupStream = Pin<Box<dyn Stream<Item = Result<wire::BackupPiece, Status>> + Send>>;

    async fn backup(
        &self,
        request: Request<wire::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        let backup = self.0.backup(admin(&request)?).await?;
        Ok(Response::new(Box::pin(pieces(backup))))
    }

    async fn confirm_backup(
        &self,
        request: Request<wire::ConfirmBackupRequest>,
    ) -> Result<Response<wire::Done>, Status> {
        let admin = admin(&request)?;
        self.0.confirm_backup(admin, request.into_inner().index).await?;
        Ok(Response::new(wire::Done {}))
    }

    async fn get_status(
        &self,
        _: Request<wire::GetStatusRequest>,
    ) -> Result<Response<wire::ClusterStatus>, Status> {
        Ok(Response::new(self.0.status().await?.encode()))
    }

    async fn set_vote(&self, request: Request<wire::SetVoteRequest>) -> Result<Response<wire::Done>, Status> {
        let admin = admin(&request)?;
        self.0
            .set_vote(admin, WireFormat::decode(request.into_inner()))
            .await?;
        Ok(Response::new(wire::Done {}))
    }

    async fn remove_node(
        &self,
        request: Request<wire::RemoveNodeRequest>,
    ) -> Result<Response<wire::Done>, Status> {
        let admin = admin(&request)?;
        self.0
            .remove_node(admin, WireFormat::decode(request.into_inner()))
            .await?;
        Ok(Response::new(wire::Done {}))
    }

    async fn replace_node(
        &self,
        request: Request<wire::ReplaceNodeRequest>,
    ) -> Result<Response<wire::Done>, Status> {
        let admin = admin(&request)?;
        self.0
            .replace_node(admin, WireFormat::decode(request.into_inner()))
            .await?;
        Ok(Response::new(wire::Done {}))
    }

    async fn transfer_leadership(
        &self,
        request: Request<wire::TransferLeadershipRequest>,
    ) -> Result<Response<wire::Leader>, Status> {
        let admin = admin(&request)?;
        let request = WireFormat::decode(request.into_inner());
        let name = self.0.transfer_leadership(admin, request).await?;
        Ok(Response::new(wire::Leader { name }))
    }

    async fn issue_token(
        &self,
        request: Request<wire::IssueTokenRequest>,
    ) -> Result<Response<wire::IssuedToken>, Status> {
        let admin = admin(&request)?;
        let request = WireFormat::decode(request.into_inner());
        Ok(Response::new(self.0.issue_token(admin, request).await?.encode()))
    }

    async fn list_tokens(
        &self,
        _: Request<wire::ListTokensRequest>,
    ) -> Result<Response<wire::TokenList>, Status> {
        let tokens = self.0.tokens().await?.encode();
        Ok(Response::new(wire::TokenList { tokens }))
    }

    async fn revoke_token(
        &self,
        request: Request<wire::RevokeTokenRequest>,
    ) -> Result<Response<wire::Done>, Status> {
        let admin = admin(&request)?;
        self.0.revoke_token(admin, request.into_inner().id).await?;
        Ok(Response::new(wire::Done {}))
    }

    async fn list_backends(
        &self,
        _: Request<wire::ListBackendsRequest>,
    ) -> Result<Response<wire::BackendList>, Status> {
        let backends = self.0.backends().await?.encode();
        Ok(Response::new(wire::BackendList { backends }))
    }

    async fn change_backend(
        &self,
        request: Request<wire::ChangeBackendRequest>,
    ) -> Result<Response<wire::Done>, Status> {
        let caller = caller(&request)?;
        self.0
            .change_backend_as(caller, WireFormat::decode(request.into_inner()))
            .await?;
        Ok(Response::new(wire::Done {}))
    }

    async fn list_drains(
        &self,
        _: Request<wire::ListDrainsRequest>,
    ) -> Result<Response<wire::DrainList>, Status> {
        let drains = self.0.drains().await?.encode();
        Ok(Response::new(wire::DrainList { drains }))
    }

    async fn list_losses(
        &self,
        request: Request<wire::ListLossesRequest>,
    ) -> Result<Response<wire::LossPage>, Status> {
        Ok(Response::new(
            self.0
                .losses(WireFormat::decode(request.into_inner()))
                .await?
                .encode(),
        ))
    }

    async fn probe_backend(
        &self,
        request: Request<wire::ProbeBackendRequest>,
    ) -> Result<Response<wire::Probe>, Status> {
        let admin = admin(&request)?;
        let probe = self.0.probe_backend(admin, request.into_inner().backend).await?;
        Ok(Response::new(probe.encode()))
    }

    async fn list_jobs(&self, _: Request<wire::ListJobsRequest>) -> Result<Response<wire::JobList>, Status> {
        let jobs = self.0.jobs().await?.encode();
        Ok(Response::new(wire::JobList { jobs }))
    }

    async fn control_job(
        &self,
        request: Request<wire::ControlJobRequest>,
    ) -> Result<Response<wire::Done>, Status> {
        let caller = caller(&request)?;
        self.0
            .control_job_as(caller, WireFormat::decode(request.into_inner()))
            .await?;
        Ok(Response::new(wire::Done {}))
    }

    async fn get_garbage(
        &self,
        _: Request<wire::GetGarbageRequest>,
    ) -> Result<Response<wire::Garbage>, Status> {
        Ok(Response::new(self.0.garbage().await?.encode()))
    }

    async fn get_settings(
        &self,
        _: Request<wire::GetSettingsRequest>,
    ) -> Result<Response<wire::Settings>, Status> {
        Ok(Response::new(self.0.settings().await?.encode()))
    }

    async fn apply_settings(
        &self,
        request: Request<wire::ApplySettingsRequest>,
    ) -> Result<Response<wire::SettingsApplied>, Status> {
        let caller = caller(&request)?;
        let request = WireFormat::decode(request.into_inner());
        Ok(Response::new(
            self.0.apply_settings_as(caller, request).await?.encode(),
        ))
    }

    async fn get_upgrade(
        &self,
        _: Request<wire::GetUpgradeRequest>,
    ) -> Result<Response<wire::Upgrade>, Status> {
        Ok(Response::new(self.0.upgrade().await?.encode()))
    }

    async fn finalize_upgrade(
        &self,
        request: Request<wire::FinalizeUpgradeRequest>,
    ) -> Result<Response<wire::Upgrade>, Status> {
        let admin = admin(&request)?;
        Ok(Response::new(self.0.finalize_upgrade(admin).await?.encode()))
    }

    async fn list_quarantines(
        &self,
        _: Request<wire::ListQuarantinesRequest>,
    ) -> Result<Response<wire::QuarantineList>, Status> {
        let quarantines = self.0.quarantines().await?.encode();
        Ok(Response::new(wire::QuarantineList { quarantines }))
    }

    async fn end_quarantine(
        &self,
        request: Request<wire::EndQuarantineRequest>,
    ) -> Result<Response<wire::Quarantine>, Status> {
        let admin = admin(&request)?;
        let incarnation = request.into_inner().incarnation;
        let ended = self.0.end_quarantine(admin, incarnation).await?;
        Ok(Response::new(ended.encode()))
    }

    async fn get_rebuild(
        &self,
        _: Request<wire::GetRebuildRequest>,
    ) -> Result<Response<wire::Rebuild>, Status> {
        Ok(Response::new(self.0.rebuild().await?.encode()))
    }

    async fn list_findings(
        &self,
        request: Request<wire::ListFindingsRequest>,
    ) -> Result<Response<wire::FindingList>, Status> {
        let findings = self
            .0
            .findings(WireFormat::decode(request.into_inner()))
            .await?
            .encode();
        Ok(Response::new(wire::FindingList { findings }))
    }

    async fn accept_rebuild(
        &self,
        request: Request<wire::AcceptRebuildRequest>,
    ) -> Result<Response<wire::Rebuild>, Status> {
        let admin = admin(&request)?;
        Ok(Response::new(self.0.accept_rebuild(admin).await?.encode()))
    }

    async fn forget_rebuild(
        &self,
        request: Request<wire::ForgetRebuildRequest>,
    ) -> Result<Response<wire::Rebuild>, Status> {
        let admin = admin(&request)?;
        Ok(Response::new(self.0.forget_rebuild(admin).await?.encode()))
    }

    async fn list_incidents(
        &self,
        _: Request<wire::ListIncidentsRequest>,
    ) -> Result<Response<wire::IncidentList>, Status> {
        let incidents = self.0.incidents().await?.encode();
        Ok(Response::new(wire::IncidentList { incidents }))
    }

    async fn dismiss_incident(
        &self,
        request: Request<wire::DismissIncidentRequest>,
    ) -> Result<Response<wire::Incident>, Status> {
        let admin = admin(&request)?;
        let id = request.into_inner().id;
        let dismissed = self.0.dismiss_incident(admin, id).await?;
        Ok(Response::new(dismissed.encode()))
    }

    async fn stat_object(
        &self,
        request: Request<wire::StatObjectRequest>,
    ) -> Result<Response<wire::ObjectStat>, Status> {
        let admin = admin(&request)?;
        let request = WireFormat::decode(request.into_inner());
        Ok(Response::new(
            self.0.stat_object_as(admin, request).await?.encode(),
        ))
    }
}
