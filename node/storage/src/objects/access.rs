//! Authorization. Anything that is not granted is denied.

use std::sync::Arc;

use api::port::{BucketName, Caller, Credential, Error};
use raft_machine::{ReadTables, queries};
use raft_types::BucketId;
use raft_types::records::BucketRecord;

use super::errors::state_fault;
use super::gateway::Gateway;
use super::translate;
use crate::metadata::RequestView;

/// Whether a user may create buckets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CreateBuckets {
    /// It may, and owns what it creates.
    Allowed,
    /// It may not.
    Denied,
}

/// What the users' configuration grants. An implementation is immutable; a reload puts another in its
/// place.
pub trait AccessPolicy: std::fmt::Debug + Send + Sync + 'static {
    /// The credential of an active access key.
    fn credential(&self, access_key: &str) -> Option<Arc<Credential>>;

    /// Whether the access key's grants name the bucket, whoever owns it.
    fn grants(&self, access_key: &str, bucket: &str) -> bool;

    /// Whether the access key's user may create buckets.
    fn create_buckets(&self, access_key: &str) -> CreateBuckets;

    /// Whether the configuration has a bucket of this name, which then only the operator removes.
    fn is_configured(&self, bucket: &str) -> bool;
}

/// A bucket that the caller may use.
#[derive(Debug, Clone)]
pub struct UsableBucket {
    /// Its number.
    pub id: BucketId,
    /// Its row.
    pub record: BucketRecord,
}

/// Whether the caller may use a bucket of this name and, where it exists, this owner.
pub(crate) fn may_use(policy: &dyn AccessPolicy, caller: &Caller, name: &str, owner: Option<&str>) -> bool {
    policy.grants(caller.access_key(), name) || owner.is_some_and(|owner| owner == &**caller.user())
}

/// The bucket, if the caller may use it.
///
/// # Errors
/// [`Error::NoSuchBucket`] only if the caller could use or create the missing bucket, else [`Error::AccessDenied`].
pub fn usable_bucket(
    policy: &dyn AccessPolicy,
    tables: &impl ReadTables,
    caller: &Caller,
    bucket: &BucketName,
) -> Result<UsableBucket, Error> {
    let Some(name) = translate::bucket_name(bucket) else {
        return Err(missing(policy, caller, bucket));
    };
    let Some((id, record)) = queries::bucket_by_name(tables, &name).map_err(state_fault)? else {
        return Err(missing(policy, caller, bucket));
    };
    if !may_use(policy, caller, bucket.as_str(), Some(record.owner.as_str())) {
        return Err(Error::AccessDenied);
    }
    Ok(UsableBucket { id, record })
}

/// The bucket, if the caller may delete it: it owns it, and the configuration does not name it. Being
/// allowed to use a bucket is not being allowed to take it away from all others who are.
///
/// # Errors
/// [`Error::AccessDenied`] where somebody else owns the bucket.
pub fn owned_bucket(
    policy: &dyn AccessPolicy,
    caller: &Caller,
    usable: UsableBucket,
) -> Result<UsableBucket, Error> {
    let owned = usable.record.owner.as_str() == &**caller.user();
    if owned && !policy.is_configured(usable.record.name.as_str()) {
        Ok(usable)
    } else {
        Err(Error::AccessDenied)
    }
}

impl Gateway {
    /// The bucket, if the caller may use it; its name is handed back. See [`usable_bucket`].
    pub(super) async fn usable(
        &self,
        view: &RequestView,
        caller: &Caller,
        bucket: BucketName,
    ) -> Result<(BucketName, UsableBucket), Error> {
        let context = (self.policy(), caller.clone(), bucket);
        let ((.., bucket), usable) = view
            .decide(context, |view, (policy, caller, bucket)| {
                usable_bucket(&**policy, view.tables(), caller, bucket)
            })
            .await?;
        Ok((bucket, usable))
    }
}

fn missing(policy: &dyn AccessPolicy, caller: &Caller, bucket: &BucketName) -> Error {
    // A user who may create buckets learns from CreateBucket which names are free anyway.
    let may_create = policy.create_buckets(caller.access_key()) == CreateBuckets::Allowed;
    if may_create || may_use(policy, caller, bucket.as_str(), None) {
        Error::NoSuchBucket
    } else {
        Error::AccessDenied
    }
}
