//! The authorization code flow with PKCE.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use http::Request;
use http::header::{AUTHORIZATION, CONTENT_TYPE};
use node_config::IssuerSettings;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use sha2::{Digest, Sha256};

use super::cache::busy;
use super::client::{self, failed_at};
use super::jwt::invalid;
use super::provider::Provider;
use super::{Identity, OidcError, Providers};

const MAX_CODE: usize = 4096;
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// A login in progress. The browser keeps it in a sealed cookie, so any node can finish it.
#[derive(Clone, Serialize, Deserialize)]
pub struct Login {
    /// Ties the provider's redirect to this browser.
    pub state: String,
    /// Ties the identity token to this login.
    pub nonce: String,
    /// The PKCE code verifier.
    pub verifier: String,
    /// Where the provider sends the browser back to.
    pub redirect_uri: String,
}

impl Login {
    /// Starts a login with fresh random values.
    pub fn new(redirect_uri: String) -> Result<Self, OidcError> {
        Ok(Self {
            state: random_text()?,
            nonce: random_text()?,
            verifier: random_text()?,
            redirect_uri,
        })
    }
}

impl Providers {
    /// Where to send the browser.
    pub async fn authorization_url(
        &self,
        issuer: &IssuerSettings,
        login: &Login,
    ) -> Result<String, OidcError> {
        let client_id = client_id(issuer)?;
        let endpoint = self.provider(issuer).endpoint("authorization_endpoint").await?;
        let challenge = BASE64_URL_SAFE_NO_PAD.encode(Sha256::digest(login.verifier.as_bytes()));
        let scope = issuer.scopes.join(" ");
        let query = encode_form(&[
            ("response_type", "code"),
            ("client_id", client_id),
            ("redirect_uri", login.redirect_uri.as_str()),
            ("scope", scope.as_str()),
            ("state", login.state.as_str()),
            ("nonce", login.nonce.as_str()),
            ("code_challenge", challenge.as_str()),
            ("code_challenge_method", "S256"),
        ]);
        let separator = if endpoint.contains('?') { '&' } else { '?' };
        Ok(format!("{endpoint}{separator}{query}"))
    }

    /// Exchanges the code for an ID token and verifies that. The caller must have compared `state`.
    pub async fn finish_login(
        &self,
        issuer: &IssuerSettings,
        login: &Login,
        code: &str,
    ) -> Result<Identity, OidcError> {
        if !(1..=MAX_CODE).contains(&code.len()) {
            return Err(OidcError::Invalid(format!(
                "The authorization code must have 1 to {MAX_CODE} bytes. Log in again."
            )));
        }
        let client_id = client_id(issuer)?;
        let provider = self.provider(issuer);
        let (token, access_token) = exchange(&provider, login, code).await?;
        let mut identity = provider.verify(&token, &[client_id.to_owned()]).await?;
        if identity.claims["nonce"].as_str() != Some(login.nonce.as_str()) {
            return Err(invalid("belongs to another login; log in again"));
        }
        if identity
            .claims
            .get("azp")
            .is_some_and(|party| party.as_str() != Some(client_id))
        {
            return Err(invalid(
                "was issued to another client; check the issuer's client_id",
            ));
        }
        // A failure is logged, and the ID token may have every claim that the roles need.
        if let Ok(Value::Object(more)) = user_info(&provider, &access_token).await
            && more.get("sub") == identity.claims.get("sub")
            && let Some(claims) = identity.claims.as_object_mut()
        {
            let has_other_email = claims
                .get("email")
                .is_some_and(|email| Some(email) != more.get("email"));
            for (name, value) in more
                .into_iter()
                .filter(|(name, _)| name != "email_verified" || !has_other_email)
            {
                claims.entry(name).or_insert(value);
            }
        }
        Ok(identity)
    }
}

/// Null if the issuer has no UserInfo endpoint. Some issuers send groups only there.
async fn user_info(provider: &Arc<Provider>, access_token: &str) -> Result<Value, OidcError> {
    if access_token.is_empty() || provider.discovery().await?["userinfo_endpoint"].is_null() {
        return Ok(Value::Null);
    }
    let url = provider.endpoint("userinfo_endpoint").await?;
    let head = Request::builder().header(AUTHORIZATION, format!("Bearer {access_token}"));
    match client::send(&provider.issuer, &url, head, Default::default()).await? {
        (status, claims) if status.is_success() => Ok(claims),
        (status, _) => Err(failed_at(
            &provider.issuer,
            &url,
            &format!("UserInfo responded with {status}"),
        )),
    }
}

/// Returns the unverified ID token, and the access token.
async fn exchange(
    provider: &Arc<Provider>,
    login: &Login,
    code: &str,
) -> Result<(String, String), OidcError> {
    let _permit = provider.exchanges.try_acquire().map_err(|_| busy())?;
    let issuer = &provider.issuer;
    let client_id = client_id(issuer)?;
    let discovery = provider.discovery().await?;
    let url = provider.endpoint("token_endpoint").await?;
    let mut head = Request::builder()
        .method("POST")
        .header(CONTENT_TYPE, "application/x-www-form-urlencoded");
    let mut fields = vec![
        ("grant_type", "authorization_code"),
        ("code", code),
        ("redirect_uri", login.redirect_uri.as_str()),
        ("code_verifier", login.verifier.as_str()),
    ];
    match &issuer.client_secret {
        Some(secret) if accepts_basic(&discovery) => {
            let pair = format!("{}:{}", encode(client_id), encode(secret.expose()));
            head = head.header(AUTHORIZATION, format!("Basic {}", BASE64_STANDARD.encode(pair)));
        }
        Some(secret) => fields.extend([("client_id", client_id), ("client_secret", secret.expose())]),
        None => fields.push(("client_id", client_id)),
    }
    let (status, response) = client::send(issuer, &url, head, encode_form(&fields).into()).await?;
    let error = response["error"].as_str().unwrap_or("no error code");
    match response["id_token"].as_str() {
        Some(token) if status.is_success() => Ok((
            token.to_owned(),
            response["access_token"].as_str().unwrap_or_default().to_owned(),
        )),
        _ if error == "invalid_grant" => Err(OidcError::Invalid(
            "The identity provider rejected the login as expired or already used. Log in again.".to_owned(),
        )),
        _ => {
            let cause =
                format!("sent no ID token ({status}, {error:.64}); check client_id and client_secret");
            Err(failed_at(issuer, &url, &cause))
        }
    }
}

/// HTTP Basic is the default of OpenID Connect.
fn accepts_basic(discovery: &Value) -> bool {
    let methods = discovery["token_endpoint_auth_methods_supported"].as_array();
    methods.is_none_or(|methods| {
        methods
            .iter()
            .any(|method| method.as_str() == Some("client_secret_basic"))
    })
}

fn client_id(issuer: &IssuerSettings) -> Result<&str, OidcError> {
    issuer.client_id.as_deref().ok_or_else(|| {
        OidcError::Invalid(format!(
            "The issuer {} needs a client_id for console logins.",
            issuer.name
        ))
    })
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

fn encode_form(fields: &[(&str, &str)]) -> String {
    let pairs: Vec<_> = fields
        .iter()
        .map(|(name, value)| format!("{name}={}", encode(value)))
        .collect();
    pairs.join("&")
}

fn random_text() -> Result<String, OidcError> {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).map_err(|error| {
        OidcError::Unavailable(format!("The node's random number generator failed: {error}"))
    })?;
    Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes))
}
