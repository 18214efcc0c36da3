//! The `Accounts` service of `api/proto/accounts.proto`.

pub(crate) mod bucket_policy;
mod buckets;
mod iam;
pub(crate) mod named_policies;
mod restrictions;
pub(crate) mod rights;
pub(crate) mod source;

use api_admin::authenticated_caller;
use api_admin::proto::accounts_server::Accounts;
use api_admin::proto::{
    CopiedBucket, CopyBucketRequest, ImportUserRequest, ImportedUser, ListRemoteBucketsRequest, RemoteBuckets,
};
use node_backend::meter::housekeeping;
use node_common::audit;
use raft_types::BucketName;
use tonic::{Request, Response, Status};

use crate::base::administrator::Administrator;

#[tonic::async_trait]
impl Accounts for Administrator {
    async fn list_remote_buckets(
        &self,
        request: Request<ListRemoteBucketsRequest>,
    ) -> Result<Response<RemoteBuckets>, Status> {
        let service = self.service()?;
        let request = request.into_inner();
        let buckets = RemoteBuckets {
            names: housekeeping(source::buckets(&*service.stores, &request)).await?,
        };
        Ok(Response::new(buckets))
    }

    async fn copy_bucket(
        &self,
        request: Request<CopyBucketRequest>,
    ) -> Result<Response<CopiedBucket>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let request = request.into_inner();
        let remedy = "migrate it under another name with --bucket and --source-bucket";
        service.check_bucket_name(&request.bucket, remedy)?;
        let name = BucketName::new(request.bucket.as_str())
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let classes = service.backends.policy().usable_classes(&name);
        let source = housekeeping(source::read(
            &*service.stores,
            &request.remote,
            &request.bucket,
            classes,
        ))
        .await?;
        let bucket = Box::pin(service.copy_bucket(&request, source)).await?;
        if !request.dry_run {
            audit!(INFO, "admin.bucket_copy", %admin, bucket = bucket.name, store = request.remote, allow_public = request.allow_public, "admin copied a bucket's configuration");
        }
        Ok(Response::new(bucket))
    }

    async fn import_user(
        &self,
        request: Request<ImportUserRequest>,
    ) -> Result<Response<ImportedUser>, Status> {
        let admin = authenticated_caller(&request)?;
        let service = self.service()?;
        let request = request.into_inner();
        let user = Box::pin(service.import_user(&request)).await?;
        if !request.dry_run && user.state == "new" {
            audit!(INFO, "admin.user_import", %admin, user = user.name, access_keys = ?user.keys, buckets = ?user.buckets, policy_buckets = ?user.policy_buckets, groups = ?user.groups, policies = ?user.policies, "admin imported a user");
        }
        Ok(Response::new(user))
    }
}
