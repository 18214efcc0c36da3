//! Implements the admin port by delegating to the started node.

use api_admin::port::{
    Admin, AdminCaller, AdminGateway, ApplySettings, Backend, Backup, ChangeBackend, ClusterStatus,
    ControlJob, Drain, Error, Finding, Garbage, Incident, IssueToken, IssuedToken, Job, ListFindings,
    ListLosses, LossPage, ObjectStat, Probe, Quarantine, Rebuild, RemoveNode, ReplaceNode, SetVote, Settings,
    SettingsApplied, StatObject, Token, TransferLeadership, Upgrade,
};
use bytes::Bytes;
use futures_util::stream::BoxStream;

use crate::base::administrator::Administrator;
use crate::base::roles::Permission;

impl AdminGateway for Administrator {
    type BackupContent = BoxStream<'static, Result<Bytes, Error>>;

    async fn backup(&self, admin: Admin) -> Result<Backup<Self::BackupContent>, Error> {
        self.service()?.back_up(&admin).await
    }

    async fn confirm_backup(&self, admin: Admin, index: u64) -> Result<(), Error> {
        self.service()?.confirm_backup(&admin, index).await
    }

    async fn status(&self) -> Result<ClusterStatus, Error> {
        if let Some((status, _)) = self.halted_status() {
            return Ok(status);
        }
        Ok(self.service()?.status().await)
    }

    async fn set_vote(&self, admin: Admin, request: SetVote) -> Result<(), Error> {
        self.service()?.set_vote(&admin, request).await
    }

    async fn remove_node(&self, admin: Admin, request: RemoveNode) -> Result<(), Error> {
        self.service()?.remove_node(&admin, request).await
    }

    async fn replace_node(&self, admin: Admin, request: ReplaceNode) -> Result<(), Error> {
        self.service()?.replace_node(&admin, request).await
    }

    async fn transfer_leadership(&self, admin: Admin, request: TransferLeadership) -> Result<String, Error> {
        self.service()?.transfer_leadership(&admin, request).await
    }

    async fn issue_token(&self, admin: Admin, request: IssueToken) -> Result<IssuedToken, Error> {
        self.service()?.issue_token(&admin, request).await
    }

    async fn tokens(&self) -> Result<Vec<Token>, Error> {
        self.service()?.tokens().await
    }

    async fn revoke_token(&self, admin: Admin, id: String) -> Result<(), Error> {
        self.service()?.revoke_token(&admin, &id).await
    }

    async fn backends(&self) -> Result<Vec<Backend>, Error> {
        self.service()?.backends().await
    }

    async fn change_backend(&self, admin: Admin, request: ChangeBackend) -> Result<(), Error> {
        Box::pin(self.change_backend_as(AdminCaller::from_released(admin), request)).await
    }

    async fn change_backend_as(&self, caller: AdminCaller, request: ChangeBackend) -> Result<(), Error> {
        Permission::for_backend(request.action)
            .require(&caller, self)
            .await?;
        self.service()?.change_backend(&caller.admin(), request).await
    }

    async fn drains(&self) -> Result<Vec<Drain>, Error> {
        self.service()?.drains().await
    }

    async fn losses(&self, request: ListLosses) -> Result<LossPage, Error> {
        self.service()?.losses(request).await
    }

    async fn probe_backend(&self, admin: Admin, backend: String) -> Result<Probe, Error> {
        self.service()?.probe_backend(&admin, &backend).await
    }

    async fn jobs(&self) -> Result<Vec<Job>, Error> {
        self.service()?.jobs().await
    }

    async fn control_job(&self, admin: Admin, request: ControlJob) -> Result<(), Error> {
        Box::pin(self.control_job_as(AdminCaller::from_released(admin), request)).await
    }

    async fn control_job_as(&self, caller: AdminCaller, request: ControlJob) -> Result<(), Error> {
        Permission::for_job(&request.job, request.action)
            .require(&caller, self)
            .await?;
        self.service()?.control_job(&caller.admin(), request).await
    }

    async fn garbage(&self) -> Result<Garbage, Error> {
        self.service()?.garbage().await
    }

    async fn settings(&self) -> Result<Settings, Error> {
        self.service()?.settings().await
    }

    async fn apply_settings(&self, admin: Admin, request: ApplySettings) -> Result<SettingsApplied, Error> {
        Box::pin(self.apply_settings_as(AdminCaller::from_released(admin), request)).await
    }

    async fn apply_settings_as(
        &self,
        caller: AdminCaller,
        request: ApplySettings,
    ) -> Result<SettingsApplied, Error> {
        self.service()?.apply_settings(&caller, request).await
    }

    async fn upgrade(&self) -> Result<Upgrade, Error> {
        self.service()?.upgrade().await
    }

    async fn finalize_upgrade(&self, admin: Admin) -> Result<Upgrade, Error> {
        self.service()?.finalize_upgrade(&admin).await
    }

    async fn quarantines(&self) -> Result<Vec<Quarantine>, Error> {
        self.service()?.quarantines().await
    }

    async fn end_quarantine(&self, admin: Admin, incarnation: u32) -> Result<Quarantine, Error> {
        self.service()?.end_quarantine(&admin, incarnation).await
    }

    async fn rebuild(&self) -> Result<Rebuild, Error> {
        self.service()?.rebuild().await
    }

    async fn findings(&self, request: ListFindings) -> Result<Vec<Finding>, Error> {
        self.service()?.findings(request).await
    }

    async fn accept_rebuild(&self, admin: Admin) -> Result<Rebuild, Error> {
        self.service()?.accept_rebuild(&admin).await
    }

    async fn forget_rebuild(&self, admin: Admin) -> Result<Rebuild, Error> {
        self.service()?.forget_rebuild(&admin).await
    }

    async fn incidents(&self) -> Result<Vec<Incident>, Error> {
        self.service()?.incidents().await
    }

    async fn dismiss_incident(&self, admin: Admin, id: String) -> Result<Incident, Error> {
        self.service()?.dismiss_incident(&admin, id).await
    }

    async fn stat_object(&self, request: StatObject) -> Result<ObjectStat, Error> {
        self.service()?.stat_object(request).await
    }

    async fn stat_object_as(&self, admin: Admin, request: StatObject) -> Result<ObjectStat, Error> {
        let service = self.service()?;
        let stat = service.stat_object(request).await?;
        service.audit_object(&admin, "StatObject", &stat.bucket, &stat.key);
        Ok(stat)
    }
}
