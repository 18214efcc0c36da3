//! The one decision on access to buckets and objects. Its steps are those of `docs/reference/access.md`.

use api_s3::documents::{Audience, BucketDocuments, Effect, Facts, Permission, Policy, PublicAccessBlock};
use api_s3::port::{Caller, Error, Intent};
use raft_types::pair::SITE_USER;
use raft_types::records::{AclGrant, AclPermission, Action, AdminRole, Grantee, ObjectRecord, VersionName};

use super::access::AccessPolicy;
use super::attached;
use super::authorize::Guarded;
use crate::objects::translate;

/// What has allowed a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Basis {
    /// The caller owns the bucket, was given access by an operator, or administers it.
    Membership,
    Policy,
    Acl,
}

/// The step that decides a request. Of a session's roles, the one with the greatest step counts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Step {
    /// Outside the actions or scopes of the key or role, or outside what anonymous clients can do.
    KeyLimits,
    ExpectedOwner,
    SessionPolicy,
    NoHistoryGrant,
    NoGrant,
    /// The public access block voids the grant that matches.
    AclIgnored,
    /// The public access block voids the Allow that matches.
    PolicyRestricted,
    PolicyDeny,
    AttachedDeny,
    AttachedAllow,
    Acl,
    PolicyAllow,
    Membership,
    Exempt,
}

/// A decision with its reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Verdict {
    pub(crate) step: Step,
    /// The index of the deciding statement, in the policy that the step evaluates.
    pub(crate) statement: Option<usize>,
    /// The position of that policy in [`attached::all`].
    pub(crate) attached: Option<usize>,
}

impl Verdict {
    fn of(step: Step) -> Self {
        Self {
            step,
            statement: None,
            attached: None,
        }
    }

    fn by_statement(step: Step, index: usize) -> Self {
        Self {
            step,
            statement: Some(index),
            attached: None,
        }
    }

    /// `None` if the request is denied.
    pub(crate) fn basis(self) -> Option<Basis> {
        match self.step {
            Step::Exempt | Step::Membership => Some(Basis::Membership),
            Step::PolicyAllow | Step::AttachedAllow => Some(Basis::Policy),
            Step::Acl => Some(Basis::Acl),
            Step::KeyLimits
            | Step::ExpectedOwner
            | Step::SessionPolicy
            | Step::NoHistoryGrant
            | Step::NoGrant
            | Step::AclIgnored
            | Step::PolicyRestricted
            | Step::AttachedDeny
            | Step::PolicyDeny => None,
        }
    }
}

/// Whether a caller has one permission.
pub(crate) struct Decision<'a> {
    pub(crate) users: &'a dyn AccessPolicy,
    pub(crate) caller: &'a Caller,
    pub(crate) guarded: &'a Guarded,
    pub(crate) permission: Permission,
    /// An object's key, a listing's prefix, or empty.
    pub(crate) key: &'a str,
    pub(crate) object: Option<&'a ObjectRecord>,
}

pub(crate) fn block_in_force(users: &dyn AccessPolicy, documents: &BucketDocuments) -> PublicAccessBlock {
    if users.blocks_public_access() {
        PublicAccessBlock::ALL
    } else {
        documents.block
    }
}

pub(crate) fn is_admin(users: &dyn AccessPolicy, caller: &Caller) -> bool {
    caller.grant_ids().any(|id| is_admin_grant(users, caller, id))
}

/// The check behind every right that only an admin has.
fn is_admin_grant(users: &dyn AccessPolicy, caller: &Caller, grant: &str) -> bool {
    users.is_operator(grant) || has_admin_role(users, grant) && !caller.lacks_admin_rights()
}

/// For the audit log. Rights follow [`is_admin`].
pub(crate) fn has_admin_role(users: &dyn AccessPolicy, grant: &str) -> bool {
    users.is_operator(grant) || users.role(grant) == Some(AdminRole::Admin)
}

