//! Requests for temporary credentials, and a session's rights outside the decision on a bucket.

use std::any::Any;
use std::sync::Arc;
use std::time::Duration;

use api_s3::documents::{Effect, Facts, ServiceAction};
use api_s3::port::{Caller, Credential, Error, Session, SessionError};
use raft_types::records::{Action, AdminRole};

use super::access::{AccessPolicy, CreateBuckets};
use super::attached::AttachedPolicy;

/// The terms of a new session.
#[derive(Debug, Clone, Copy)]
pub struct SessionRequest<'a> {
    /// For logs and pages. A long one is truncated.
    pub name: &'a str,
    /// Shortened to what the parent allows.
    pub lifetime: Duration,
    /// The text of a session policy.
    pub policy: Option<&'a str>,
}

/// A person or workload whose token was verified.
#[derive(Debug, Clone, Copy)]
pub struct WebIdentity<'a> {
    /// The `iss` claim.
    pub issuer_url: &'a str,
    /// The `sub` claim.
    pub subject: &'a str,
    /// The name and stamp of each role to assume, from the settings that the claims were matched with.
    pub roles: &'a [(String, u64)],
}

/// Issues and opens sessions for one snapshot of the users and roles.
pub trait SessionIssuer: Any + Send + Sync {
    /// A session with the rights of the permanent key that signed.
    fn assume_key(&self, caller: &Caller, request: &SessionRequest<'_>)
    -> Result<Arc<Session>, SessionError>;

    /// A session with the rights of some roles.
    fn assume_roles(
        &self,
        identity: &WebIdentity<'_>,
        request: &SessionRequest<'_>,
    ) -> Result<Arc<Session>, SessionError>;

    /// Other credentials with the same parent, which expire no later. Refused if the session has a policy.
    fn derive_session(
        &self,
        session: &Session,
        request: &SessionRequest<'_>,
    ) -> Result<Arc<Session>, SessionError>;

    /// The session of a token, unless it has expired or its parent has changed.
    fn open_session(&self, access_key: &str, token: &str) -> Result<Arc<Session>, SessionError>;

    /// A caller with the rights of an enabled role and no subject, for explaining a decision.
    fn role_caller(&self, role: &str) -> Option<Caller>;
}

/// The calls of the [`SessionIssuer`], which fail if there is none.
impl dyn AccessPolicy {
    /// See [`SessionIssuer::assume_key`].
    pub fn assume_key(
        &self,
        caller: &Caller,
        request: &SessionRequest<'_>,
    ) -> Result<Arc<Session>, SessionError> {
        self.sessions()
            .ok_or(SessionError::Invalid)?
            .assume_key(caller, request)
    }

    /// See [`SessionIssuer::assume_roles`].
    pub fn assume_roles(
        &self,
        identity: &WebIdentity<'_>,
        request: &SessionRequest<'_>,
    ) -> Result<Arc<Session>, SessionError> {
        self.sessions()
            .ok_or(SessionError::Invalid)?
            .assume_roles(identity, request)
    }

    /// See [`SessionIssuer::derive_session`].
    pub fn derive_session(
        &self,
        session: &Session,
        request: &SessionRequest<'_>,
    ) -> Result<Arc<Session>, SessionError> {
        self.sessions()
            .ok_or(SessionError::Invalid)?
            .derive_session(session, request)
    }

    /// See [`SessionIssuer::open_session`].
    pub fn open_session(&self, access_key: &str, token: &str) -> Result<Arc<Session>, SessionError> {
        self.sessions()
            .ok_or(SessionError::Invalid)?
            .open_session(access_key, token)
    }

    /// See [`SessionIssuer::role_caller`].
    pub fn role_caller(&self, role: &str) -> Option<Caller> {
        self.sessions()?.role_caller(role)
    }
}

pub(crate) fn facts(caller: &Caller) -> Facts<'_> {
    Facts {
        user: Some(&**caller.user()),
        request: caller.context(),
        prefix: None,
        existing_tags: &[],
    }
}

/// The effect of the caller's session policy; Allow if there is none.
pub(crate) fn service_effect(caller: &Caller, action: ServiceAction, bucket: &str) -> Option<Effect> {
    match caller.session_policy() {
        Some(policy) => policy.service_effect(action, bucket, &facts(caller)),
        None => Some(Effect::Allow),
    }
}

