//! The service of `api/proto/history.proto`.

mod changes;
mod consequences;
mod copy;
mod copy_page;
mod lookup;
mod partial;
mod plan;
mod preview;
mod purge;
mod reach;
mod restore;
mod restore_log;
pub(crate) mod shared;
mod snapshots;
mod windows;

use api_admin::authenticated_caller;
use api_admin::proto::history_server::History;
use api_admin::proto::{
    BucketSnapshot, ChangesPage, CopySnapshotRequest, CreateSnapshotRequest, DeleteSnapshotRequest,
    HistoryPage, HistoryTime, ListChangesRequest, ListHistoryRequest, PurgeKeyRequest, PurgeReport,
    RestoreObjectsRequest, RestorePlan, RestoreProgress, RestoreRequest, ScheduleChange,
    SetHistoryWindowRequest, SetSnapshotScheduleRequest, WindowChange,
};
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;

#[tonic::async_trait]
impl History for Administrator {
    async fn list_history(
        &self,
        request: Request<ListHistoryRequest>,
    ) -> Result<Response<HistoryPage>, Status> {
        let response = windows::list(self.service()?, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn list_changes(
        &self,
        request: Request<ListChangesRequest>,
    ) -> Result<Response<ChangesPage>, Status> {
        let response = changes::list(self.service()?, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn set_history_window(
        &self,
        request: Request<SetHistoryWindowRequest>,
    ) -> Result<Response<WindowChange>, Status> {
        let admin = authenticated_caller(&request)?;
        let response = windows::set(self.service()?, &admin, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn purge_key(&self, request: Request<PurgeKeyRequest>) -> Result<Response<PurgeReport>, Status> {
        let admin = authenticated_caller(&request)?;
        let response = purge::purge(self.service()?, &admin, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn plan_restore(&self, request: Request<RestoreRequest>) -> Result<Response<RestorePlan>, Status> {
        let response = plan::plan(self.service()?, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn restore_bucket(&self, request: Request<RestorePlan>) -> Result<Response<RestorePlan>, Status> {
        let admin = authenticated_caller(&request)?;
        let response = restore::bucket(self.service()?, &admin, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn restore_objects(
        &self,
        request: Request<RestoreObjectsRequest>,
    ) -> Result<Response<RestoreProgress>, Status> {
        let admin = authenticated_caller(&request)?;
        let response = restore::objects(self.service()?, &admin, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn await_next_second(
        &self,
        request: Request<RestorePlan>,
    ) -> Result<Response<HistoryTime>, Status> {
        let response = restore::next_second(self.service()?, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn create_snapshot(
        &self,
        request: Request<CreateSnapshotRequest>,
    ) -> Result<Response<BucketSnapshot>, Status> {
        let admin = authenticated_caller(&request)?;
        let response = snapshots::create(self.service()?, &admin, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn delete_snapshot(
        &self,
        request: Request<DeleteSnapshotRequest>,
    ) -> Result<Response<BucketSnapshot>, Status> {
        let admin = authenticated_caller(&request)?;
        let response = snapshots::delete(self.service()?, &admin, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn set_snapshot_schedule(
        &self,
        request: Request<SetSnapshotScheduleRequest>,
    ) -> Result<Response<ScheduleChange>, Status> {
        let admin = authenticated_caller(&request)?;
        let response = snapshots::schedule(self.service()?, &admin, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn preview_snapshot_copy(
        &self,
        request: Request<CopySnapshotRequest>,
    ) -> Result<Response<RestoreProgress>, Status> {
        let response = copy_page::preview(self.service()?, request.into_inner()).await?;
        Ok(Response::new(response))
    }

    async fn copy_snapshot(
        &self,
        request: Request<CopySnapshotRequest>,
    ) -> Result<Response<RestoreProgress>, Status> {
        let admin = authenticated_caller(&request)?;
        let response = copy::page(self.service()?, &admin, request.into_inner()).await?;
        Ok(Response::new(response))
    }
}
