//! The OpenID Connect client: verifies the tokens of configured issuers, and runs the code flow for the console.
//!
//! Nothing is fetched before it is needed, and each issuer has its own caches and limits, so an issuer that is down
//! affects only its own users.

mod cache;
mod client;
mod jwt;
mod login;
mod provider;
#[cfg(any(test, feature = "testing"))]
#[allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    reason = "tests fail by panicking"
)]
pub mod test_issuer;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::sync::Arc;

use node_config::IssuerSettings;
use parking_lot::Mutex;
use serde_json::Value;

pub(crate) use self::jwt::claimed_issuer;
pub use self::login::Login;
use self::provider::Provider;

/// More than can be configured. Bounds what removed issuers leave behind.
const MAX_PROVIDERS: usize = 64;

/// This node's cached state of each issuer, by name.
#[derive(Debug, Default)]
pub struct Providers(Mutex<HashMap<String, Arc<Provider>>>);

/// The content of a verified token.
#[derive(Debug)]
pub struct Identity {
    /// The `sub` claim.
    pub subject: String,
    /// All claims.
    pub claims: Value,
}

/// The messages can be shown to anyone: they contain no token and no internal address.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum OidcError {
    /// The login cannot be checked now.
    #[error("{0}")]
    Unavailable(String),
    /// The token or the login is rejected.
    #[error("{0}")]
    Invalid(String),
    /// The token's lifetime has ended.
    #[error("The identity token has expired. Get a new one from the identity provider.")]
    Expired,
}

impl Providers {
    /// Verifies a token that was issued for one of the issuer's `audiences`.
    pub async fn verify(&self, issuer: &IssuerSettings, token: &str) -> Result<Identity, OidcError> {
        self.provider(issuer).verify(token, &issuer.audiences).await
    }

    /// Any change of an issuer's settings discards what was cached for it.
    fn provider(&self, issuer: &IssuerSettings) -> Arc<Provider> {
        let mut providers = self.0.lock();
        if let Some(known) = providers
            .get(&issuer.name)
            .filter(|known| known.issuer == *issuer)
        {
            return Arc::clone(known);
        }
        if providers.len() >= MAX_PROVIDERS {
            providers.clear();
        }
        let provider = Arc::new(Provider::new(issuer.clone()));
        providers.insert(issuer.name.clone(), Arc::clone(&provider));
        provider
    }
}

impl Identity {
    /// A sentence, after a space, for each claim that a role of the issuer tests and this identity lacks.
    pub fn missing_claims(&self, settings: &node_config::OidcSettings, issuer: &str) -> String {
        let explain = |claim: &str| {
            let pointer = format!("/{}", claim.replace('.', "/"));
            if self.claims.pointer(&pointer).is_some() {
                format!(" A role tests the nested claim {claim}, which must be written {pointer}.")
            } else if self.claims["_claim_names"].get(claim).is_some()
                || (claim == "groups" && self.claims["hasgroups"] == true)
            {
                format!(
                    " The issuer has left out the claim {claim} for its size; have it send only the values assigned to this application."
                )
            } else {
                format!(" The token has no claim {claim}; the issuer may need a scope or mapper for it.")
            }
        };
        settings
            .missing_claims(issuer, &self.claims)
            .into_iter()
            .map(explain)
            .collect()
    }

    /// A name for pages and logs. People can often change it, so it never identifies them.
    pub fn display_name(&self) -> &str {
        ["preferred_username", "email", "name"]
            .into_iter()
            .filter_map(|claim| self.claims[claim].as_str())
            .find(|name| !name.is_empty())
            .unwrap_or(&self.subject)
    }
}
