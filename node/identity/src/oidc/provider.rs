//! The discovery document and the key set of one issuer.

use std::sync::Arc;

use node_config::IssuerSettings;
use serde_json::Value;
use tokio::sync::Semaphore;

use super::cache::{Cache, MAX_WAITING};
use super::client::{self, failed_at, unavailable};
use super::jwt::{KeySet, Token};
use super::{Identity, OidcError};

#[derive(Debug)]
pub(super) struct Provider {
    pub(super) issuer: IssuerSettings,
    /// Limits concurrent code exchanges.
    pub(super) exchanges: Semaphore,
    discovery: Arc<Cache<Value>>,
    keys: Arc<Cache<KeySet>>,
}

impl Provider {
    pub(super) fn new(issuer: IssuerSettings) -> Self {
        Self {
            issuer,
            exchanges: Semaphore::new(MAX_WAITING),
            discovery: Cache::new(),
            keys: Cache::new(),
        }
    }

    pub(super) async fn verify(
        self: &Arc<Self>,
        token: &str,
        audiences: &[String],
    ) -> Result<Identity, OidcError> {
        let token = Token::parse(token)?;
        let has_key = |keys: &KeySet| keys.has_key_for(&token);
        let keys = self
            .keys
            .get(&has_key, Box::pin(Arc::clone(self).fetch_keys()))
            .await?;
        keys.verify(&token, &self.issuer.url, audiences)
    }

    pub(super) async fn discovery(self: &Arc<Self>) -> Result<Arc<Value>, OidcError> {
        let any = |_: &Value| true;
        self.discovery
            .get(&any, Box::pin(Arc::clone(self).fetch_discovery()))
            .await
    }

    /// The URL in a field of the discovery document.
    pub(super) async fn endpoint(self: &Arc<Self>, field: &str) -> Result<String, OidcError> {
        let discovery = self.discovery().await?;
        let url = discovery[field].as_str().unwrap_or_default();
        if !client::is_secure(&self.issuer.url, url) {
            let cause = format!("{field} in its discovery document must be an https URL");
            return Err(failed_at(&self.issuer, url, &cause));
        }
        Ok(url.to_owned())
    }

    async fn fetch_discovery(self: Arc<Self>) -> Result<Value, OidcError> {
        let expected = self.issuer.url.as_str();
        let url = format!(
            "{}/.well-known/openid-configuration",
            expected.trim_end_matches('/')
        );
        let document = client::get(&self.issuer, &url).await?;
        let named = document["issuer"].as_str().unwrap_or_default();
        if named != expected {
            let cause = format!(
                "it calls itself `{named:.200}`, but its url is set to `{expected}`; they must be equal"
            );
            return Err(unavailable(&self.issuer, &cause));
        }
        Ok(document)
    }

    async fn fetch_keys(self: Arc<Self>) -> Result<KeySet, OidcError> {
        let url = match &self.issuer.jwks_url {
            Some(url) => url.clone(),
            None => self.endpoint("jwks_uri").await?,
        };
        let document = client::get(&self.issuer, &url).await?;
        KeySet::parse(&document)
            .map_err(|cause| failed_at(&self.issuer, &url, &format!("its key set: {cause}")))
    }
}
