//! Single sign-on: the OpenID Connect code flow with PKCE.
//!
//! The state of a login is sealed into a cookie, so any node can finish it.

use std::sync::Arc;
use std::time::Duration;

use api_s3::port::{Session, SessionError};
use base64::Engine;
use base64::prelude::BASE64_URL_SAFE_NO_PAD as BASE64;
use http::header::REFRESH;
use http::uri::Authority;
use http::{HeaderMap, StatusCode};
use maud::html;
use node_common::audit;
use node_config::{IssuerSettings, Secret};
use node_crypto::{ClusterSecret, Purpose};
use node_identity::grants::{oidc_settings, people};
use node_identity::oidc::{Identity, Login, OidcError};
use node_server::lifecycle::ConsoleClient;
use node_storage::objects::{AccessPolicy, SessionRequest, WebIdentity};
use raft_time::{Clock, SystemClock, WallTime};
use raft_types::MillisUtc;
use serde::{Deserialize, Serialize};

use crate::console::Console;
use crate::context::session::LIFETIME;
use crate::cookies::{SESSION, SIGN_ON};
use crate::html::{brand, document};
use crate::login::{Destination, no_host};
use crate::params::Params;
use crate::problem::Problem;
use crate::reply::{Reply, redirect};

/// The time that a person has at the identity provider.
const TIME_LIMIT: Duration = Duration::from_secs(15 * 60);
const MAX_CODE: usize = 4_096;
/// Separates the cookie from other messages of the same purpose.
const ASSOCIATED_DATA: &[u8] = b"console sign-on";

/// A login that waits for the identity provider's response.
#[derive(Serialize, Deserialize)]
struct PendingLogin {
    issuer: String,
    issuer_url: String,
    login: Login,
    next: String,
    expires_ms: u64,
}

impl PendingLogin {
    fn seal(&self, secret: &ClusterSecret) -> Result<String, Problem> {
        let plain = serde_json::to_vec(self).map_err(Problem::internal)?;
        let sealed = secret.seal(Purpose::SessionTokens, ASSOCIATED_DATA, &plain);
        Ok(BASE64.encode(sealed.map_err(Problem::internal)?))
    }

    /// The login of this browser, if it has this `state`.
    fn open(secret: &ClusterSecret, cookie: &str, state: &str) -> Option<Self> {
        let sealed = BASE64.decode(cookie).ok()?;
        let plain = secret
            .open(Purpose::SessionTokens, ASSOCIATED_DATA, &sealed)
            .ok()?;
        let pending: Self = serde_json::from_slice(&plain).ok()?;
        let is_same = Secret::new(state.to_owned()) == Secret::new(pending.login.state.clone());
        (is_same && !WallTime::now().has_reached(MillisUtc(pending.expires_ms))).then_some(pending)
    }

    /// The authorization code of a response. Checking `iss` keeps one issuer's code from reaching another (RFC 9207).
    fn code<'a>(&self, response: &'a Params) -> Result<&'a str, Problem> {
        if response.has("iss") && response.get("iss") != self.issuer_url {
            return Err(refused(
                "The response came from another identity provider. Log in again.",
            ));
        }
        if response.has("error") {
            return Err(refused(format!(
                "Your identity provider refused the login ({:.64}). {:.200}",
                response.get("error"),
                response.get("error_description")
            )));
        }
        let code = response.get("code");
        if code.is_empty() || code.len() > MAX_CODE {
            return Err(refused(format!(
                "Your identity provider must send a code of 1 to {MAX_CODE} bytes. Ask an administrator to check its client settings."
            )));
        }
        Ok(code)
    }
}

impl Console {
    /// Sends the browser to an identity provider.
    pub(crate) async fn start_sign_on(
        &self,
        client: ConsoleClient,
        host: Option<Authority>,
        params: &Params,
    ) -> Reply {
        let next = Destination::new(params.get("next"));
        match self
            .redirect_to_issuer(client, host, params.get("issuer"), &next)
            .await
        {
            Ok(reply) => reply,
            Err(problem) => self.login_page(&next, Some(&problem)).await,
        }
    }

