//! Logins, sessions and share links.
//!
//! A token is its claims and a MAC under the cluster secret, so every node can check it. The MAC also covers
//! `ui.session_secret` and the login's secret, so changing either ends the token. Only logouts are stored.

use std::sync::Arc;
use std::time::Duration;

use api::port::admin::{Admin, AdminRole};
use api::port::{AuthType, Caller, Client, Connection, Credential, RequestContext, SecretKey};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use http::header::{COOKIE, HOST, ORIGIN, SET_COOKIE};
use http::{HeaderMap, Request, StatusCode};
use hyper::body::Incoming;
use node_common::audit;
use node_crypto::{ClusterSecret, Purpose};
use raft::{Clock, SystemClock, View};
use raft_machine::queries;
use raft_types::commands::LogOut;
use raft_types::{Command, Feature, MillisUtc, Outcome};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use super::actions::Done;
use super::context::{ConsoleContext, Params, Problem};
use super::share::{self, BucketIdentity};
use super::{Console, Reply, html, redirect};
use crate::admin::service::{fault, no_leader, no_outcome, require};
use crate::config::{OPERATOR, Secret};
use crate::identity_access::CONSOLE_ADMIN;
use crate::lifecycle::ConsoleClient;
use crate::objects::AccessPolicy;

pub(super) const MAX_FAILURES: u32 = 5;
pub(super) const FAILURE_WINDOW: Duration = Duration::from_secs(300);
const COOKIE_NAME: &str = "holdfast_session";
const LIFETIME: Duration = Duration::from_secs(24 * 3600);
/// How long a page that can do without a quorum waits for one.
const QUORUM_WAIT: Duration = Duration::from_secs(1);

#[derive(Serialize, Deserialize)]
pub(super) struct Claims {
    /// An access key id, or [`CONSOLE_ADMIN`].
    login: String,
    pub(super) expires_ms: u64,
    /// Tokens of earlier releases lack it.
    issued_ms: Option<u64>,
    id: u64,
    /// The query that names a shared object. `None` for a session.
    shared: Option<String>,
    /// The bucket of a shared object. Links of earlier releases lack it.
    pub(super) bucket: Option<BucketIdentity>,
}

