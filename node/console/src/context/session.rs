//! Logins, sessions and share links.
//!
//! A token is its claims and a MAC under the cluster secret, so every node can check it. The MAC also covers
//! `ui.session_secret` and the login's secret, so changing either ends the token. Only logouts are stored.
//! After single sign-on, the login is a set of temporary credentials whose secret never leaves the nodes.

use std::sync::Arc;
use std::time::Duration;

use api_admin::{AdminCaller, AdminRole, CredentialKind};
use api_s3::port::{AuthType, Caller, Client, Connection, Credential, RequestContext, SecretKey, Session};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use http::{HeaderMap, StatusCode};
use node_admin::base::roles;
use node_admin::base::service::require;
use node_common::audit;
use node_config::{OPERATOR, Secret};
use node_crypto::{ClusterSecret, Purpose};
use node_identity::grants::{CONSOLE_ADMIN, key_expiry};
use node_server::lifecycle::ConsoleClient;
use node_storage::objects::{AccessPolicy, policy_for};
use raft::View;
use raft_machine::queries;
use raft_time::{Clock, SystemClock, WallTime};
use raft_types::commands::LogOut;
use raft_types::{Command, Feature, MillisUtc, Outcome};
use serde::{Deserialize, Serialize};

use super::ConsoleContext;
use crate::console::Console;
use crate::cookies::SESSION;
use crate::done::Done;
use crate::params::Params;
use crate::problem::Problem;
use crate::reply::Reply;

/// After single sign-on, the roles' limits shorten it.
pub(crate) const LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// Distinguishes a bucket from a later one of the same name. After a restore from a backup, the id alone could repeat.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BucketIdentity {
    pub(crate) id: u64,
    pub(crate) created_ms: u64,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Claims {
    /// An access key id, or [`CONSOLE_ADMIN`].
    login: String,
    pub(crate) expires_ms: u64,
    /// Tokens of earlier releases lack it.
    issued_ms: Option<u64>,
    id: u64,
    /// The query that names a shared object. `None` for a session.
    shared: Option<String>,
    /// The bucket of a shared object. Links of earlier releases lack it.
    pub(crate) bucket: Option<BucketIdentity>,
    /// The session token of a person who signed on. `login` is then its temporary access key id.
    #[serde(skip_serializing_if = "Option::is_none")]
    session: Option<String>,
}

impl Claims {
    fn new(login: &str, lifetime: Duration, shared: Option<String>) -> Result<Self, Problem> {
        let now_ms = SystemClock.now().0;
        Ok(Self {
            login: login.to_owned(),
            expires_ms: now_ms + lifetime.as_millis() as u64,
            id: getrandom::u64().map_err(Problem::internal)?,
            shared,
            issued_ms: Some(now_ms),
            bucket: None,
            session: None,
        })
    }

    /// The claims of a share link that this session creates. After single sign-on, the link has the session's id and
    /// at most its lifetime, so that it ends with the session.
    fn share(&self, query: String, lifetime: Duration) -> Result<Self, Problem> {
        let mut link = Self::new(&self.login, lifetime, Some(query))?;
        if self.session.is_some() {
            link.session.clone_from(&self.session);
            link.expires_ms = link.expires_ms.min(self.expires_ms);
            link.id = self.id;
        }
        Ok(link)
    }

    /// To a bucket policy, a session is a freshly signed request and a share link is a presigned URL.
    fn describe(&self, sender: &mut Client) {
        if self.shared.is_some() {
            sender.auth_type = Some(AuthType::Query);
            sender.signature_age = self
                .issued_ms
                .map(|issued| Duration::from_millis(SystemClock.now().0.saturating_sub(issued)));
        } else {
            sender.auth_type = Some(AuthType::Header);
            sender.signature_age = Some(Duration::ZERO);
        }
    }
}

