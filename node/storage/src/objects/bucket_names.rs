//! Keeps the grants on a bucket's name from opening another tenant's new bucket.

use api::port::{Caller, Error};
use api::s3::ErrorCode;
use raft_machine::queries;
use raft_types::commands::PutFormerName;
use raft_types::records::{BucketRecord, FormerNameRecord, NameKind};
use raft_types::{BucketName, Command, FeatureV2};

use super::errors::state_fault;
use super::gateway::Gateway;
use crate::metadata::RequestView;

impl Gateway {
    /// Grants on a deleted bucket stay with its last owner, or with a group of grantees that included that owner.
    /// Grants on a name without a record were made in advance, for the bucket that is created now.
    pub(super) async fn check_bucket_name(
        &self,
        view: &RequestView,
        caller: &Caller,
        name: &BucketName,
    ) -> Result<(), Error> {
        let policy = self.policy();
        let user = &**caller.user();
        let grantees = policy.grantees(name.as_str());
        if grantees.iter().all(|grantee| grantee == user) {
            return Ok(());
        }
        let former = view.decide(name.clone(), |view, name| {
            queries::former_name(view.tables(), NameKind::Bucket, name.as_str()).map_err(state_fault)
        });
        let may_take = match former.await?.1 {
            Some(former) => {
                former.holder == user
                    || grantees.contains(&former.holder) && grantees.iter().any(|grantee| grantee == user)
            }
            None => true,
        };
        if may_take {
            return Ok(());
        }
        Err(Error::refused(
            ErrorCode::BucketAlreadyExists,
            "This name is granted to other users, who would get access to your bucket. Choose another name, or ask an \
             admin to remove those grants.",
        ))
    }

    /// Records the owner of a bucket that is about to be deleted, if grants on its name will remain.
    pub(super) async fn remember_bucket_name(
        &self,
        view: &RequestView,
        bucket: &BucketRecord,
    ) -> Result<(), Error> {
        let has_level = view.decide((), |view, ()| {
            queries::has_feature_v2(view.tables(), FeatureV2::Tenants).map_err(state_fault)
        });
        if !has_level.await?.1 || self.policy().grantees(bucket.name.as_str()).is_empty() {
            return Ok(());
        }
        let record = FormerNameRecord::held_by(bucket.owner.as_str());
        self.execute(Command::PutFormerName(PutFormerName::new(
            NameKind::Bucket,
            bucket.name.as_str(),
            record,
        )))
        .await
    }
}