impl Claims {
    fn new(login: &str, lifetime: Duration, shared: Option<String>) -> Result<Self, Problem> {
        Ok(Self {
            login: login.to_owned(),
            expires_ms: SystemClock.now().0 + lifetime.as_millis() as u64,
            id: getrandom::u64().map_err(Problem::internal)?,
            shared,
            issued_ms: Some(SystemClock.now().0),
            bucket: None,
        })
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
    fn secret(&self) -> Result<&ClusterSecret, Problem> {
        Ok(&self.administrator.service()?.agreement.secret)
    }

    /// The state and the permissions after a read barrier or, if that is allowed and fails, as this node knows them.
    pub(super) async fn state(&self, allows_stale: bool) -> Result<(View, Arc<dyn AccessPolicy>), Problem> {
        let parts = self.stores.parts();
        let current = async {
            let view = parts
                .metadata
                .view(parts.metadata.barrier())
                .await
                .map_err(|_| no_leader())?;
            Ok((view.tables().clone(), parts.access.as_of(&view).await?))
        };
        if !allows_stale {
            return current.await;
        }
        match timeout(QUORUM_WAIT, current).await {
            Ok(Ok(state)) => Ok(state),
            _ => Ok((
                parts.metadata.local(),
                parts.access.as_of(&parts.metadata.unconfirmed_view()).await?,
            )),
        }
    }

    fn credential(&self, policy: &dyn AccessPolicy, login: &str) -> Option<Arc<Credential>> {
        if login != CONSOLE_ADMIN {
            return policy.credential(login);
        }
        let (name, password) = self.config().admin.clone()?;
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

    fn token(&self, claims: &Claims, policy: &dyn AccessPolicy) -> Result<String, Problem> {
        let credential = self
            .credential(policy, &claims.login)
            .ok_or(api::port::Error::AccessDenied)?;
        let claims = BASE64.encode(serde_json::to_vec(claims).map_err(Problem::internal)?);
        let mac = self
            .secret()?
            .mac(Purpose::SessionTokens, &self.signed(&claims, &credential));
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
        let credential = self.credential(&**policy, &claims.login)?;
        let signed = self.signed(encoded, &credential);
        let is_authentic =
            self.secret()
                .ok()?
                .verify_mac(Purpose::SessionTokens, &signed, &BASE64.decode(mac).ok()?);
        let admin = match claims.login.as_str() {
            CONSOLE_ADMIN => Some(Admin::with_role(
                format!("console login from {}", client.address),
                AdminRole::Admin,
            )),
            key => policy
                .role(key)
                .map(|role| Admin::with_role(&credential.user, role)),
        };
        claims.describe(&mut sender);
        let mut context = RequestContext::of(Connection {
            address: Some(client.address),
            is_https: client.is_https,
        });
        context.client = sender;
        let caller = Caller::verified(Arc::clone(&credential)).with_context(context);
        (is_authentic && claims.expires_ms > SystemClock.now().0).then(|| ConsoleContext {
            console: self,
            client,
            claims,
            store: self.stores.open(caller.clone(), credential),
            caller,
            admin,
            policy: Arc::clone(policy),
            params: Params::default(),
        })
    }

    /// The context of a request with a valid session.
    pub(super) async fn session_context(
        &self,
        client: ConsoleClient,
        sender: Client,
        headers: &HeaderMap,
        params: Params,
        allows_stale: bool,
    ) -> Result<Option<ConsoleContext<'_>>, Problem> {
        let cookies = headers
            .get_all(COOKIE)
            .iter()
            .flat_map(|header| header.as_bytes().split(|byte| *byte == b';'));
        let mut cookies = cookies.filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().split_once('='));
        let Some((_, token)) = cookies.find(|(name, _)| *name == COOKIE_NAME) else {
            return Ok(None);
        };
        let (tables, policy) = self.state(allows_stale).await?;
        let Some(context) = self
            .verify(token, client, sender, &policy)
            .filter(|context| context.claims.shared.is_none())
        else {
            return Ok(None);
        };
        let expires = MillisUtc(context.claims.expires_ms);
        let id = context.claims.id;
        let has_ended = tables
            .query(move |tables| queries::is_logged_out(tables, expires, id))
            .await
            .map_err(fault)?;
        Ok((!has_ended).then_some(ConsoleContext { params, ..context }))
    }

    /// See [`Lifecycle::admin_of`](crate::lifecycle::Lifecycle::admin_of). Without a quorum, a key that was revoked
    /// elsewhere can still read this node's status, so it is only a viewer then.
    pub(crate) async fn admin_of(&self, access_key: &str, secret: &str) -> Option<Admin> {
        let (policy, most) = match self.state(false).await {
            Ok((_, policy)) => (policy, AdminRole::Admin),
            Err(_) => (self.stores.parts().access.policy(), AdminRole::Viewer),
        };
        let credential = policy
            .credential(access_key)
            .filter(|known| known.secret.is(&SecretKey::new(secret.to_owned())))?;
        Some(Admin::with_role(
            &credential.user,
            policy.role(access_key)?.min(most),
        ))
    }

    pub(super) async fn log_in(
        &self,
        client: ConsoleClient,
        request: Request<Incoming>,
    ) -> Result<Reply, Problem> {
        match self.start_session(client, request).await {
            Ok(token) => self.with_cookie(redirect("./")?, client, &token, LIFETIME),
            Err(problem) => Ok(html::login(problem.status, Some(&problem.message))),
        }
    }