    async fn redirect_to_issuer(
        &self,
        client: ConsoleClient,
        host: Option<Authority>,
        name: &str,
        next: &Destination,
    ) -> Result<Reply, Problem> {
        let policy = self.state(false).await?.1;
        let issuer = console_issuer(&*policy, name)?;
        let derived =
            host.map(|host| format!("{}{}/callback", self.origin(client, &host), self.config().path));
        let redirect_uri = issuer.redirect_url.clone().or(derived).ok_or_else(no_host)?;
        let login = Login::new(redirect_uri)?;
        let providers = self.services.providers()?;
        let location = Box::pin(providers.authorization_url(issuer, &login)).await?;
        let pending = PendingLogin {
            issuer: issuer.name.clone(),
            issuer_url: issuer.url.clone(),
            login,
            next: next.as_str().to_owned(),
            expires_ms: SystemClock.now().0 + TIME_LIMIT.as_millis() as u64,
        };
        let cookie = pending.seal(self.secret()?)?;
        self.with_cookie(redirect(&location)?, client, &SIGN_ON, &cookie, TIME_LIMIT)
    }

    /// Handles the identity provider's redirect back to the console.
    pub(crate) async fn finish_sign_on(
        &self,
        client: ConsoleClient,
        headers: &HeaderMap,
        response: &Params,
    ) -> Result<Reply, Problem> {
        let cookie = SIGN_ON.read(headers).unwrap_or_default();
        let Some(pending) = PendingLogin::open(self.secret()?, cookie, response.get("state")) else {
            let problem = refused(
                "This login is older than 15 minutes, or was started in another tab or at another address. Log in again.",
            );
            return Ok(self.login_page(&Destination::default(), Some(&problem)).await);
        };
        let next = Destination::new(&pending.next);
        let reply = match self.redeem(client, &pending, response).await {
            Ok(session) => {
                let token = self.sign_on_token(&session)?;
                let age = Duration::from_millis(session.expires.0.saturating_sub(SystemClock.now().0));
                let reply = self.with_cookie(continue_page(&next)?, client, &SESSION, &token, age)?;
                audit!(INFO, "console.login", client = %client.address, login = %session.credential.access_key, issuer = pending.issuer, user = %session.credential.user, person = session.name.as_str(), "console login");
                reply
            }
            Err(problem) => {
                audit!(WARN, "console.login_failed", client = %client.address, issuer = pending.issuer, reason = problem.message.as_str(), "console login failed");
                self.login_page(&next, Some(&problem)).await
            }
        };
        self.with_cookie(reply, client, &SIGN_ON, "", Duration::ZERO)
    }

    /// Exchanges the authorization code for a session.
    async fn redeem(
        &self,
        client: ConsoleClient,
        pending: &PendingLogin,
        response: &Params,
    ) -> Result<Arc<Session>, Problem> {
        let code = pending.code(response)?;
        if self.sign_ons.is_blocked(client.address) {
            return Err(Problem::new(
                StatusCode::TOO_MANY_REQUESTS,
                "Too many failed logins. Try again in five minutes.",
            ));
        }
        let policy = self.state(false).await?.1;
        let issuer = console_issuer(&*policy, &pending.issuer)?;
        if issuer.url != pending.issuer_url {
            return Err(refused(
                "The identity provider was changed during your login. Log in again.",
            ));
        }
        let providers = self.services.providers()?;
        let identity = Box::pin(providers.finish_login(issuer, &pending.login, code)).await;
        if matches!(identity, Err(OidcError::Invalid(_))) {
            self.sign_ons.fail(client.address);
        }
        let identity = identity?;
        let session = assume_matching_roles(&*policy, issuer, &identity)?;
        Box::pin(people::record(
            &self.stores.parts().metadata,
            &*policy,
            &issuer.name,
            &identity,
            &session,
        ))
        .await;
        Ok(session)
    }
}

fn console_issuer<'a>(policy: &'a dyn AccessPolicy, name: &str) -> Result<&'a IssuerSettings, Problem> {
    oidc_settings(policy)
        .and_then(|settings| settings.issuer(name))
        .filter(|issuer| issuer.client_id.is_some())
        .ok_or_else(|| refused("That identity provider is not enabled for the console. Log in another way."))
}