/// Whether neither the caller's session policy nor an attached Deny forbids a permission on a new bucket or object.
pub(crate) fn own_policies_permit(
    users: &dyn AccessPolicy,
    caller: &Caller,
    permission: Permission,
    bucket: &str,
    key: &str,
) -> bool {
    session_denial(caller, permission, bucket, key, None).is_none()
        && attached_effect(users, caller, permission, bucket, key) != Some(Effect::Deny)
}

/// The strongest effect of the caller's attached policies on a new bucket or object.
pub(crate) fn attached_effect(
    users: &dyn AccessPolicy,
    caller: &Caller,
    permission: Permission,
    bucket: &str,
    key: &str,
) -> Option<Effect> {
    let resource = resource(permission, bucket, key);
    let facts = facts(caller, permission, key, None);
    attached::all(users, caller)
        .filter_map(|(_, found)| found.policy.as_policy().evaluate(permission, &resource, &facts))
        .max()
}

fn session_denial(
    caller: &Caller,
    permission: Permission,
    bucket: &str,
    key: &str,
    object: Option<&ObjectRecord>,
) -> Option<Verdict> {
    let policy = caller.session_policy()?;
    let facts = facts(caller, permission, key, object);
    match policy.deciding_statement(permission, &resource(permission, bucket, key), &facts) {
        Some((Effect::Allow, _)) => None,
        Some((Effect::Deny, index)) => Some(Verdict::by_statement(Step::SessionPolicy, index)),
        None => Some(Verdict::of(Step::SessionPolicy)),
    }
}

fn resource(permission: Permission, bucket: &str, key: &str) -> String {
    if permission.is_on_object() {
        [bucket, "/", key].concat()
    } else {
        bucket.to_owned()
    }
}

fn facts<'a>(
    caller: &'a Caller,
    permission: Permission,
    key: &'a str,
    object: Option<&'a ObjectRecord>,
) -> Facts<'a> {
    Facts {
        user: (!caller.is_anonymous()).then(|| &**caller.user()),
        request: caller.context(),
        prefix: (!permission.is_on_object()).then_some(key),
        existing_tags: object.map_or(&[], ObjectRecord::tags),
    }
}

