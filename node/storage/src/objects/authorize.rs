//! The one decision on access to buckets and objects. Anything that is not granted is denied.

use api::documents::{Audience, BucketDocuments, Effect, Facts, Permission, PublicAccessBlock};
use api::port::{BucketName, Caller, Error};
use raft_machine::{ReadTables, queries};
use raft_types::records::{AclGrant, AclPermission, Grantee, ObjectRecord};

use super::access::{UsableBucket, may_use, missing};
use super::errors::state_fault;
use super::gateway::Gateway;
use super::translate;
use crate::metadata::RequestView;

/// What has allowed a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Basis {
    /// The caller owns the bucket or was given access by an operator.
    Membership,
    Policy,
    Acl,
}

/// A bucket with its documents, on which access can be decided without reading the state again.
pub(super) struct Guarded {
    pub(super) bucket: UsableBucket,
    pub(super) documents: std::sync::Arc<BucketDocuments>,
}

impl Gateway {
    /// Looks a bucket up. Nothing of it may be revealed before [`decide`](Self::decide) allows the request.
    pub(super) fn guarded(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        name: &BucketName,
    ) -> Result<Guarded, Error> {
        let found = translate::bucket_name(name)
            .map(|name| queries::bucket_by_name(tables, &name))
            .transpose();
        let (id, record) = found
            .map_err(state_fault)?
            .flatten()
            .ok_or_else(|| missing(&*self.policy(), caller, name))?;
        Ok(Guarded {
            documents: self.documents.get(tables, id, &record)?,
            bucket: UsableBucket { id, record },
        })
    }

    /// Decides a request. `key` is an object's key, a listing's prefix, or empty.
    ///
    /// The limits of the access key and a policy's Deny always hold. Then membership, a policy's Allow or an ACL must
    /// grant the permission.
    pub(super) fn decide(
        &self,
        caller: &Caller,
        guarded: &Guarded,
        permission: Permission,
        key: &str,
        object: Option<&ObjectRecord>,
    ) -> Result<Basis, Error> {
        let (policy, request, documents) = (self.policy(), caller.context(), &*guarded.documents);
        let (name, owner) = (
            guarded.bucket.record.name.as_str(),
            guarded.bucket.record.owner.as_str(),
        );
        let (access_key, user) = (
            &**caller.access_key(),
            (!caller.is_anonymous()).then(|| &**caller.user()),
        );
        let may_try = match user {
            None => permission.audience() == Audience::Anyone && !policy.blocks_public_access(),
            Some(_) => {
                policy.is_in_scope(access_key, name, None)
                    && permission
                        .key_actions()
                        .iter()
                        .all(|action| policy.is_in_scope(access_key, name, Some((*action, key))))
            }
        };
        if !may_try
            || request
                .expected_owner
                .as_ref()
                .is_some_and(|expected| expected != owner)
        {
            return Err(Error::AccessDenied);
        }
        let is_member = user.is_some() && may_use(&*policy, caller, name, Some(owner));
        let is_operator = policy.is_operator(access_key);
        let is_owner = is_member && (user == Some(owner) || policy.is_configured(name) || is_operator);

        // Owners can always repair a policy that has locked them out.
        let repairs = matches!(
            permission,
            Permission::GetBucketPolicy | Permission::PutBucketPolicy | Permission::DeleteBucketPolicy
        );
        let is_exempt = is_operator || is_owner && repairs;
        let statements = documents.policy.as_ref().filter(|_| !is_exempt);
        let effect = statements.and_then(|statements| {
            let (resource, prefix) = match permission.is_on_object() {
                true => (format!("{name}/{key}"), None),
                false => (name.to_owned(), Some(key)),
            };
            statements.evaluate(
                permission,
                &resource,
                &Facts {
                    user,
                    request,
                    prefix,
                    existing_tags: object.map_or(&[], ObjectRecord::tags),
                },
            )
        });
        let block = self.block(documents);
        let is_restricted =
            || block.restrict_public_buckets && statements.is_some_and(|statements| statements.is_public());
        let grants = |acl: &[AclGrant], needed: Option<AclPermission>| {
            let suffices = |grant: &&AclGrant| {
                needed.is_some_and(|needed| [needed, AclPermission::FullControl].contains(&grant.permission))
            };
            acl.iter().filter(suffices).any(|grant| match &grant.grantee {
                Grantee::Owner => false,
                Grantee::User(name) => user == Some(name),
                Grantee::AllUsers => !block.ignore_public_acls,
                Grantee::AuthenticatedUsers => !block.ignore_public_acls && user.is_some(),
            })
        };
        let ((on_bucket, on_object), attributes) =
            (permission.acl(), object.and_then(ObjectRecord::attributes));
        match effect {
            Some(Effect::Deny) => Err(Error::AccessDenied),
            _ if is_owner || is_member && permission.audience() != Audience::Owners => Ok(Basis::Membership),
            Some(Effect::Allow) if !is_restricted() => Ok(Basis::Policy),
            _ if documents.uses_acls()
                && (grants(&documents.grants, on_bucket)
                    || attributes.is_some_and(|attributes| grants(&attributes.grants, on_object))) =>
            {
                Ok(Basis::Acl)
            }
            _ => Err(Error::AccessDenied),
        }
    }

    /// The public access block that is in force for a bucket.
    pub(super) fn block(&self, documents: &BucketDocuments) -> PublicAccessBlock {
        if self.policy().blocks_public_access() {
            PublicAccessBlock::ALL
        } else {
            documents.block
        }
    }

    /// The bucket, if the caller has a permission that does not depend on an existing object.
    pub(super) fn authorize(
        &self,
        tables: &impl ReadTables,
        caller: &Caller,
        bucket: &BucketName,
        permission: Permission,
        key: &str,
    ) -> Result<UsableBucket, Error> {
        let guarded = self.guarded(tables, caller, bucket)?;
        self.decide(caller, &guarded, permission, key, None)?;
        Ok(guarded.bucket)
    }

    /// [`guarded`](Self::guarded), without blocking on the disk.
    pub(super) async fn open_guarded(
        &self,
        view: &RequestView,
        caller: &Caller,
        bucket: &BucketName,
    ) -> Result<Guarded, Error> {
        let context = (self.clone(), caller.clone(), bucket.clone());
        Ok(view
            .decide(context, |view, (gateway, caller, bucket)| {
                gateway.guarded(view.tables(), caller, bucket)
            })
            .await?
            .1)
    }

    /// [`authorize`](Self::authorize), without blocking on the disk.
    pub(super) async fn authorized(
        &self,
        view: &RequestView,
        caller: &Caller,
        bucket: &BucketName,
        permission: Permission,
        key: &str,
    ) -> Result<Guarded, Error> {
        let guarded = self.open_guarded(view, caller, bucket).await?;
        self.decide(caller, &guarded, permission, key, None)?;
        Ok(guarded)
    }
}
