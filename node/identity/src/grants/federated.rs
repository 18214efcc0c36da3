//! The grants of roles, and the user names of the people and workloads that assume them.

use std::any::Any;
use std::sync::Arc;

use api_s3::port::{Caller, Credential, SecretKey, Session, SessionParent, UnixMillis};
use node_config::{BucketCreation, KeyScope, OidcSettings, RoleSettings};
use node_storage::objects::AccessPolicy;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use sha2::{Digest as _, Sha256};

use super::managed::rate_limiter;
use super::teams::{Policies, groups_of};
use super::{Grant, Grants};

/// The limit of a `PrincipalName`.
const MAX_USER_BYTES: usize = 128;
/// Includes `/`, with which one user's `${aws:username}/` prefix could lie within another's.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'+')
    .remove(b'.')
    .remove(b'@')
    .remove(b'_')
    .remove(b':')
    .remove(b'|')
    .remove(b'=')
    .remove(b'-');

/// The issuers and roles that a policy was built from.
pub fn oidc_settings(policy: &dyn AccessPolicy) -> Option<&OidcSettings> {
    let issuer: &dyn Any = policy.sessions()?;
    issuer.downcast_ref::<Grants>().map(|grants| &grants.oidc)
}

/// The caller of a session with those of `roles` that are enabled, for explaining a decision.
pub fn simulated_session(policy: &dyn AccessPolicy, user: &str, mut roles: Vec<String>) -> Option<Caller> {
    let settings = oidc_settings(policy)?;
    roles.retain(|role| settings.role(role).is_some());
    let issuer = settings.role(roles.first()?)?.issuer.clone();
    let no_secret = || SecretKey::new(String::new());
    let credential = Credential {
        access_key: Session::role_grant_id("").into(),
        user: user.into(),
        secret: no_secret(),
    };
    let parent = SessionParent::Roles {
        issuer,
        subject: String::new(),
        roles,
    };
    let session = Session::new(
        credential,
        no_secret(),
        parent,
        String::new(),
        UnixMillis(u64::MAX),
        None,
    );
    Some(Caller::of_session(Arc::new(session)))
}

/// Derived from the URL, because an issuer's name can be given to another provider.
pub fn namespace(issuer_url: &str) -> String {
    format!("oidc:{}:", hex::encode(&Sha256::digest(issuer_url)[..6]))
}

/// The name under which a subject owns buckets and appears in policies and logs.
pub(super) fn user_name(issuer_url: &str, subject: &str) -> String {
    let mut name = namespace(issuer_url);
    name.extend(utf8_percent_encode(subject, ESCAPED));
    if name.len() > MAX_USER_BYTES {
        // A subject's own `~` is escaped, so no short subject has this name.
        let digest = format!("~{}", hex::encode(&Sha256::digest(subject)[..16]));
        name.truncate(MAX_USER_BYTES - digest.len());
        name.push_str(&digest);
    }
    name
}

impl Grants {
    pub(super) fn add_roles(&mut self, oidc: &OidcSettings) {
        for role in &oidc.roles {
            let id = Session::role_grant_id(&role.name);
            self.by_role.insert(id.clone(), role.allowed.clone());
            let attached = self.teams.policies(groups_of(role));
            self.by_holder.insert(id.clone(), Arc::clone(&attached));
            if oidc.role(&role.name).is_some() {
                let grant = role_grant(&id, role, attached);
                self.enabled_roles.insert(id, grant);
            }
        }
        self.oidc = oidc.clone();
    }

    /// For a subject whose roles are not recorded: the largest quota under which it could have created a bucket.
    pub(super) fn subject_quota(&self, name: &str) -> Option<u64> {
        if !name.starts_with("oidc:") {
            return None;
        }
        let issuer = self
            .oidc
            .issuers
            .iter()
            .find(|issuer| name.starts_with(&namespace(&issuer.url)))?;
        self.oidc
            .roles
            .iter()
            .filter(|role| role.issuer == issuer.name && role.creation == BucketCreation::Allowed)
            .max_by_key(|role| role.quota_bytes.unwrap_or(u64::MAX))?
            .quota_bytes
    }

    /// Whether the name is in the namespace of an issuer. Subjects are not stored, so any of them may exist.
    pub(super) fn is_federated(&self, name: &str) -> bool {
        let mut issuers = self.oidc.issuers.iter();
        name.len() <= MAX_USER_BYTES
            && issuers.any(|issuer| {
                name.strip_prefix(&namespace(&issuer.url))
                    .is_some_and(|subject| !subject.is_empty() && !subject.contains('/'))
            })
    }
}

/// Its credential only names the role. Signatures are checked against `by_key`, which has no roles.
fn role_grant(id: &str, role: &RoleSettings, attached: Policies) -> Grant {
    let mut grant = Grant {
        credential: Arc::new(Credential {
            access_key: id.into(),
            user: id.into(),
            secret: SecretKey::new(String::new()),
        }),
        buckets: role.allowed.clone(),
        creation: role.creation,
        limits: None,
        attached,
    };
    grant.confine(&role.scope);
    if let Some(limits) = &mut grant.limits {
        limits.rate = role.request_rate.and_then(rate_limiter);
        limits.role = role.admin_role.filter(|_| role.scope == KeyScope::default());
    }
    grant
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use raft_types::PrincipalName;

    use super::user_name;

    #[test]
    fn user_names_are_valid_and_distinct() {
        let long = "é".repeat(100);
        let longer = format!("{long}x");
        let mut names = HashSet::new();
        for issuer in ["https://one.example", "https://two.example"] {
            for subject in ["ann", "ann/x", "ann%2Fx", "*\n", long.as_str(), longer.as_str()] {
                let name = user_name(issuer, subject);
                assert!(PrincipalName::new(name.as_str()).is_ok(), "{name}");
                assert!(!name.contains(['/', '*']), "{name}");
                assert!(names.insert(name), "{subject}");
            }
        }
    }

    #[test]
    fn user_name_format_is_stable() {
        assert_eq!(
            user_name("https://id.example.com", "job:a/b"),
            "oidc:3d38e146cf9f:job:a%2Fb"
        );
    }
}
