//! The `Safety` service of `api/proto/safety.proto`.

mod confirm_time;
mod deletion_wait;
mod held_work;
mod hold;
mod kept_replicas;
mod redundancy;

use api_admin::authenticated_caller;
use api_admin::proto::safety_server::Safety;
use api_admin::proto::{
    ConfirmTimeRequest, HeldJobs, JobNames, KeptReplicaCounts, ListHeldJobsRequest, RedundancyChange,
    RedundancyEffect, SweepScope, TimeConfirmation,
};
pub(crate) use hold::check_transfer;
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;
use crate::base::roles::Permission;
use crate::handlers::settings::refused;

#[tonic::async_trait]
impl Safety for Administrator {
    async fn list_held_jobs(&self, _: Request<ListHeldJobsRequest>) -> Result<Response<HeldJobs>, Status> {
        let service = self.service()?;
        let mut held = service.held_work().await?;
        held.jobs
            .extend(service.waiting_deletions(&service.metadata.local())?);
        Ok(Response::new(held))
    }

    async fn resume_held_jobs(&self, request: Request<JobNames>) -> Result<Response<JobNames>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let (deletions, jobs): (Vec<_>, Vec<_>) = request
            .into_inner()
            .names
            .into_iter()
            .partition(|name| name == deletion_wait::DELETIONS);
        if deletions.is_empty() || !jobs.is_empty() {
            service.resume_held(&admin, &jobs).await?;
        }
        if !deletions.is_empty() {
            service.end_deletion_wait(&admin).await?;
        }
        let mut held = JobNames::default();
        held.names.extend(
            service
                .held_jobs(&service.metadata.local())?
                .into_keys()
                .map(str::to_owned),
        );
        let waiting = service.waiting_deletions(&service.metadata.local())?;
        held.names.extend(waiting.map(|job| job.name));
        Ok(Response::new(held))
    }

    async fn confirm_time(
        &self,
        request: Request<ConfirmTimeRequest>,
    ) -> Result<Response<TimeConfirmation>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let confirmed_ms = request.into_inner().confirmed_ms;
        let confirmation = match confirmed_ms {
            Some(confirmed_ms) => service.set_expiry_clock(&admin, confirmed_ms).await?,
            None => service.preview_time().await?,
        };
        Ok(Response::new(confirmation))
    }

    async fn count_kept(&self, request: Request<SweepScope>) -> Result<Response<KeptReplicaCounts>, Status> {
        Ok(Response::new(
            self.service()?.count_kept(request.get_ref()).await?,
        ))
    }

    async fn preview_redundancy(
        &self,
        request: Request<RedundancyChange>,
    ) -> Result<Response<RedundancyEffect>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let change = request.into_inner();
        let old = service
            .agreement
            .open(&service.present().await?.0)
            .map_err(refused)?;
        let new = match &change.yaml {
            Some(yaml) => {
                Permission::PREVIEW_SETTINGS.require(&admin, self).await?;
                let new = service.revised(&old, yaml)?;
                raft::failpoint::reach(&["cp_b4"]).await;
                service.agreement.validate_document(&new).map_err(refused)?;
                new
            }
            None => old.clone(),
        };
        Ok(Response::new(
            Box::pin(service.redundancy_effect(&old, &new, change.without.as_deref())).await?,
        ))
    }
}
