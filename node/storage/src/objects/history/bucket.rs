//! CreateBucket's checks, for a bucket that comes back or receives a snapshot's copy.

use api_s3::port::{Caller, Error};
use api_s3::s3::ErrorCode;
use raft_types::BucketName;

use crate::objects::buckets::check_dns_labels;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;

impl Gateway {
    /// Checks that `owner` can get one more bucket under a name that no bucket has.
    pub async fn check_new_bucket(&self, owner: &Caller, name: &BucketName) -> Result<(), Error> {
        let view = self.parts.metadata.view(self.parts.metadata.barrier()).await?;
        self.check_writable(&view).await?;
        let policy = self.parts.access.as_of(&view).await?;
        let limits = &self.parts.limits;
        let text = name.to_string();
        if limits.reserved_buckets.contains(&text)
            || limits.pass_through_buckets.contains(&text)
            || policy.is_configured(&text)
        {
            return Err(Error::refused(
                ErrorCode::InvalidBucketName,
                "This bucket name is reserved or declared in the configuration. Choose another name.",
            ));
        }
        check_dns_labels(&text)?;
        self.check_bucket_name(&view, owner, name).await?;
        if self
            .is_at_bucket_limit(view.tables())
            .await
            .map_err(state_fault)?
        {
            return Err(Error::TooManyBuckets);
        }
        Ok(())
    }
}