/// `issuer` and `policy` must be of one snapshot, so that a change of trust since then ends the session.
fn assume_matching_roles(
    policy: &dyn AccessPolicy,
    issuer: &IssuerSettings,
    identity: &Identity,
) -> Result<Arc<Session>, Problem> {
    let roles: Vec<_> = oidc_settings(policy)
        .into_iter()
        .flat_map(|settings| settings.matching_roles(&issuer.name, &identity.claims))
        .filter_map(|role| Some((role.name.clone(), role.stamp?)))
        .collect();
    if roles.is_empty() {
        return Err(refused(format!(
            "Your identity provider knows you as {:.128}, but no role matches your account.{} Ask an administrator for access.",
            identity.display_name(),
            oidc_settings(policy)
                .map(|settings| identity.missing_claims(settings, &issuer.name))
                .unwrap_or_default()
        )));
    }
    let person = WebIdentity {
        issuer_url: &issuer.url,
        subject: &identity.subject,
        roles: &roles,
    };
    let request = SessionRequest {
        name: identity.display_name(),
        lifetime: LIFETIME,
        policy: None,
    };
    Ok(policy.assume_roles(&person, &request)?)
}

/// A redirect would still be part of the identity provider's navigation, and so lack the `Strict` session cookie.
fn continue_page(next: &Destination) -> Result<Reply, Problem> {
    let link = next.link();
    let body = html! {
        main.alone { section.card.empty { (brand()) h1 { "You are logged in" } a.button.primary href=(link) { "Continue" } } }
    };
    let mut reply = document(StatusCode::OK, "Logged in", "", &body);
    let refresh = format!("0; url={link}");
    reply
        .headers_mut()
        .insert(REFRESH, refresh.parse().map_err(Problem::internal)?);
    Ok(reply)
}

fn refused(message: impl ToString) -> Problem {
    Problem::new(StatusCode::FORBIDDEN, message)
}

impl From<OidcError> for Problem {
    fn from(error: OidcError) -> Self {
        match error {
            OidcError::Unavailable(_) => Self::new(
                StatusCode::SERVICE_UNAVAILABLE,
                format!("Your identity provider is unavailable. You can log in another way.\n{error}"),
            ),
            _ => refused(format!("The login could not be verified: {error}")),
        }
    }
}

impl From<SessionError> for Problem {
    fn from(error: SessionError) -> Self {
        match error {
            SessionError::Internal => Self::internal(error),
            _ => refused(error),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(expires_ms: u64) -> PendingLogin {
        PendingLogin {
            issuer: "corp".to_owned(),
            issuer_url: "https://id.invalid".to_owned(),
            login: Login::new("https://console.invalid/ui/callback".to_owned()).unwrap(),
            next: "jobs".to_owned(),
            expires_ms,
        }
    }

    fn secret() -> ClusterSecret {
        let mut bytes = [0; 32];
        getrandom::fill(&mut bytes).unwrap();
        ClusterSecret::new(&bytes).unwrap()
    }

    #[test]
    fn cookie_opens_only_for_its_state_and_cluster() {
        let own = secret();
        let started = pending(u64::MAX);
        let cookie = started.seal(&own).unwrap();
        let state = &started.login.state;
        assert_eq!(PendingLogin::open(&own, &cookie, state).unwrap().next, "jobs");
        assert!(PendingLogin::open(&own, &cookie, "").is_none());
        assert!(PendingLogin::open(&own, &cookie, &pending(0).login.state).is_none());
        assert!(PendingLogin::open(&own, "", state).is_none());
        assert!(PendingLogin::open(&secret(), &cookie, state).is_none());
    }

    #[test]
    fn expired_cookie_is_refused() {
        let own = secret();
        let started = pending(1);
        let cookie = started.seal(&own).unwrap();
        assert!(PendingLogin::open(&own, &cookie, &started.login.state).is_none());
    }

    #[test]
    fn code_must_come_from_the_chosen_issuer() {
        let started = pending(u64::MAX);
        let accepts = |query: &str| started.code(&Params::parse(query.as_bytes()).unwrap()).is_ok();
        assert!(accepts("code=c"));
        assert!(accepts("code=c&iss=https://id.invalid"));
        assert!(!accepts("code=c&iss=https://other.invalid"));
        assert!(!accepts("code=c&error=access_denied"));
        assert!(!accepts("code="));
        assert!(!accepts(&format!("code={}", "c".repeat(MAX_CODE + 1))));
    }
}