impl Console {
    /// `None` also for an admin login that a lost machine knows, because it could fetch the new keys.
    fn credential(&self, policy: &dyn AccessPolicy, login: &str) -> Option<Arc<Credential>> {
        if login != CONSOLE_ADMIN {
            let key = policy.credential(login).filter(|key| !policy.is_site_link(key))?;
            let is_refused = policy.role(login).is_some() && self.services.is_exposed(key.secret.expose());
            return (!is_refused).then_some(key);
        }
        let (name, password) = self.config().admin.clone()?;
        if self.services.is_exposed(password.expose()) {
            return None;
        }
        let secret = SecretKey::new(format!("{}\0{}", name.expose(), password.expose()));
        Some(Arc::new(Credential {
            access_key: login.into(),
            user: OPERATOR.into(),
            secret,
        }))
    }

    /// What the MAC of a token covers.
    fn signed(&self, claims: &str, credential: &Credential) -> Vec<u8> {
        let config = self.config();
        let extra = config.session_secret.as_ref().map_or("", Secret::expose);
        [claims, credential.secret.expose(), extra]
            .join("\0")
            .into_bytes()
    }

    /// The caller that unverified claims name. Its credential verifies them.
    fn claimed(&self, policy: &dyn AccessPolicy, claims: &Claims) -> Option<Caller> {
        match &claims.session {
            Some(token) => policy
                .open_session(&claims.login, token)
                .ok()
                .map(Caller::of_session),
            None => self.credential(policy, &claims.login).map(Caller::verified),
        }
    }

    /// The session cookie of a person who signed on.
    pub(crate) fn sign_on_token(&self, session: &Session) -> Result<String, Problem> {
        let mut claims = Claims::new(&session.credential.access_key, Duration::ZERO, None)?;
        claims.expires_ms = session.expires.0;
        claims.session = Some(session.token.expose().to_owned());
        self.token(&claims, &session.credential)
    }

    fn token(&self, claims: &Claims, credential: &Credential) -> Result<String, Problem> {
        let claims = BASE64.encode(serde_json::to_vec(claims).map_err(Problem::internal)?);
        let mac = self
            .secret()?
            .mac(Purpose::SessionTokens, &self.signed(&claims, credential));
        Ok(format!("{claims}.{}", BASE64.encode(mac)))
    }

