//! Issues sessions and opens their tokens. Sessions are not stored: a token is valid while its parent is unchanged.

use std::collections::HashMap;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use api_s3::documents::SessionPolicy;
use api_s3::port::{Caller, SecretKey, Session, SessionError, SessionParent, UnixMillis};
use node_crypto::ClusterSecret;
use node_storage::objects::{AccessPolicy, SessionIssuer, SessionRequest, WebIdentity};
use raft_time::{Clock, SystemClock, WallTime};
use raft_types::MillisUtc;

use super::Grants;
use super::federated::user_name;
use super::token::{self, Claims};

const MAX_LIFETIME: Duration = Duration::from_secs(12 * 3600);
pub(super) const MAX_ROLES: usize = 16;
/// The limit of OpenID Connect.
const MAX_SUBJECT_BYTES: usize = 255;
const MAX_NAME_BYTES: usize = 128;
const MAX_CACHED: usize = 2048;

/// Opened sessions by temporary access key. It is part of one [`Grants`], so no entry outlives a change of its parent.
#[derive(Debug, Default)]
pub(super) struct SessionCache(RwLock<HashMap<Arc<str>, Cached>>);

/// A session, and the generation of the cluster secret that opened it.
type Cached = (Arc<Session>, usize);

impl SessionCache {
    fn get(&self, access_key: &str, token: &str, generation: usize) -> Option<Arc<Session>> {
        let sessions = self.0.read().unwrap_or_else(PoisonError::into_inner);
        sessions
            .get(access_key)
            .filter(|(session, opened_by)| *opened_by == generation && session.token.expose() == token)
            .map(|(session, _)| Arc::clone(session))
    }

    /// Starts over when it is full. A miss costs one decryption and one parse of the policy.
    fn insert(&self, session: &Arc<Session>, generation: usize) {
        let mut sessions = self.0.write().unwrap_or_else(PoisonError::into_inner);
        if sessions.len() >= MAX_CACHED {
            sessions.clear();
        }
        sessions.insert(
            Arc::clone(&session.credential.access_key),
            (Arc::clone(session), generation),
        );
    }
}

/// The current state of a session's parent.
struct ActiveParent {
    identity: SessionParent,
    user: String,
    binding: Vec<u8>,
    max_lifetime: Duration,
    expires_ms: u64,
}

fn denied<T>(why: &str) -> Result<T, SessionError> {
    Err(SessionError::Denied(why.to_owned()))
}

fn check_expiry(expires_ms: u64) -> Result<(), SessionError> {
    if WallTime::now().has_reached(MillisUtc(expires_ms)) {
        return Err(SessionError::Expired);
    }
    Ok(())
}

pub(super) fn shortened(name: &str) -> String {
    name.char_indices()
        .take_while(|(at, character)| at + character.len_utf8() <= MAX_NAME_BYTES)
        .map(|(_, character)| character)
        .filter(|character| !character.is_control())
        .collect()
}

impl Grants {
    /// Lets these grants issue sessions and open their tokens.
    pub fn with_sessions(mut self, secret: Arc<ClusterSecret>) -> Self {
        self.secret = Some(secret);
        self
    }

    fn token_secret(&self) -> Result<&ClusterSecret, SessionError> {
        self.secret.as_deref().ok_or(SessionError::Invalid)
    }

    fn active_parent(&self, claims: &Claims) -> Result<ActiveParent, SessionError> {
        let secret = self.token_secret()?;
        let parent = match &claims.parent_key {
            Some(id) => self.active_key(id, secret),
            None => self.active_roles(claims, secret),
        };
        parent.ok_or(SessionError::Revoked)
    }

    fn active_key(&self, id: &str, secret: &ClusterSecret) -> Option<ActiveParent> {
        let credential = self.credential(id).filter(|key| !self.is_site_link(key))?;
        let limits = self.limits(id);
        let sealed_secret = limits.map(|limits| &limits.sealed_secret[..]).unwrap_or_default();
        let values = [
            credential.user.as_bytes(),
            credential.secret.expose().as_bytes(),
            sealed_secret,
        ];
        Some(ActiveParent {
            identity: SessionParent::Key(id.into()),
            user: credential.user.to_string(),
            binding: token::binding(secret, &values),
            max_lifetime: MAX_LIFETIME,
            expires_ms: limits
                .and_then(|limits| limits.expires)
                .map_or(u64::MAX, |time| time.0),
        })
    }

    fn active_roles(&self, claims: &Claims, secret: &ClusterSecret) -> Option<ActiveParent> {
        let first = self.oidc.role(claims.roles.first()?)?;
        let issuer = self.oidc.issuer(&first.issuer)?;
        let user = user_name(&issuer.url, &claims.subject);
        // The configuration accepts any name for a local user, whose buckets this session would own.
        if self.by_user.contains_key(&user) {
            return None;
        }
        let mut stamps = Vec::new();
        let mut max_lifetime = MAX_LIFETIME;
        for name in &claims.roles {
            let role = self.oidc.role(name).filter(|role| role.issuer == issuer.name)?;
            stamps.extend_from_slice(&role.stamp?.to_be_bytes());
            max_lifetime = max_lifetime.min(role.max_session);
        }
        Some(ActiveParent {
            identity: SessionParent::Roles {
                issuer: issuer.name.clone(),
                subject: claims.subject.clone(),
                roles: claims.roles.clone(),
            },
            user,
            binding: token::binding(secret, &[issuer.url.as_bytes(), stamps.as_slice()]),
            max_lifetime,
            expires_ms: u64::MAX,
        })
    }

