//! What the operator has granted to users and access keys. `authorize` combines it with policies and ACLs.

use std::sync::Arc;

use api_s3::documents::{Effect, ServiceAction};
use api_s3::port::{BucketName, Caller, Credential, Error};
use raft_machine::{ReadTables, queries};
use raft_types::BucketId;
use raft_types::records::{Action, AdminRole, BucketRecord};

use super::attached::{AttachedPolicy, holders, may_see};
use super::sessions::{SessionIssuer, reveals_bucket, service_effect};
use crate::objects::errors::state_fault;
use crate::objects::reads::alias::read_only;
use crate::objects::translate;

/// Whether a user may create buckets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CreateBuckets {
    /// The user may create buckets and owns them.
    Allowed,
    /// The user may not create buckets.
    Denied,
}

/// The permissions of the configured users. Implementations are immutable; a reload replaces the whole policy.
///
/// The rights of a caller are found under its [`grant_ids`](Caller::grant_ids), which take the place of `access_key`.
pub trait AccessPolicy: std::fmt::Debug + Send + Sync + 'static {
    /// The credential of an active access key.
    fn credential(&self, access_key: &str) -> Option<Arc<Credential>>;

    /// Whether the access key is granted access to the bucket, regardless of its owner.
    fn grants(&self, access_key: &str, bucket: &str) -> bool;

    /// The policies and grants of the access key's user, and of its groups.
    fn attached(&self, _access_key: &str) -> &[Arc<AttachedPolicy>] {
        &[]
    }

    /// Whether a policy of any user or group may have a condition on an object's tags.
    fn tests_object_tags(&self) -> bool {
        true
    }

    /// Whether the access key's user may create buckets.
    fn create_buckets(&self, access_key: &str) -> CreateBuckets;

    /// Whether the bucket is declared in the configuration. Only an operator can remove such a bucket.
    fn is_configured(&self, bucket: &str) -> bool;

    /// Whether the access key's own limits allow an action on every key that starts with `prefix` or, without one, any
    /// use of the bucket. Its user needs access to the bucket as well.
    fn is_in_scope(&self, _access_key: &str, _bucket: &str, _access: Option<(Action, &str)>) -> bool {
        true
    }

    /// The prefixes to which the access key is confined in a bucket; empty if it reaches the whole bucket.
    fn prefixes(&self, _access_key: &str, _bucket: &str) -> Vec<String> {
        Vec::new()
    }

    /// Whether the key is stored in the Raft log or has limits. Such keys do not reach pass-through buckets, whose
    /// requests take no read barrier and check no limits.
    fn is_managed(&self, _access_key: &str) -> bool {
        false
    }

    /// Whether a key belongs to a site pair, and so works only for replication.
    fn is_site_link(&self, key: &Credential) -> bool {
        &*key.user == raft_types::pair::SITE_USER && self.is_managed(&key.access_key)
    }

    /// Whether the key stands for an operator, to whom bucket policies do not apply.
    fn is_operator(&self, _access_key: &str) -> bool {
        false
    }

    /// The users, roles, groups and policies that are granted a bucket by its name, whether or not they are in use.
    fn grantees(&self, _bucket: &str) -> Vec<String> {
        Vec::new()
    }

    /// The ids of a user's active access keys, in any order.
    fn key_ids(&self, _user: &str) -> Vec<String> {
        Vec::new()
    }

    /// Whether a user of this name exists.
    fn has_user(&self, _name: &str) -> bool {
        true
    }

    /// Whether public access is blocked for the whole cluster.
    fn blocks_public_access(&self) -> bool {
        false
    }

    /// The admin role that the access key carries.
    fn role(&self, _access_key: &str) -> Option<AdminRole> {
        None
    }

    /// The limit on the bytes in the buckets that a user owns.
    fn quota(&self, _user: &str) -> Option<u64> {
        None
    }

    /// The limit on the bytes in the buckets that each subject of a role owns.
    fn role_quota(&self, _role: &str) -> Option<u64> {
        None
    }

    /// Charges a request to the rate limit of the access key's user.
    ///
    /// # Errors
    /// [`Error::SlowDown`] if the limit is reached.
    fn admit(&self, _access_key: &str) -> Result<(), Error> {
        Ok(())
    }

    /// `None` if temporary credentials are not supported.
    fn sessions(&self) -> Option<&dyn SessionIssuer> {
        None
    }
}

/// Whether an admitted request is an upload from the other site of a site pair, which has applied the tenants' limits.
pub(crate) fn is_site_upload(caller: &Caller) -> bool {
    caller.context().replica.is_some() && &**caller.user() == raft_types::pair::SITE_USER
}

/// A bucket that the caller may use.
#[derive(Debug, Clone)]
pub struct UsableBucket {
    /// The bucket's id.
    pub id: BucketId,
    /// The bucket's record.
    pub record: BucketRecord,
}

/// Whether the caller is granted access to the named bucket or owns it. `owner` is `None` for a missing bucket.
pub fn may_use(policy: &dyn AccessPolicy, caller: &Caller, name: &str, owner: Option<&str>) -> bool {
    let is_owner = owner.is_some_and(|owner| owner == &**caller.user());
    let is_member = |id: &str| (is_owner || policy.grants(id, name)) && policy.is_in_scope(id, name, None);
    caller.grant_ids().any(is_member) && reveals_bucket(caller, name)
}

/// Whether the caller may create a bucket of this name, if it is free.
pub(crate) fn may_create(policy: &dyn AccessPolicy, caller: &Caller, name: &str) -> bool {
    let with_effect = |effect| holders(policy, caller, effect, ServiceAction::CreateBucket, name);
    let allowed = with_effect(Effect::Allow);
    let allows = |id: &str| {
        (policy.create_buckets(id) == CreateBuckets::Allowed || allowed.contains(&id))
            && policy.is_in_scope(id, name, Some((Action::Write, "")))
    };
    caller.grant_ids().any(allows)
        && with_effect(Effect::Deny).is_empty()
        && service_effect(caller, ServiceAction::CreateBucket, name) == Some(Effect::Allow)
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

/// The bucket, if the caller may delete it: the caller owns it and it is not declared in the configuration. Access
/// alone is not enough, because deleting a bucket affects all its other users.
///
/// # Errors
/// [`Error::AccessDenied`] if another user owns the bucket or the configuration declares it.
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

/// The error for a bucket that does not exist, or an alias where none is supported.
pub(crate) fn missing(policy: &dyn AccessPolicy, caller: &Caller, bucket: &BucketName) -> Error {
    if bucket.alias().is_some() {
        return read_only();
    }
    // This leaks nothing: CreateBucket already tells such a user which names are free.
    let creates = |id: &str| {
        policy.create_buckets(id) == CreateBuckets::Allowed && policy.is_in_scope(id, bucket.as_str(), None)
    };
    let is_creator = caller.grant_ids().any(creates) && reveals_bucket(caller, bucket.as_str())
        || may_create(policy, caller, bucket.as_str());
    if !caller.is_anonymous() && (is_creator || may_see(policy, caller, bucket.as_str(), None)) {
        Error::NoSuchBucket
    } else {
        Error::AccessDenied
    }
}