    /// The context of a token that is authentic and has not expired.
    fn verify(
        &self,
        token: &str,
        client: ConsoleClient,
        mut sender: Client,
        policy: &Arc<dyn AccessPolicy>,
    ) -> Option<ConsoleContext<'_>> {
        let (encoded, mac) = token.split_once('.')?;
        let claims: Claims = serde_json::from_slice(&BASE64.decode(encoded).ok()?).ok()?;
        let caller = self.claimed(&**policy, &claims)?;
        let credential = Arc::clone(caller.credential());
        let policy = policy_for(policy, &caller);
        let signed = self.signed(encoded, &credential);
        let is_authentic =
            self.secret()
                .ok()?
                .verify_mac(Purpose::SessionTokens, &signed, &BASE64.decode(mac).ok()?);
        let admin = match claims.login.as_str() {
            CONSOLE_ADMIN => Some(AdminCaller::new(
                format!("console login from {}", client.address),
                AdminRole::Admin,
                CredentialKind::ConsolePassword,
                None,
            )),
            key => policy.role(key).map(|role| {
                let expires = key_expiry(&*policy, key);
                if claims.session.is_some() {
                    roles::of_sign_on(&credential.user, role, expires)
                } else {
                    roles::of_key(&credential.user, role, expires)
                }
            }),
        };
        claims.describe(&mut sender);
        let mut context = RequestContext::of(Connection {
            address: Some(client.address),
            is_https: client.is_https,
        });
        context.client = sender;
        let caller = caller.with_context(context);
        (is_authentic && !WallTime::now().has_reached(MillisUtc(claims.expires_ms))).then(|| ConsoleContext {
            console: self,
            client,
            host: None,
            claims,
            store: self.stores.open(caller.clone(), credential),
            caller,
            admin,
            policy,
            params: Params::default(),
        })
    }

    /// The context of a request with a valid session.
    pub(crate) async fn session_context(
        &self,
        client: ConsoleClient,
        sender: Client,
        headers: &HeaderMap,
        params: Params,
        allows_stale: bool,
    ) -> Result<Option<ConsoleContext<'_>>, Problem> {
        let Some(token) = SESSION.read(headers) else {
            return Ok(None);
        };
        let (tables, policy) = self.state(allows_stale).await?;
        let Some(context) = self
            .verify(token, client, sender, &policy)
            .filter(|context| context.claims.shared.is_none())
        else {
            return Ok(None);
        };
        let has_ended = context.is_logged_out(tables).await?;
        Ok((!has_ended).then_some(ConsoleContext { params, ..context }))
    }

    /// See [`Lifecycle::caller_of`](node_server::lifecycle::Lifecycle::caller_of). Without a quorum, a key that was revoked
    /// elsewhere can still read this node's status, so it is only a viewer then.
    pub async fn caller_of(&self, access_key: &str, secret: &str) -> Option<AdminCaller> {
        let (policy, most) = match self.state(false).await {
            Ok((_, policy)) => (policy, AdminRole::Admin),
            Err(_) => (self.stores.parts().access.policy(), AdminRole::Viewer),
        };
        let credential = self
            .credential(&*policy, access_key)
            .filter(|known| known.secret.is(&SecretKey::new(secret.to_owned())))?;
        Some(roles::of_key(
            &credential.user,
            policy.role(access_key)?.min(most),
            key_expiry(&*policy, access_key),
        ))
    }

    /// Checks the password of a login form and returns a session token.
    pub(crate) async fn start_session(
        &self,
        client: ConsoleClient,
        form: &Params,
    ) -> Result<String, Problem> {
        let (tables, policy) = self.state(true).await?;
        require(&tables, Feature::Users)?;
        let throttle = self.logins.lock().await;
        if throttle.is_blocked(client.address) {
            return Err(Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                "Too many failed logins. Try again in five minutes.",
            ));
        }
        let name = form.get("access_key");
        let typed = form.verbatim("secret_key");
        let mut login = self.check_password(&*policy, name, typed.to_owned()).await;
        // Pasting adds spaces, but a password in the configuration may also have some.
        if login.is_none() && typed != typed.trim() {
            login = self.check_password(&*policy, name, typed.trim().to_owned()).await;
        }
        let Some(login) = login.filter(|login| self.credential(&*policy, login).is_some()) else {
            throttle.fail(client.address);
            audit!(WARN, "console.login_failed", client = %client.address, "console login failed");
            return Err(Problem::new(
                StatusCode::FORBIDDEN,
                "These do not match an active login. A user logs in with an access key and its secret, not with the user name.",
            ));
        };
        audit!(INFO, "console.login", client = %client.address, login, "console login");
        let credential = self
            .credential(&*policy, login)
            .ok_or(api_s3::port::Error::AccessDenied)?;
        self.token(&Claims::new(login, LIFETIME, None)?, &credential)
    }

    /// The login that a name and password prove.
    async fn check_password<'a>(
        &self,
        policy: &dyn AccessPolicy,
        name: &'a str,
        password: String,
    ) -> Option<&'a str> {
        let as_key = policy
            .credential(name)
            .is_some_and(|known| known.secret.is(&SecretKey::new(password.clone())))
            .then_some(name);
        let Some((admin, expected)) = self.config().admin.clone() else {
            return as_key;
        };
        // A pair that is both an access key and the admin login gets the admin role.
        let names_admin = admin == Secret::new(name.to_owned());
        if as_key.is_some() && !names_admin {
            return as_key;
        }
        let password = Secret::new(password);
        // Checked whatever the name, so that the time taken does not reveal it.
        let matches =
            raft_time::spawn_blocking(move || match expected.expose().parse::<bcrypt::HashParts>() {
                Ok(_) => bcrypt::verify(password.expose(), expected.expose()).unwrap_or(false),
                Err(_) => password == expected,
            });
        (matches.await.ok()? && names_admin)
            .then_some(CONSOLE_ADMIN)
            .or(as_key)
    }

    /// The context of a share link, with the current permissions of the user who created it.
    pub(crate) async fn share_context(
        &self,
        client: ConsoleClient,
        sender: Client,
        token: &str,
    ) -> Result<ConsoleContext<'_>, Problem> {
        let (tables, policy) = self.state(false).await?;
        let mut context = self
            .verify(token, client, sender, &policy)
            .ok_or_else(link_revoked)?;
        if context.is_logged_out(tables).await? {
            return Err(link_revoked());
        }
        context.params = Params::parse(
            context
                .claims
                .shared
                .as_ref()
                .ok_or_else(link_revoked)?
                .as_bytes(),
        )?;
        Ok(context)
    }
}