impl Decision<'_> {
    pub(crate) fn decide(&self) -> Result<Basis, Error> {
        self.verdict().basis().ok_or(Error::AccessDenied)
    }

    /// Each role is decided alone, so that the actions of one never apply to the buckets of another. An attached
    /// Deny binds them all.
    pub(crate) fn verdict(&self) -> Verdict {
        if let Some(denial) = self.session_denial().or_else(|| self.attached_denial()) {
            return denial;
        }
        let verdicts = self.caller.grant_ids().map(|grant| {
            if self.guarded.is_past {
                self.past_verdict_for(grant)
            } else {
                self.verdict_for(grant)
            }
        });
        verdicts
            .max_by_key(|verdict| verdict.step)
            .unwrap_or(Verdict::of(Step::NoGrant))
    }

    /// The past also needs `ReadHistory`, and obeys a Deny of the same request for versions.
    fn past_verdict_for(&self, grant: &str) -> Verdict {
        let history = Decision {
            permission: Permission::ReadHistory,
            key: "",
            object: None,
            ..*self
        };
        let verdict = history
            .session_denial()
            .or_else(|| history.attached_denial())
            .unwrap_or_else(|| history.verdict_for(grant));
        if verdict.basis().is_none() {
            return verdict;
        }
        let mut caller = self.caller.clone();
        if let Some(object) = self.object {
            let position = VersionName::of(object.version, object.is_null);
            let version = translate::port_version(self.guarded.version.get().copied().unwrap_or(position));
            caller = caller.intending(Intent::Read(Some(&version)));
        }
        let permission = match self.permission {
            Permission::ListBucket => Permission::ListBucketVersions,
            other => other.of_version(true),
        };
        let of_version = Decision {
            users: self.users,
            caller: &caller,
            guarded: self.guarded,
            permission,
            key: self.key,
            object: self.object,
        };
        of_version
            .policy_denial()
            .unwrap_or_else(|| self.verdict_for(grant))
    }

    /// The first step that applies decides. The module `reach` lists access by the same steps.
    fn verdict_for(&self, grant: &str) -> Verdict {
        if !self.is_within_key_limits(grant) {
            return Verdict::of(Step::KeyLimits);
        }
        if !self.has_expected_owner() {
            return Verdict::of(Step::ExpectedOwner);
        }
        if self.is_exempt_from_policy(grant) {
            return Verdict::of(Step::Exempt);
        }
        match self.policy_effect() {
            Some((Effect::Deny, index)) => Verdict::by_statement(Step::PolicyDeny, index),
            _ if self.is_allowed_as_member(grant) => Verdict::of(Step::Membership),
            Some((Effect::Allow, index)) if !self.is_policy_restricted() => {
                Verdict::by_statement(Step::PolicyAllow, index)
            }
            _ if self.is_allowed_by_acl(block_in_force(self.users, &self.guarded.documents)) => {
                Verdict::of(Step::Acl)
            }
            _ if let Some(allowed) = self.attached_allow(grant) => allowed,
            Some((Effect::Allow, index)) => Verdict::by_statement(Step::PolicyRestricted, index),
            None if self.is_allowed_by_acl(PublicAccessBlock::default()) => Verdict::of(Step::AclIgnored),
            None if self.permission == Permission::ReadHistory => Verdict::of(Step::NoHistoryGrant),
            None => Verdict::of(Step::NoGrant),
        }
    }

    /// Whether the caller may learn that the key is missing. Members and those who could list it may. So may an imported
    /// user who could read it, as in MinIO.
    pub(crate) fn reveals_absence(&self) -> bool {
        let verdict = self.verdict();
        let listing = Decision {
            permission: Permission::ListBucket,
            ..*self
        };
        match verdict.basis() {
            Some(Basis::Membership) => true,
            Some(Basis::Policy) if self.is_imported(verdict) => true,
            _ => listing.decide().is_ok_and(|basis| basis != Basis::Membership),
        }
    }

    fn is_imported(&self, verdict: Verdict) -> bool {
        let policy = match self.deciding_policy(verdict) {
            Some(found) => Some(found.policy.as_policy()),
            None => self.guarded.documents.policy.as_ref(),
        };
        policy
            .zip(verdict.statement)
            .is_some_and(|(policy, index)| policy.is_imported(index))
    }

    /// Whether a statement that was imported from MinIO allows the request.
    pub(crate) fn is_allowed_by_import(&self) -> bool {
        let verdict = self.verdict();
        verdict.basis() == Some(Basis::Policy) && self.is_imported(verdict)
    }

    /// Whether the request is refused only because nothing allows it, and not by a Deny or a limit.
    pub(crate) fn lacks_only_an_allow(&self) -> bool {
        self.verdict().step == Step::NoGrant
    }

    /// Whether the caller has the permission for every key that starts with `key`, whatever its tags and version.
    pub(crate) fn allows_whole_prefix(&self) -> bool {
        let resource = resource(self.permission, self.bucket(), self.key);
        let facts = facts(self.caller, self.permission, self.key, None);
        let session = self.caller.session_policy();
        if session.is_some_and(|policy| !policy.allows_prefix(self.permission, &resource, &facts)) {
            return false;
        }
        let policy = self.guarded.documents.policy.as_ref();
        let effect = policy.and_then(|policy| policy.effect_on_prefix(self.permission, &resource, &facts));
        let attached_has = |wanted: Effect| {
            attached::all(self.users, self.caller)
                .filter(|(grant, _)| wanted == Effect::Deny || self.is_within_key_limits(grant))
                .map(|(_, found)| found.policy.as_policy())
                .any(|policy| policy.effect_on_prefix(self.permission, &resource, &facts) == Some(wanted))
        };
        match self.verdict().step {
            Step::Exempt => true,
            _ if attached_has(Effect::Deny) => false,
            Step::PolicyAllow | Step::AttachedAllow if attached_has(Effect::Allow) => {
                effect != Some(Effect::Deny)
            }
            Step::Membership | Step::Acl => effect != Some(Effect::Deny),
            Step::PolicyAllow => effect == Some(Effect::Allow),
            _ => false,
        }
    }

    /// Whether a Deny of any policy applies.
    pub(crate) fn is_denied_by_policy(&self) -> bool {
        self.policy_denial().is_some()
    }

    fn policy_denial(&self) -> Option<Verdict> {
        if let Some(denial) = self.session_denial().filter(|denial| denial.statement.is_some()) {
            return Some(denial);
        }
        self.attached_denial().or_else(|| {
            let (effect, index) = self.policy_effect()?;
            (effect == Effect::Deny && !self.is_exempt())
                .then_some(Verdict::by_statement(Step::PolicyDeny, index))
        })
    }

    pub(crate) fn is_exempt(&self) -> bool {
        let mut grants = self.caller.grant_ids();
        grants.any(|grant| self.is_exempt_from_policy(grant))
    }

    fn attached_denial(&self) -> Option<Verdict> {
        self.find_attached(Effect::Deny, Step::AttachedDeny, None)
            .filter(|_| !self.is_exempt())
    }

    fn attached_allow(&self, grant: &str) -> Option<Verdict> {
        self.find_attached(Effect::Allow, Step::AttachedAllow, Some(grant))
            .filter(|_| !self.would_outlast_role())
    }

    /// The first statement with an effect, in the policies of one grant id or of all.
    fn find_attached(&self, effect: Effect, step: Step, only: Option<&str>) -> Option<Verdict> {
        let mut start = 0;
        for grant in self.caller.grant_ids() {
            let policies = self.users.attached(grant);
            // Most callers have none, and are spared the allocation.
            if !policies.is_empty() && only.is_none_or(|only| only == grant) {
                let resource = resource(self.permission, self.bucket(), self.key);
                let facts = facts(self.caller, self.permission, self.key, self.object);
                for (index, found) in policies.iter().enumerate() {
                    let statement = found.policy.find(effect, self.permission, &resource, &facts);
                    if statement.is_some() {
                        return Some(Verdict {
                            step,
                            statement,
                            attached: Some(start + index),
                        });
                    }
                }
            }
            start += policies.len();
        }
        None
    }

    pub(crate) fn deciding_policy(&self, verdict: Verdict) -> Option<&attached::AttachedPolicy> {
        Some(attached::all(self.users, self.caller).nth(verdict.attached?)?.1)
    }

    /// Whether an allowed request rests on more than membership in another user's bucket.
    pub(crate) fn is_entrusted(&self) -> bool {
        let mut grants = self.caller.grant_ids();
        self.user() == Some(self.owner())
            || self.owner() == node_common::OPERATOR
            || self.is_exempt()
            || matches!(self.policy_effect(), Some((Effect::Allow, _))) && !self.is_policy_restricted()
            || grants.any(|grant| self.is_within_key_limits(grant) && self.attached_allow(grant).is_some())
    }

    fn session_denial(&self) -> Option<Verdict> {
        session_denial(self.caller, self.permission, self.bucket(), self.key, self.object)
    }

    pub(crate) fn is_within_key_limits(&self, grant: &str) -> bool {
        if self.caller.is_anonymous() {
            return self.permission.audience() == Audience::Anyone && !self.users.blocks_public_access();
        }
        if self.users.is_site_link(self.caller.credential()) {
            return self.guarded.is_replication;
        }
        let is_in_scope = |access| self.users.is_in_scope(grant, self.bucket(), access);
        let mut actions = self.permission.key_actions().iter();
        is_in_scope(None) && actions.all(|action| is_in_scope(Some((*action, self.key))))
    }

    fn has_expected_owner(&self) -> bool {
        let expected = self.caller.context().expected_owner.as_ref();
        expected.is_none_or(|expected| expected == self.owner())
    }

    /// No policy binds the console's admin login or a paired site, locks an admin out of the configuration, or an
    /// owner out of the policy.
    fn is_exempt_from_policy(&self, grant: &str) -> bool {
        use Permission::{DeleteBucketPolicy, GetBucketPolicy, PutBucketPolicy};
        let is_on_policy = matches!(
            self.permission,
            GetBucketPolicy | PutBucketPolicy | DeleteBucketPolicy
        );
        self.users.is_operator(grant)
            || self.guarded.is_replication && self.user() == Some(SITE_USER)
            || self.permission.is_on_configuration() && is_admin_grant(self.users, self.caller, grant)
            || is_on_policy && self.is_owner(grant)
    }

    fn policy_effect(&self) -> Option<(Effect, usize)> {
        let policy = self.guarded.documents.policy.as_ref()?;
        let resource = resource(self.permission, self.bucket(), self.key);
        let facts = facts(self.caller, self.permission, self.key, self.object);
        let statements = self.guarded.statements.get_or_init(|| {
            if self.guarded.is_past {
                policy.private_for_client(&facts)
            } else {
                policy.for_client(&facts)
            }
        });
        policy.deciding_statement(statements, self.permission, &resource, &facts)
    }

    pub(crate) fn is_allowed_as_member(&self, grant: &str) -> bool {
        if self.permission == Permission::ReadHistory {
            return is_admin_grant(self.users, self.caller, grant) || self.is_unrestricted_owner(grant);
        }
        match self.permission.audience() {
            Audience::Owners => self.is_owner(grant),
            Audience::Users | Audience::Anyone => self.guarded.is_replication || self.is_member(grant),
        }
    }

    /// Unlike [`is_owner`](Self::is_owner), this excludes the members of a declared bucket.
    fn is_unrestricted_owner(&self, grant: &str) -> bool {
        let may = |action| self.users.is_in_scope(grant, self.bucket(), Some((action, "")));
        self.user() == Some(self.owner())
            && [Action::Read, Action::Write, Action::Delete, Action::List]
                .into_iter()
                .all(may)
    }

    pub(crate) fn is_policy_restricted(&self) -> bool {
        let documents = &self.guarded.documents;
        block_in_force(self.users, documents).restrict_public_buckets
            && documents.policy.as_ref().is_some_and(Policy::is_public)
    }

    pub(crate) fn is_allowed_by_acl(&self, block: PublicAccessBlock) -> bool {
        let documents = &self.guarded.documents;
        let (on_bucket, on_object) = self.permission.acl();
        let attributes = self.object.and_then(ObjectRecord::attributes);
        let object_acl = attributes.map_or(&[][..], |attributes| &attributes.grants);
        !self.guarded.is_past
            && documents.uses_acls()
            && (self.acl_grants(&documents.grants, on_bucket, block)
                || self.acl_grants(object_acl, on_object, block))
    }

    fn acl_grants(&self, acl: &[AclGrant], needed: Option<AclPermission>, block: PublicAccessBlock) -> bool {
        let Some(needed) = needed else { return false };
        let groups_count = !block.ignore_public_acls;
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

    fn is_member(&self, grant: &str) -> bool {
        self.user()
            .is_some_and(|user| user == self.owner() || self.users.grants(grant, self.bucket()))
            && self.users.is_in_scope(grant, self.bucket(), None)
    }

    /// In a declared bucket that no user owns, every member counts as an owner.
    fn is_owner(&self, grant: &str) -> bool {
        let is_shared = self.owner() == node_common::OPERATOR && self.users.is_configured(self.bucket());
        let may_act = !self.would_outlast_role();
        self.is_member(grant) && (self.user() == Some(self.owner()) || is_shared && may_act)
    }

    /// Whether a role's session changes who has access.
    pub(crate) fn would_outlast_role(&self) -> bool {
        let changes_access = matches!(
            self.permission,
            Permission::PutBucketPolicy
                | Permission::DeleteBucketPolicy
                | Permission::PutBucketAcl
                | Permission::PutBucketOwnershipControls
                | Permission::PutBucketPublicAccessBlock
                | Permission::PutBucketNotification
                | Permission::PutReplicationConfiguration
        );
        changes_access && !self.caller.roles().is_empty()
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
