//! Implements the admin port by delegating to the started node.

use std::sync::{Arc, OnceLock};

use api::port::admin::{
    Admin, AdminGateway, ApplySettings, Backend, Backup, ChangeBackend, ClusterStatus, ControlJob, Drain,
    Error, Finding, Garbage, Incident, IssueToken, IssuedToken, Job, ListFindings, ListLosses, LossPage,
    ObjectStat, Probe, Quarantine, Rebuild, RemoveNode, ReplaceNode, SetVote, Settings, SettingsApplied,
    StatObject, Token, TransferLeadership, Upgrade,
};

use bytes::Bytes;
use futures_util::stream::BoxStream;

use super::service::AdminService;

/// Serves admin requests once the node has started. Clones share state.
#[derive(Clone, Debug, Default)]
pub(crate) struct Administrator(Arc<OnceLock<AdminService>>);

impl Administrator {
    /// Starts serving requests.
    pub(crate) fn open(&self, office: AdminService) {
        // A node starts once.
        let _ = self.0.set(office);
    }

    /// The started node, or `Unavailable` while it is starting.
    pub(super) fn office(&self) -> Result<&AdminService, Error> {
        self.0.get().ok_or_else(|| {
            let why =
                "this node is starting: metadata is unavailable until a majority of the nodes is reachable";
            Error::Unavailable(why.to_owned())
        })
    }
}

impl AdminGateway for Administrator {
    type BackupContent = BoxStream<'static, Result<Bytes, Error>>;

    async fn backup(&self, admin: Admin) -> Result<Backup<Self::BackupContent>, Error> {
        self.office()?.back_up(&admin).await
    }

    async fn confirm_backup(&self, admin: Admin, index: u64) -> Result<(), Error> {
        self.office()?.confirm_backup(&admin, index).await
    }

    async fn status(&self) -> Result<ClusterStatus, Error> {
        self.office()?.status().await
    }

    async fn set_vote(&self, admin: Admin, request: SetVote) -> Result<(), Error> {
        self.office()?.set_vote(&admin, request).await
    }

    async fn remove_node(&self, admin: Admin, request: RemoveNode) -> Result<(), Error> {
        self.office()?.remove_node(&admin, request).await
    }

    async fn replace_node(&self, admin: Admin, request: ReplaceNode) -> Result<(), Error> {
        self.office()?.replace_node(&admin, request).await
    }

    async fn transfer_leadership(&self, admin: Admin, request: TransferLeadership) -> Result<String, Error> {
        self.office()?.transfer_leadership(&admin, request).await
    }

    async fn issue_token(&self, admin: Admin, request: IssueToken) -> Result<IssuedToken, Error> {
        self.office()?.issue_token(&admin, request).await
    }

    async fn tokens(&self) -> Result<Vec<Token>, Error> {
        self.office()?.tokens().await
    }

    async fn revoke_token(&self, admin: Admin, id: String) -> Result<(), Error> {
        self.office()?.revoke_token(&admin, &id).await
    }

    async fn backends(&self) -> Result<Vec<Backend>, Error> {
        self.office()?.backends().await
    }

    async fn change_backend(&self, admin: Admin, request: ChangeBackend) -> Result<(), Error> {
        self.office()?.change_backend(&admin, request).await
    }

    async fn drains(&self) -> Result<Vec<Drain>, Error> {
        self.office()?.drains().await
    }

    async fn losses(&self, request: ListLosses) -> Result<LossPage, Error> {
        self.office()?.losses(request).await
    }

    async fn probe_backend(&self, admin: Admin, backend: String) -> Result<Probe, Error> {
        self.office()?.probe_backend(&admin, &backend).await
    }

    async fn jobs(&self) -> Result<Vec<Job>, Error> {
        self.office()?.jobs().await
    }

    async fn control_job(&self, admin: Admin, request: ControlJob) -> Result<(), Error> {
        self.office()?.control_job(&admin, request).await
    }

    async fn garbage(&self) -> Result<Garbage, Error> {
        self.office()?.garbage().await
    }

    async fn settings(&self) -> Result<Settings, Error> {
        self.office()?.settings().await
    }

    async fn apply_settings(&self, admin: Admin, request: ApplySettings) -> Result<SettingsApplied, Error> {
        self.office()?.apply_settings(&admin, request).await
    }

    async fn upgrade(&self) -> Result<Upgrade, Error> {
        self.office()?.upgrade().await
    }

    async fn finalize_upgrade(&self, admin: Admin) -> Result<Upgrade, Error> {
        self.office()?.finalize_upgrade(&admin).await
    }

    async fn quarantines(&self) -> Result<Vec<Quarantine>, Error> {
        self.office()?.quarantines().await
    }

    async fn end_quarantine(&self, admin: Admin, incarnation: u32) -> Result<Quarantine, Error> {
        self.office()?.end_quarantine(&admin, incarnation).await
    }

    async fn rebuild(&self) -> Result<Rebuild, Error> {
        self.office()?.rebuild().await
    }

    async fn findings(&self, request: ListFindings) -> Result<Vec<Finding>, Error> {
        self.office()?.findings(request).await
    }

    async fn accept_rebuild(&self, admin: Admin) -> Result<Rebuild, Error> {
        self.office()?.accept_rebuild(&admin).await
    }

    async fn forget_rebuild(&self, admin: Admin) -> Result<Rebuild, Error> {
        self.office()?.forget_rebuild(&admin).await
    }

    async fn incidents(&self) -> Result<Vec<Incident>, Error> {
        self.office()?.incidents().await
    }

    async fn dismiss_incident(&self, admin: Admin, id: String) -> Result<Incident, Error> {
        self.office()?.dismiss_incident(&admin, id).await
    }

    async fn stat_object(&self, request: StatObject) -> Result<ObjectStat, Error> {
        self.office()?.stat_object(request).await
    }
}