impl ConsoleContext<'_> {
    /// A session ends early if its access key expires.
    pub(crate) fn session_end_ms(&self) -> u64 {
        self.until_key_expires(self.claims.expires_ms)
    }

    fn until_key_expires(&self, end_ms: u64) -> u64 {
        key_expiry(&*self.policy, &self.claims.login).map_or(end_ms, |expiry| expiry.0.min(end_ms))
    }

    /// Only pages of this session contain it.
    pub(crate) fn csrf_token(&self) -> String {
        let mac = |secret: &ClusterSecret| {
            secret.mac(
                Purpose::SessionTokens,
                format!("csrf {}", self.claims.id).as_bytes(),
            )
        };
        self.console
            .secret()
            .map(|secret| BASE64.encode(mac(secret)))
            .unwrap_or_default()
    }

    pub(crate) fn has_csrf_token(&self, headers: &HeaderMap) -> bool {
        let given = headers.get("x-csrf-token").and_then(|value| value.to_str().ok());
        given.is_some_and(|given| Secret::new(given.to_owned()) == Secret::new(self.csrf_token()))
    }

    /// A token for the object that `query` names, and its actual lifetime.
    pub(crate) fn share_token(
        &self,
        query: String,
        bucket: BucketIdentity,
        lifetime: Duration,
    ) -> Result<(String, Duration), Problem> {
        let mut claims = self.claims.share(query, lifetime)?;
        claims.expires_ms = self.until_key_expires(claims.expires_ms);
        claims.bucket = Some(bucket);
        let token = self.console.token(&claims, self.caller.credential())?;
        let lifetime_ms = claims
            .expires_ms
            .saturating_sub(claims.issued_ms.unwrap_or_default());
        Ok((token, Duration::from_millis(lifetime_ms)))
    }

    /// A logout is stored under the session's expiry, which can be later than that of its share link.
    async fn is_logged_out(&self, tables: View) -> Result<bool, Problem> {
        let session = self.caller.session();
        let expires = MillisUtc(session.map_or(self.claims.expires_ms, |session| session.expires.0));
        let id = self.claims.id;
        let found = tables
            .query(move |tables| queries::is_logged_out(tables, expires, id))
            .await;
        Ok(found?)
    }

    pub(crate) async fn log_out(&self) -> Result<Reply, Problem> {
        let command = Command::LogOut(LogOut {
            expires: MillisUtc(self.claims.expires_ms),
            id: self.claims.id,
        });
        match self.console.stores.parts().metadata.execute(command).await? {
            Outcome::Done => audit!(
                INFO,
                "console.logout",
                login = self.claims.login,
                "console logout"
            ),
            other => return Err(Problem::internal(format!("unexpected outcome {other:?}"))),
        }
        let done = Done::message("").then("login".to_owned());
        self.console
            .with_cookie(done.into(), self.client, &SESSION, "", Duration::ZERO)
    }
}

pub(crate) fn link_revoked() -> Problem {
    Problem::new(StatusCode::FORBIDDEN, "This link has expired or was revoked.")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn link_ends_with_a_sign_on_session() {
        let mut session = Claims::new("key", LIFETIME, None).unwrap();
        let link = session.share(String::new(), LIFETIME * 7).unwrap();
        assert!(link.expires_ms > session.expires_ms);
        assert_ne!(link.id, session.id);

        session.session = Some("token".to_owned());
        let link = session.share(String::new(), LIFETIME * 7).unwrap();
        assert_eq!(link.expires_ms, session.expires_ms);
        assert_eq!(link.id, session.id);
    }
}