    /// `claims` has the parent and the latest expiry.
    fn issue(&self, mut claims: Claims, request: &SessionRequest<'_>) -> Result<Arc<Session>, SessionError> {
        let parent = self.active_parent(&claims)?;
        let lifetime_ms = request.lifetime.min(parent.max_lifetime).as_millis() as u64;
        claims.expires_ms = claims
            .expires_ms
            .min(SystemClock.now().0 + lifetime_ms)
            .min(parent.expires_ms);
        claims.binding = parent.binding;
        claims.name = shortened(request.name);
        claims.policy = request.policy.map(str::to_owned);
        let token = claims.seal(self.token_secret()?)?;
        self.resolve(claims, &token)
    }

    fn resolve(&self, claims: Claims, token: &str) -> Result<Arc<Session>, SessionError> {
        let parent = self.active_parent(&claims)?;
        if parent.binding != claims.binding {
            return Err(SessionError::Revoked);
        }
        let policy = claims.policy.as_deref().map(SessionPolicy::parse).transpose()?;
        let mut session = Session::new(
            token::credential(self.token_secret()?, token, &parent.user),
            SecretKey::new(token.to_owned()),
            parent.identity,
            claims.name,
            UnixMillis(claims.expires_ms.min(parent.expires_ms)),
            policy,
        );
        session.is_from_iam_node = claims.is_from_iam_node;
        Ok(Arc::new(session))
    }

    fn is_current_role(&self, name: &str, stamp: u64, issuer_url: &str) -> bool {
        let role = self.oidc.role(name).filter(|role| role.stamp == Some(stamp));
        role.and_then(|role| self.oidc.issuer(&role.issuer))
            .is_some_and(|issuer| issuer.url == issuer_url)
    }
}

impl SessionIssuer for Grants {
    fn assume_key(
        &self,
        caller: &Caller,
        request: &SessionRequest<'_>,
    ) -> Result<Arc<Session>, SessionError> {
        if caller.session().is_some() {
            return denied(
                "Temporary credentials cannot renew themselves. Use a permanent access key or a new identity token.",
            );
        }
        let is_current = self.credential(caller.access_key()).is_some_and(|current| {
            current.user == *caller.user() && current.secret.is(&caller.credential().secret)
        });
        if !is_current {
            return denied("Only an active access key can request temporary credentials.");
        }
        let claims = Claims {
            parent_key: Some(caller.access_key().to_string()),
            is_from_iam_node: caller.is_at_iam_node(),
            expires_ms: u64::MAX,
            ..Claims::default()
        };
        self.issue(claims, request)
    }

    fn assume_roles(
        &self,
        identity: &WebIdentity<'_>,
        request: &SessionRequest<'_>,
    ) -> Result<Arc<Session>, SessionError> {
        if !(1..=MAX_SUBJECT_BYTES).contains(&identity.subject.len()) {
            return Err(SessionError::Malformed(format!(
                "The token's `sub` claim must have 1 to {MAX_SUBJECT_BYTES} bytes. Change it at the issuer."
            )));
        }
        let count = identity.roles.len();
        if !(1..=MAX_ROLES).contains(&count) {
            return denied(&format!(
                "The token matches {count} roles, and a session needs 1 to {MAX_ROLES}. Ask an admin to change the roles."
            ));
        }
        let mut roles = identity.roles.iter();
        if !roles.all(|(name, stamp)| self.is_current_role(name, *stamp, identity.issuer_url)) {
            return Err(SessionError::Revoked);
        }
        let claims = Claims {
            roles: identity.roles.iter().map(|(name, _)| name.clone()).collect(),
            subject: identity.subject.to_owned(),
            expires_ms: u64::MAX,
            ..Claims::default()
        };
        self.issue(claims, request)
    }

    fn derive_session(
        &self,
        session: &Session,
        request: &SessionRequest<'_>,
    ) -> Result<Arc<Session>, SessionError> {
        let token = session.token.expose();
        let current = self.open_session(&session.credential.access_key, token)?;
        if current.policy.is_some() {
            return denied("A session with a policy cannot request further credentials.");
        }
        let claims = Claims::open(token, self.token_secret()?).ok_or(SessionError::Invalid)?;
        self.issue(claims, request)
    }

    fn open_session(&self, access_key: &str, token: &str) -> Result<Arc<Session>, SessionError> {
        let secret = self.token_secret()?;
        let generation = secret.generation();
        if let Some(session) = self.opened.get(access_key, token, generation) {
            check_expiry(session.expires.0)?;
            return Ok(session);
        }
        let claims = Claims::open(token, secret).ok_or(SessionError::Invalid)?;
        if token::access_key(secret, token) != access_key {
            return Err(SessionError::Invalid);
        }
        check_expiry(claims.expires_ms)?;
        let session = self.resolve(claims, token)?;
        self.opened.insert(&session, generation);
        Ok(session)
    }

    fn role_caller(&self, role: &str) -> Option<Caller> {
        let issuer = self.oidc.issuer(&self.oidc.role(role)?.issuer)?;
        // A subject's own `?` is escaped.
        super::simulated_session(
            self,
            &format!("{}?", super::namespace(&issuer.url)),
            vec![role.to_owned()],
        )
    }
}

#[cfg(test)]
mod access_tests;
#[cfg(test)]
pub(super) mod tests;
