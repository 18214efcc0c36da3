//! Keeps the grants on a bucket's name from passing to another tenant's new bucket.

use api_s3::port::{Caller, Error, Session};
use api_s3::s3::ErrorCode;
use raft_machine::{queries, replication};
use raft_types::commands::PutFormerName;
use raft_types::records::{BucketRecord, FormerNameRecord, NameKind};
use raft_types::{BucketId, BucketName, Command, Feature};

use crate::metadata::RequestView;
use crate::objects::errors::state_fault;
use crate::objects::gateway::Gateway;

/// Separates a former owner from its roles in the record. No name contains it.
const SEPARATOR: &str = "\n";

/// The names under which the caller can be a grantee: its user, then its roles.
fn grantee_names(caller: &Caller) -> Vec<String> {
    let mut names = vec![caller.user().to_string()];
    names.extend(caller.roles().iter().map(|role| Session::role_grant_id(role)));
    names
}

impl Gateway {
    /// Grants on a deleted bucket stay with its last owner, or with a group of grantees that included that owner.
    /// Grants on a name without a record were made in advance, for the bucket that is created now.
    pub(crate) async fn check_bucket_name(
        &self,
        view: &RequestView,
        caller: &Caller,
        name: &BucketName,
    ) -> Result<(), Error> {
        let policy = self.policy();
        let user = &**caller.user();
        let grantees = policy.grantees(name.as_str());
        let is_shared = grantees.iter().any(|grantee| grantee != user);
        let has_destination = self.targets.would_replicate(name.as_str(), user);
        if !is_shared && !has_destination {
            return Ok(());
        }
        let former = view.query(name.clone(), |view, name| {
            queries::former_name(view.tables(), NameKind::Bucket, name.as_str()).map_err(state_fault)
        });
        let may_take = match former.await?.1 {
            Some(former) => {
                let holders: Vec<_> = former.holder.split(SEPARATOR).collect();
                if has_destination && holders.first() != Some(&user) {
                    return Err(Error::refused(
                        ErrorCode::BucketAlreadyExists,
                        "The replication destination of this name belongs to its former owner. Choose another name, \
                         or ask an admin to narrow the target's grant.",
                    ));
                }
                let owner_is_grantee = grantees.iter().any(|grantee| holders.contains(&grantee.as_str()));
                let caller_is_grantee = grantee_names(caller).iter().any(|own| grantees.contains(own));
                holders.first() == Some(&user) || owner_is_grantee && caller_is_grantee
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

    /// Records the owner of a bucket that is about to be deleted, if grants on its name or its replicas will remain.
    pub(crate) async fn remember_bucket_name(
        &self,
        view: &RequestView,
        caller: &Caller,
        id: BucketId,
        bucket: &BucketRecord,
    ) -> Result<(), Error> {
        let site = view.query(id, |view, id| {
            replication::site(view.tables(), *id).map_err(state_fault)
        });
        let is_needed = site.await?.1.is_some() || !self.policy().grantees(bucket.name.as_str()).is_empty();
        let has_level = view.query((), |view, ()| {
            queries::has_feature(view.tables(), Feature::Tenants).map_err(state_fault)
        });
        if !has_level.await?.1 || !is_needed {
            return Ok(());
        }
        let record = if bucket.owner.as_str() == &**caller.user() {
            FormerNameRecord::held_by(&grantee_names(caller).join(SEPARATOR))
        } else {
            FormerNameRecord::held_by(bucket.owner.as_str())
        };
        self.execute(Command::PutFormerName(PutFormerName::new(
            NameKind::Bucket,
            bucket.name.as_str(),
            record,
        )))
        .await
    }
}
