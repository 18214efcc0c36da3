//! The `Admin` service of `api/proto/admin.proto`. Its calls span many subjects, so their handlers have modules of their
//! own.

use api_admin::proto::admin_server::Admin;
use api_admin::{BackupStream, authenticated_caller, proto};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::roles::Permission;

#[tonic::async_trait]
impl Admin for Administrator {
    type BackupStream = BackupStream;

    async fn get_status(
        &self,
        _: Request<proto::GetStatusRequest>,
    ) -> Result<Response<proto::ClusterStatus>, Status> {
        if let Some((status, _)) = self.halted_status() {
            return Ok(Response::new(status));
        }
        Ok(Response::new(self.service()?.status().await))
    }

    async fn set_vote(
        &self,
        request: Request<proto::SetVoteRequest>,
    ) -> Result<Response<proto::Done>, Status> {
        let admin = authenticated_caller(&request)?;
        self.service()?.set_vote(&admin, request.into_inner()).await?;
        Ok(Response::new(proto::Done {}))
    }

    async fn remove_node(
        &self,
        request: Request<proto::RemoveNodeRequest>,
    ) -> Result<Response<proto::Done>, Status> {
        let admin = authenticated_caller(&request)?;
        self.service()?.remove_node(&admin, request.into_inner()).await?;
        Ok(Response::new(proto::Done {}))
    }

    async fn replace_node(
        &self,
        request: Request<proto::ReplaceNodeRequest>,
    ) -> Result<Response<proto::Done>, Status> {
        let admin = authenticated_caller(&request)?;
        self.service()?.replace_node(&admin, request.into_inner()).await?;
        Ok(Response::new(proto::Done {}))
    }

    async fn transfer_leadership(
        &self,
        request: Request<proto::TransferLeadershipRequest>,
    ) -> Result<Response<proto::Leader>, Status> {
        let admin = authenticated_caller(&request)?;
        let request = request.into_inner();
        let name = self.service()?.transfer_leadership(&admin, request).await?;
        Ok(Response::new(proto::Leader { name }))
    }

    async fn issue_token(
        &self,
        request: Request<proto::IssueTokenRequest>,
    ) -> Result<Response<proto::IssuedToken>, Status> {
        let admin = authenticated_caller(&request)?;
        let token = self.service()?.issue_token(&admin, request.into_inner()).await?;
        Ok(Response::new(token))
    }

    async fn list_tokens(
        &self,
        _: Request<proto::ListTokensRequest>,
    ) -> Result<Response<proto::TokenList>, Status> {
        let tokens = self.service()?.tokens().await?;
        Ok(Response::new(proto::TokenList { tokens }))
    }

    async fn revoke_token(
        &self,
        request: Request<proto::RevokeTokenRequest>,
    ) -> Result<Response<proto::Done>, Status> {
        let admin = authenticated_caller(&request)?;
        let id = request.into_inner().id;
        self.service()?.revoke_token(&admin, &id).await?;
        Ok(Response::new(proto::Done {}))
    }

    async fn list_backends(
        &self,
        _: Request<proto::ListBackendsRequest>,
    ) -> Result<Response<proto::BackendList>, Status> {
        let backends = self.service()?.backends().await?;
        Ok(Response::new(proto::BackendList { backends }))
    }

    async fn change_backend(
        &self,
        request: Request<proto::ChangeBackendRequest>,
    ) -> Result<Response<proto::Done>, Status> {
        let admin = authenticated_caller(&request)?;
        let request = request.into_inner();
        let permission = Permission::for_backend(request.action());
        permission.require(&admin, self).await?;
        self.service()?.change_backend(&admin, request).await?;
        Ok(Response::new(proto::Done {}))
    }

    async fn list_drains(
        &self,
        _: Request<proto::ListDrainsRequest>,
    ) -> Result<Response<proto::DrainList>, Status> {
        let drains = self.service()?.drains().await?;
        Ok(Response::new(proto::DrainList { drains }))
    }

    async fn list_losses(
        &self,
        request: Request<proto::ListLossesRequest>,
    ) -> Result<Response<proto::LossPage>, Status> {
        let page = self.service()?.losses(request.into_inner()).await?;
        Ok(Response::new(page))
    }

    async fn probe_backend(
        &self,
        request: Request<proto::ProbeBackendRequest>,
    ) -> Result<Response<proto::Probe>, Status> {
        let admin = authenticated_caller(&request)?;
        let backend = request.into_inner().backend;
        let probe = self.service()?.probe_backend(&admin, &backend).await?;
        Ok(Response::new(probe))
    }

    async fn list_jobs(
        &self,
        _: Request<proto::ListJobsRequest>,
    ) -> Result<Response<proto::JobList>, Status> {
        let jobs = self.service()?.jobs().await?;
        Ok(Response::new(proto::JobList { jobs }))
    }

    async fn control_job(
        &self,
        request: Request<proto::ControlJobRequest>,
    ) -> Result<Response<proto::Done>, Status> {
        let admin = authenticated_caller(&request)?;
        let request = request.into_inner();
        let permission = Permission::for_job(&request.job, request.action());
        permission.require(&admin, self).await?;
        self.service()?.control_job(&admin, request).await?;
        Ok(Response::new(proto::Done {}))
    }