    async fn start_session(
        &self,
        client: ConsoleClient,
        request: Request<Incoming>,
    ) -> Result<String, Problem> {
        if is_cross_origin(request.headers()) {
            return Err(Problem::new(
                StatusCode::FORBIDDEN,
                "That login came from another site. Log in here instead.",
            ));
        }
        let form = Params::of_form(request).await?;
        let (tables, policy) = self.state(true).await?;
        require(&tables, Feature::Users)?;
        let throttle = self.logins.lock().await;
        if throttle.is_blocked(client.address) {
            return Err(Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                "Too many failed logins. Try again in five minutes.",
            ));
        }
        let Some(login) = self
            .check_password(&*policy, form.get("access_key").trim(), form.text("secret_key"))
            .await
        else {
            throttle.fail(client.address);
            audit!(WARN, "console.login_failed", client = %client.address, "console login failed");
            return Err(Problem::new(
                StatusCode::FORBIDDEN,
                "That name and password do not match an active login.",
            ));
        };
        audit!(INFO, "console.login", client = %client.address, login, "console login");
        self.token(&Claims::new(login, LIFETIME, None)?, &*policy)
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
            tokio::task::spawn_blocking(move || match expected.expose().parse::<bcrypt::HashParts>() {
                Ok(_) => bcrypt::verify(password.expose(), expected.expose()).unwrap_or(false),
                Err(_) => password == expected,
            });
        (matches.await.ok()? && names_admin)
            .then_some(CONSOLE_ADMIN)
            .or(as_key)
    }

    /// Without a `Path`, the cookie applies to the console's path as the browser sees it.
    fn with_cookie(
        &self,
        mut reply: Reply,
        client: ConsoleClient,
        token: &str,
        age: Duration,
    ) -> Result<Reply, Problem> {
        let secure = if client.is_https || self.config().force_secure_cookies {
            "; Secure"
        } else {
            ""
        };
        let cookie = format!(
            "{COOKIE_NAME}={token}; Max-Age={}; HttpOnly; SameSite=Strict{secure}",
            age.as_secs()
        );
        reply
            .headers_mut()
            .insert(SET_COOKIE, cookie.parse().map_err(Problem::internal)?);
        Ok(reply)
    }

    /// Downloads a shared object with the current rights of the user who shared it.
    pub(super) async fn open_share(
        &self,
        client: ConsoleClient,
        params: Params,
        request: Request<Incoming>,
    ) -> Result<Reply, Problem> {
        let mut context = self
            .verify(
                params.get("token"),
                client,
                Client::of(request.headers(), request.extensions()),
                &self.state(false).await?.1,
            )
            .ok_or_else(share::revoked)?;
        context.params = Params::parse(
            context
                .claims
                .shared
                .as_ref()
                .ok_or_else(share::revoked)?
                .as_bytes(),
        )?;
        share::download(&context, request).await
    }
}

impl ConsoleContext<'_> {
    /// Only pages of this session contain it.
    pub(super) fn csrf_token(&self) -> String {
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

    pub(super) fn has_csrf_token(&self, headers: &HeaderMap) -> bool {
        let given = headers.get("x-csrf-token").and_then(|value| value.to_str().ok());
        given.is_some_and(|given| Secret::new(given.to_owned()) == Secret::new(self.csrf_token()))
    }

    /// A token for the object that `query` names.
    pub(super) fn share_token(
        &self,
        query: String,
        bucket: BucketIdentity,
        lifetime: Duration,
    ) -> Result<String, Problem> {
        let mut claims = Claims::new(&self.claims.login, lifetime, Some(query))?;
        claims.bucket = Some(bucket);
        self.console.token(&claims, &*self.policy)
    }

    pub(super) async fn log_out(&self) -> Result<Reply, Problem> {
        let command = Command::LogOut(LogOut {
            expires: MillisUtc(self.claims.expires_ms),
            id: self.claims.id,
        });
        match self
            .console
            .stores
            .parts()
            .metadata
            .execute(command)
            .await
            .map_err(|error| no_outcome(&error))?
        {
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
            .with_cookie(done.into(), self.client, "", Duration::ZERO)
    }
}

/// Browsers send `Sec-Fetch-Site` only to HTTPS origins and localhost.
fn is_cross_origin(headers: &HeaderMap) -> bool {
    let text = |name: &str| headers.get(name)?.to_str().ok();
    match (text("sec-fetch-site"), text(ORIGIN.as_str())) {
        (Some(site), _) => site != "same-origin" && site != "none",
        (None, Some(origin)) => origin.split_once("://").map(|(_, host)| host) != text(HOST.as_str()),
        (None, None) => false,
    }
}
