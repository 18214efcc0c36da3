//! Checks on a bucket that comes back or receives a snapshot's copy.

use std::sync::Arc;

use api_s3::documents::{BucketDocuments, PublicAccessBlock};
use api_s3::port::{Caller, Error, WriteConditions};
use api_s3::s3::ErrorCode;
use raft::View;
use raft_machine::{queries, replication};
use raft_types::{BucketName, Rejection};

use crate::objects::bucket::buckets::check_dns_labels;
use crate::objects::errors::{rejected, state_fault};
use crate::objects::gateway::Gateway;
use crate::objects::permissions::access::UsableBucket;

/// Fails as a write to `bucket` would while the cluster or the bucket is read-only.
pub fn check_accepts_writes(tables: &View, bucket: &UsableBucket) -> Result<(), Error> {
    if queries::rebuild_pending(tables).map_err(state_fault)? {
        return Err(Error::ReadOnly);
    }
    if replication::is_standby(tables, bucket.id).map_err(state_fault)? {
        return Err(rejected(
            "ChangeHistory",
            Rejection::Standby,
            &WriteConditions::default(),
        ));
    }
    Ok(())
}

impl Gateway {
    /// The documents of a live or deleted bucket, and the public access block that applies to them.
    pub fn documents_in_force(
        &self,
        tables: &View,
        bucket: &UsableBucket,
    ) -> Result<(Arc<BucketDocuments>, PublicAccessBlock), Error> {
        let documents = self.documents.get(tables, bucket.id, &bucket.record)?;
        let block = self.block(&documents);
        Ok((documents, block))
    }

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