    async fn get_garbage(
        &self,
        _: Request<proto::GetGarbageRequest>,
    ) -> Result<Response<proto::Garbage>, Status> {
        let garbage = self.service()?.garbage().await?;
        Ok(Response::new(garbage))
    }

    async fn get_settings(
        &self,
        _: Request<proto::GetSettingsRequest>,
    ) -> Result<Response<proto::Settings>, Status> {
        let settings = self.service()?.settings().await?;
        Ok(Response::new(settings))
    }

    async fn apply_settings(
        &self,
        request: Request<proto::ApplySettingsRequest>,
    ) -> Result<Response<proto::SettingsApplied>, Status> {
        let admin = authenticated_caller(&request)?;
        let applied = self
            .service()?
            .apply_settings(&admin, request.into_inner())
            .await?;
        Ok(Response::new(applied))
    }

    async fn stat_object(
        &self,
        request: Request<proto::StatObjectRequest>,
    ) -> Result<Response<proto::ObjectStat>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let stat = service.stat_object(request.into_inner()).await?;
        service.audit_object(&admin, "StatObject", &stat.bucket, &stat.key);
        Ok(Response::new(stat))
    }

    async fn backup(
        &self,
        request: Request<proto::BackupRequest>,
    ) -> Result<Response<Self::BackupStream>, Status> {
        let admin = authenticated_caller(&request)?;
        Ok(Response::new(self.service()?.back_up(&admin).await?))
    }

    async fn confirm_backup(
        &self,
        request: Request<proto::ConfirmBackupRequest>,
    ) -> Result<Response<proto::Done>, Status> {
        let admin = authenticated_caller(&request)?;
        let index = request.into_inner().index;
        self.service()?.confirm_backup(&admin, index).await?;
        Ok(Response::new(proto::Done {}))
    }

    async fn get_upgrade(
        &self,
        _: Request<proto::GetUpgradeRequest>,
    ) -> Result<Response<proto::Upgrade>, Status> {
        let upgrade = self.service()?.upgrade().await?;
        Ok(Response::new(upgrade))
    }

    async fn finalize_upgrade(
        &self,
        request: Request<proto::FinalizeUpgradeRequest>,
    ) -> Result<Response<proto::Upgrade>, Status> {
        let admin = authenticated_caller(&request)?;
        let upgrade = self.service()?.finalize_upgrade(&admin).await?;
        Ok(Response::new(upgrade))
    }

    async fn list_quarantines(
        &self,
        _: Request<proto::ListQuarantinesRequest>,
    ) -> Result<Response<proto::QuarantineList>, Status> {
        let quarantines = self.service()?.quarantines().await?;
        Ok(Response::new(proto::QuarantineList { quarantines }))
    }

    async fn end_quarantine(
        &self,
        request: Request<proto::EndQuarantineRequest>,
    ) -> Result<Response<proto::Quarantine>, Status> {
        let admin = authenticated_caller(&request)?;
        let incarnation = request.into_inner().incarnation;
        let ended = self.service()?.end_quarantine(&admin, incarnation).await?;
        Ok(Response::new(ended))
    }

    async fn get_rebuild(
        &self,
        _: Request<proto::GetRebuildRequest>,
    ) -> Result<Response<proto::Rebuild>, Status> {
        let rebuild = self.service()?.rebuild().await?;
        Ok(Response::new(rebuild))
    }

    async fn list_findings(
        &self,
        request: Request<proto::ListFindingsRequest>,
    ) -> Result<Response<proto::FindingList>, Status> {
        let findings = self.service()?.findings(request.into_inner()).await?;
        Ok(Response::new(proto::FindingList { findings }))
    }

    async fn accept_rebuild(
        &self,
        request: Request<proto::AcceptRebuildRequest>,
    ) -> Result<Response<proto::Rebuild>, Status> {
        let admin = authenticated_caller(&request)?;
        let rebuild = self.service()?.accept_rebuild(&admin).await?;
        Ok(Response::new(rebuild))
    }

    async fn forget_rebuild(
        &self,
        request: Request<proto::ForgetRebuildRequest>,
    ) -> Result<Response<proto::Rebuild>, Status> {
        let admin = authenticated_caller(&request)?;
        let rebuild = self.service()?.forget_rebuild(&admin).await?;
        Ok(Response::new(rebuild))
    }

    async fn list_incidents(
        &self,
        _: Request<proto::ListIncidentsRequest>,
    ) -> Result<Response<proto::IncidentList>, Status> {
        let incidents = self.service()?.incidents().await?;
        Ok(Response::new(proto::IncidentList { incidents }))
    }

    async fn dismiss_incident(
        &self,
        request: Request<proto::DismissIncidentRequest>,
    ) -> Result<Response<proto::Incident>, Status> {
        let admin = authenticated_caller(&request)?;
        let id = request.into_inner().id;
        let dismissed = self.service()?.dismiss_incident(&admin, id).await?;
        Ok(Response::new(dismissed))
    }
}
