//! The `Replication` service of `api/proto/replication.proto`.

mod inspect;
mod setup;

use api_admin::proto::replication_server::Replication;
use api_admin::proto::{
    ListReplicationRequest, ReplicatedBucket, ReplicationComparison, ReplicationDetail, ReplicationList,
    ReplicationRequest, ReplicationSetup, ReplicationSetupResult,
};
use api_admin::{AdminCaller, authenticated_caller};
use futures_util::FutureExt;
use node_common::audit;
use node_storage::replication::wake_command;
use raft_machine::{feed, queries, replication};
use raft_types::records::TransferPhase;
use raft_types::replication::{ReplicationChange, SiteRecord};
use raft_types::{BucketId, Command, PrincipalName};
use tonic::{Request, Response, Status};

pub(crate) use self::inspect::problems;
use crate::base::administrator::Administrator;
use crate::base::error::Error;
use crate::base::service::AdminService;

type Reply<T> = Result<Response<T>, Status>;

#[tonic::async_trait]
impl Replication for Administrator {
    async fn list_replication(&self, _: Request<ListReplicationRequest>) -> Reply<ReplicationList> {
        let list = ReplicationList {
            buckets: inspect::summaries(self.service()?).boxed().await?,
        };
        Ok(Response::new(list))
    }

    async fn get_replication(&self, request: Request<ReplicationRequest>) -> Reply<ReplicationDetail> {
        let service = self.service()?;
        let (id, _) = find(service, &request.get_ref().bucket).await?;
        Ok(Response::new(inspect::detail(service, id).boxed().await?))
    }

    async fn setup_replication(&self, request: Request<ReplicationSetup>) -> Reply<ReplicationSetupResult> {
        let admin = authenticated_caller(&request)?;
        Ok(Response::new(
            setup::run(self.service()?, &admin, request.into_inner())
                .boxed()
                .await?,
        ))
    }

    async fn verify_replication(&self, request: Request<ReplicationRequest>) -> Reply<ReplicationComparison> {
        let service = self.service()?;
        let request = request.into_inner();
        let (id, _) = find(service, &request.bucket).await?;
        if request.after.is_none() {
            wake(service, id).await;
        }
        let comparison = inspect::verify(service, id, request.after).boxed().await?;
        Ok(Response::new(comparison))
    }

    async fn repair_replication(&self, request: Request<ReplicationRequest>) -> Reply<ReplicationDetail> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let bucket = &request.get_ref().bucket;
        let (id, _) = find(service, bucket).await?;
        change(service, id, ReplicationChange::Recompare).await?;
        record(&admin, bucket, "repair");
        self.get_replication(request).await
    }

    async fn promote_bucket(&self, request: Request<ReplicationRequest>) -> Reply<ReplicationDetail> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let ReplicationRequest { bucket, force, .. } = request.get_ref();
        let (id, site) = find(service, bucket).await?;
        refuse_covered(service, id)?;
        site.role.ok_or_else(unpaired)?;
        if !force && let Some(risk) = inspect::detail(service, id).boxed().await?.promotion_risk {
            let why = format!("not promoted: {risk}. To fail over regardless, add --force");
            return Err(Error::Refused(why).into());
        }
        let events = feed::record(&service.metadata.local(), id).map_err(Error::from)?;
        change(service, id, ReplicationChange::Promote).await?;
        node_cluster::warnings::add(events.map(|_| feed::SEQUENCER_WARNING.to_owned()));
        record(&admin, bucket, if *force { "force-promote" } else { "promote" });
        self.get_replication(request).await
    }

    async fn demote_bucket(&self, request: Request<ReplicationRequest>) -> Reply<ReplicationDetail> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let bucket = &request.get_ref().bucket;
        let (id, site) = find(service, bucket).await?;
        refuse_covered(service, id)?;
        let user = site.user.ok_or_else(unpaired)?;
        demote(service, id, user).await?;
        record(&admin, bucket, "demote");
        // A repeated demotion changes no role.
        wake(service, id).await;
        self.get_replication(request).await
    }

    async fn remove_replication(&self, request: Request<ReplicationRequest>) -> Reply<ReplicatedBucket> {
        let admin = authenticated_caller(&request)?;
        let removal = setup::remove(self.service()?, &admin, &request.get_ref().bucket);
        Ok(Response::new(removal.boxed().await?))
    }
}

fn is_active(site: &SiteRecord) -> bool {
    site.has_rule || site.role.is_some()
}

async fn find(service: &AdminService, bucket: &str) -> Result<(BucketId, SiteRecord), Error> {
    let (view, id, _) = service.tenants_bucket(bucket).await?;
    let site = replication::site(&view, id)?;
    Ok((id, site.filter(is_active).ok_or_else(unreplicated)?))
}

/// The state machine rejects these changes too, but some of them take several commands.
fn refuse_covered(service: &AdminService, id: BucketId) -> Result<(), Error> {
    let pair = raft_machine::pair::covering(&service.metadata.local(), id)?;
    let why = "the bucket is replicated with its whole site; see `holdfast admin cluster site`";
    pair.map_or(Ok(()), |_| Err(Error::Refused(why.to_owned())))
}

fn unreplicated() -> Error {
    Error::NotFound("the bucket is not replicated; see `holdfast admin buckets replication setup`".to_owned())
}

fn unpaired() -> Error {
    Error::Refused("the bucket is not paired; see `holdfast admin buckets replication setup`".to_owned())
}

async fn change(service: &AdminService, id: BucketId, change: ReplicationChange) -> Result<(), Error> {
    let command = Command::replication(id, change);
    service.change_bucket(command).boxed().await.map(drop)
}

/// Ends the bucket's backoff, because an operator waits for its backlog.
async fn wake(service: &AdminService, id: BucketId) {
    // If this fails, the operator sees the backlog and how to retry it.
    let _ = service.metadata.execute(wake_command(id)).boxed().await;
}

async fn demote(service: &AdminService, id: BucketId, user: PrincipalName) -> Result<(), Error> {
    for (key, row) in queries::transfers(&service.metadata.local())? {
        let is_running = row.progress.phase != TransferPhase::Done || row.spec.follow_ms > 0;
        if key.bucket == id && is_running && !row.spec.is_export && !row.is_cancelled {
            let why = "a transfer writes to the bucket; finish or cancel it with `holdfast admin transfers`";
            return Err(Error::Refused(why.to_owned()));
        }
    }
    change(service, id, ReplicationChange::Demote(user)).await
}

fn record(admin: &AdminCaller, bucket: &str, action: &str) {
    audit!(INFO, "admin.replication", %admin, bucket, action, "admin changed the replication of a bucket");
}