/// Whether the caller's session policy, if any, lets it learn that a bucket exists.
pub(crate) fn reveals_bucket(caller: &Caller, bucket: &str) -> bool {
    caller
        .session_policy()
        .is_none_or(|policy| policy.names_bucket(bucket, &facts(caller)))
}

/// A policy that also knows the caller's temporary access key, with the union of its parents' rights. It tells pages
/// what to offer. Only its admin role is fit for a decision, because the rest ignores the session policy.
pub fn policy_for(policy: &Arc<dyn AccessPolicy>, caller: &Caller) -> Arc<dyn AccessPolicy> {
    if caller.session().is_none() {
        return Arc::clone(policy);
    }
    Arc::new(SessionAccess {
        parent: Arc::clone(policy),
        caller: caller.clone(),
    })
}

#[derive(Debug)]
struct SessionAccess {
    parent: Arc<dyn AccessPolicy>,
    caller: Caller,
}

impl SessionAccess {
    fn is_own(&self, access_key: &str) -> bool {
        access_key == &**self.caller.access_key()
    }

    fn ids<'a>(&'a self, access_key: &'a str) -> std::vec::IntoIter<&'a str> {
        let ids: Vec<&str> = if self.is_own(access_key) {
            self.caller.grant_ids().collect()
        } else {
            vec![access_key]
        };
        ids.into_iter()
    }
}

impl AccessPolicy for SessionAccess {
    fn credential(&self, access_key: &str) -> Option<Arc<Credential>> {
        self.parent.credential(access_key)
    }

    fn grants(&self, access_key: &str, bucket: &str) -> bool {
        self.ids(access_key).any(|id| self.parent.grants(id, bucket))
    }

    fn attached(&self, access_key: &str) -> &[Arc<AttachedPolicy>] {
        self.parent.attached(access_key)
    }

    fn create_buckets(&self, access_key: &str) -> CreateBuckets {
        self.ids(access_key)
            .map(|id| self.parent.create_buckets(id))
            .find(|creation| *creation == CreateBuckets::Allowed)
            .unwrap_or(CreateBuckets::Denied)
    }

    fn is_configured(&self, bucket: &str) -> bool {
        self.parent.is_configured(bucket)
    }

    fn is_in_scope(&self, access_key: &str, bucket: &str, access: Option<(Action, &str)>) -> bool {
        self.ids(access_key)
            .any(|id| self.parent.is_in_scope(id, bucket, access))
    }

    fn prefixes(&self, access_key: &str, bucket: &str) -> Vec<String> {
        let mut all = Vec::new();
        for id in self
            .ids(access_key)
            .filter(|id| self.parent.is_in_scope(id, bucket, None))
        {
            let prefixes = self.parent.prefixes(id, bucket);
            if prefixes.is_empty() && self.parent.grants(id, bucket) {
                return Vec::new();
            }
            all.extend(prefixes);
        }
        all.sort();
        all.dedup();
        all
    }

    fn is_managed(&self, access_key: &str) -> bool {
        self.is_own(access_key) || self.parent.is_managed(access_key)
    }

    fn is_operator(&self, access_key: &str) -> bool {
        self.parent.is_operator(access_key)
    }

    fn grantees(&self, bucket: &str) -> Vec<String> {
        self.parent.grantees(bucket)
    }

    fn has_user(&self, name: &str) -> bool {
        self.parent.has_user(name)
    }

    fn blocks_public_access(&self) -> bool {
        self.parent.blocks_public_access()
    }

    fn role(&self, access_key: &str) -> Option<AdminRole> {
        // With the role, a narrowed session could create an unlimited key.
        let is_narrowed = self.caller.session_policy().is_some() || self.caller.lacks_admin_rights();
        if self.is_own(access_key) && is_narrowed {
            return None;
        }
        self.ids(access_key).filter_map(|id| self.parent.role(id)).max()
    }

    fn quota(&self, user: &str) -> Option<u64> {
        self.parent.quota(user)
    }

    fn role_quota(&self, role: &str) -> Option<u64> {
        self.parent.role_quota(role)
    }

    fn admit(&self, access_key: &str) -> Result<(), Error> {
        self.ids(access_key).try_for_each(|id| self.parent.admit(id))
    }

    fn sessions(&self) -> Option<&dyn SessionIssuer> {
        self.parent.sessions()
    }
}
