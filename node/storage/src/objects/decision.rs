//! The one decision on access to buckets and objects. Its steps are those of `docs/guides/bucket-access.md`.

use api::documents::{Audience, BucketDocuments, Effect, Facts, Permission, Policy, PublicAccessBlock};
use api::port::{Caller, Error};
use raft_types::records::{AclGrant, AclPermission, AdminRole, Grantee, ObjectRecord};

use super::access::{AccessPolicy, may_use};
use super::authorize::Guarded;

/// What has allowed a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Basis {
    /// The caller owns the bucket, was given access by an operator, or administers it.
    Membership,
    Policy,
    Acl,
}

/// Whether a caller has one permission.
pub(super) struct Decision<'a> {
    pub(super) users: &'a dyn AccessPolicy,
    pub(super) caller: &'a Caller,
    pub(super) guarded: &'a Guarded,
    pub(super) permission: Permission,
    /// An object's key, a listing's prefix, or empty.
    pub(super) key: &'a str,
    pub(super) object: Option<&'a ObjectRecord>,
}

pub(super) fn block_in_force(users: &dyn AccessPolicy, documents: &BucketDocuments) -> PublicAccessBlock {
    if users.blocks_public_access() {
        PublicAccessBlock::ALL
    } else {
        documents.block
    }
}

pub(super) fn is_admin(users: &dyn AccessPolicy, caller: &Caller) -> bool {
    users.is_operator(caller.access_key()) || users.role(caller.access_key()) == Some(AdminRole::Admin)
}

impl Decision<'_> {
    /// The first step that applies decides.
    pub(super) fn decide(&self) -> Result<Basis, Error> {
        if !self.is_within_key_limits() || !self.has_expected_owner() {
            return Err(Error::AccessDenied);
        }
        if self.is_exempt_from_policy() {
            return Ok(Basis::Membership);
        }
        match self.policy_effect() {
            Some(Effect::Deny) => Err(Error::AccessDenied),
            _ if self.is_allowed_as_member() => Ok(Basis::Membership),
            Some(Effect::Allow) if !self.is_policy_restricted() => Ok(Basis::Policy),
            _ if self.is_allowed_by_acl() => Ok(Basis::Acl),
            _ => Err(Error::AccessDenied),
        }
    }

    pub(super) fn is_denied_by_policy(&self) -> bool {
        !self.is_exempt_from_policy() && self.policy_effect() == Some(Effect::Deny)
    }

    fn is_within_key_limits(&self) -> bool {
        if self.caller.is_anonymous() {
            return self.permission.audience() == Audience::Anyone && !self.users.blocks_public_access();
        }
        let is_in_scope = |access| {
            self.users
                .is_in_scope(self.caller.access_key(), self.bucket(), access)
        };
        let mut actions = self.permission.key_actions().iter();
        is_in_scope(None) && actions.all(|action| is_in_scope(Some((*action, self.key))))
    }

    fn has_expected_owner(&self) -> bool {
        let expected = self.caller.context().expected_owner.as_ref();
        expected.is_none_or(|expected| expected == self.owner())
    }

    /// No policy binds the console's admin login, locks an admin out of the configuration, or an owner out of the policy.
    fn is_exempt_from_policy(&self) -> bool {
        use Permission::{DeleteBucketPolicy, GetBucketPolicy, PutBucketPolicy};
        let is_on_policy = matches!(
            self.permission,
            GetBucketPolicy | PutBucketPolicy | DeleteBucketPolicy
        );
        self.users.is_operator(self.caller.access_key())
            || self.permission.is_on_configuration() && is_admin(self.users, self.caller)
            || is_on_policy && self.is_owner()
    }

    fn policy_effect(&self) -> Option<Effect> {
        let policy = self.guarded.documents.policy.as_ref()?;
        let is_on_object = self.permission.is_on_object();
        let resource = if is_on_object {
            format!("{}/{}", self.bucket(), self.key)
        } else {
            self.bucket().to_owned()
        };
        let facts = Facts {
            user: self.user(),
            request: self.caller.context(),
            prefix: (!is_on_object).then_some(self.key),
            existing_tags: self.object.map_or(&[], ObjectRecord::tags),
        };
        let statements = self.guarded.statements.get_or_init(|| policy.for_client(&facts));
        policy.evaluate_for(statements, self.permission, &resource, &facts)
    }

    fn is_allowed_as_member(&self) -> bool {
        match self.permission.audience() {
            Audience::Owners => self.is_owner(),
            Audience::Users | Audience::Anyone => self.is_member(),
        }
    }

    fn is_policy_restricted(&self) -> bool {
        let documents = &self.guarded.documents;
        block_in_force(self.users, documents).restrict_public_buckets
            && documents.policy.as_ref().is_some_and(Policy::is_public)
    }

    fn is_allowed_by_acl(&self) -> bool {
        let documents = &self.guarded.documents;
        let (on_bucket, on_object) = self.permission.acl();
        let attributes = self.object.and_then(ObjectRecord::attributes);
        let object_acl = attributes.map_or(&[][..], |attributes| &attributes.grants);
        documents.uses_acls()
            && (self.acl_grants(&documents.grants, on_bucket) || self.acl_grants(object_acl, on_object))
    }

    fn acl_grants(&self, acl: &[AclGrant], needed: Option<AclPermission>) -> bool {
        let Some(needed) = needed else { return false };
        let groups_count = !block_in_force(self.users, &self.guarded.documents).ignore_public_acls;
        let mut sufficient = acl
            .iter()
            .filter(|grant| [needed, AclPermission::FullControl].contains(&grant.permission));
        sufficient.any(|grant| match &grant.grantee {
            Grantee::Owner => false,
            Grantee::User(name) => self.user() == Some(name),
            Grantee::AllUsers => groups_count,
            Grantee::AuthenticatedUsers => groups_count && self.user().is_some(),
        })
    }

    fn is_member(&self) -> bool {
        self.user().is_some() && may_use(self.users, self.caller, self.bucket(), Some(self.owner()))
    }

    /// In a bucket that the configuration names, every member counts as an owner.
    fn is_owner(&self) -> bool {
        self.is_member() && (self.user() == Some(self.owner()) || self.users.is_configured(self.bucket()))
    }

    fn user(&self) -> Option<&str> {
        (!self.caller.is_anonymous()).then(|| &**self.caller.user())
    }

    fn bucket(&self) -> &str {
        self.guarded.bucket.record.name.as_str()
    }

    fn owner(&self) -> &str {
        self.guarded.bucket.record.owner.as_str()
    }
}
