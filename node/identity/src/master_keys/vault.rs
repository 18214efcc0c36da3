//! A Vault client that encrypts, decrypts, reads the Transit key's version and keeps its token valid.

mod lifetime;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::header::{CONTENT_TYPE, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, StatusCode, Uri};
use http_body_util::{BodyExt, Full, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use node_common::chain;
use node_common::https::{self, MAX_REDIRECTS, Trust};
use node_config::{TokenSource, VaultConfig};
use node_crypto::keys::MasterKey;
use node_server::lifecycle::AssembleError;
use node_storage::keys::KeyService;
use raft_types::named_key::KeyName;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use self::lifetime::Lifetime;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE: usize = 1 << 20;
const MAX_ERROR_CHARS: usize = 200;

pub(super) struct Vault {
    name: String,
    config: VaultConfig,
    /// `None` until the first check.
    lifetime: parking_lot::Mutex<Option<Lifetime>>,
    client: Client<https::Connector, Full<Bytes>>,
}

impl Vault {
    pub(super) fn new(config: &VaultConfig) -> Result<Self, String> {
        let trust = Trust::for_url(&config.address, config.ca_cert.as_deref())?;
        let connector = https::connector(trust).map_err(|error| error.to_string())?;
        Ok(Self {
            name: format!("vault:{}/{}", config.mount_path, config.key_name),
            config: config.clone(),
            lifetime: Default::default(),
            // Requests are minutes apart.
            client: Client::builder(TokioExecutor::new())
                .pool_max_idle_per_host(0)
                .build(connector),
        })
    }

    /// Sends a Transit request and returns the response's `data`.
    async fn transit(&self, method: Method, operation: &str, body: Option<Value>) -> Result<Value, String> {
        let VaultConfig {
            mount_path, key_name, ..
        } = &self.config;
        Ok(self
            .call(method, &format!("{mount_path}/{operation}/{key_name}"), body)
            .await?["data"]
            .take())
    }

    /// A token that has expired fails the next request.
    async fn maintain_token(&self) {
        let found = match self.config.token {
            TokenSource::Text(_) => {
                let renewal = self.token_request(Method::POST, "renew-self").await;
                let lookup = self.token_request(Method::GET, "lookup-self").await;
                if lookup["data"]["orphan"] == false && self.lifetime.lock().is_none() {
                    tracing::warn!("the Vault token ends with its parent token; create one with `-orphan`");
                }
                Lifetime::of_renewed(&renewal, &lookup)
            }
            // An agent renews or replaces the token in a file.
            TokenSource::File(_) => Lifetime::of_file(&self.token_request(Method::GET, "lookup-self").await),
        };
        let mut lifetime = self.lifetime.lock();
        *lifetime = Some(found.or(*lifetime).unwrap_or_default());
    }

    /// Returns null on failure: not every token can be renewed or may look itself up.
    async fn token_request(&self, method: Method, operation: &str) -> Value {
        let response = self.call(method, &format!("auth/token/{operation}"), None).await;
        if let Err(error) = &response {
            tracing::debug!(error, "a Vault token request failed");
        }
        response.unwrap_or_default()
    }

    async fn call(&self, method: Method, path: &str, body: Option<Value>) -> Result<Value, String> {
        let url = format!("{}/v1/{path}", self.config.address);
        let shown = format!("{}/v1/{path}", node_common::url_origin(&self.config.address));
        match tokio::time::timeout(TIMEOUT, self.send(method, &url, body)).await {
            Ok(result) => result.map_err(|error| format!("Vault request {shown} failed: {}", chain(&*error))),
            Err(_) => Err(format!(
                "Vault request {shown} got no response within {TIMEOUT:?}"
            )),
        }
    }

    async fn headers(&self) -> Result<HeaderMap, AssembleError> {
        let token = Zeroizing::new(match &self.config.token {
            TokenSource::Text(token) => token.expose().to_owned(),
            TokenSource::File(path) => node_config::read_text(path, node_config::MAX_TOKEN_FILE_BYTES)
                .map_err(|error| format!("cannot read token_file {}: {error}", path.display()))?,
        });
        let mut token = HeaderValue::from_bytes(token.trim().as_bytes())
            .map_err(|_| "the token contains invalid characters")?;
        token.set_sensitive(true);
        let mut headers = HeaderMap::new();
        headers.insert("x-vault-token", token);
        // Vault Agent and Vault Proxy can require this header.
        headers.insert("x-vault-request", HeaderValue::from_static("true"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        headers.insert(USER_AGENT, HeaderValue::from_static(https::USER_AGENT));
        if let Some(namespace) = &self.config.namespace {
            headers.insert(
                "x-vault-namespace",
                HeaderValue::from_bytes(namespace.as_bytes())?,
            );
        }
        Ok(headers)
    }

    /// Follows redirects, with which a standby server points to the active one.
    async fn send(&self, method: Method, url: &str, body: Option<Value>) -> Result<Value, AssembleError> {
        let headers = self.headers().await?;
        let body = body.map_or_else(Bytes::new, |body| Bytes::from(body.to_string()));
        let mut url: Uri = url.parse()?;
        for _ in 0..=MAX_REDIRECTS {
            let mut request = Request::builder()
                .method(&method)
                .uri(&url)
                .body(Full::new(body.clone()))?;
            request.headers_mut().clone_from(&headers);
            let (head, content) = self.client.request(request).await?.into_parts();
            if !matches!(head.status.as_u16(), 301 | 302 | 307 | 308) {
                let content = Limited::new(content, MAX_RESPONSE).collect().await?.to_bytes();
                return Self::decode(head.status, &content);
            }
            url = https::redirect_target(&url, &head.headers)?;
        }
        Err(format!("more than {MAX_REDIRECTS} redirects; check api_addr on the Vault servers").into())
    }

    fn decode(status: StatusCode, body: &[u8]) -> Result<Value, AssembleError> {
        let body: Value = serde_json::from_slice(body).unwrap_or_default();
        if status.is_success() {
            return Ok(body);
        }
        let said = body["errors"][0]
            .as_str()
            .unwrap_or_default()
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ");
        let said: String = said
            .chars()
            .filter(|c| !c.is_control())
            .take(MAX_ERROR_CHARS)
            .collect();
        let remedy = if status == StatusCode::FORBIDDEN {
            "; check the token, its policy and key_name"
        } else {
            ""
        };
        Err(format!("{status}: {said}{remedy}").into())
    }

    fn unexpected(&self, field: &str) -> String {
        format!(
            "the response of {} has no valid {field}; check address and mount_path",
            node_common::url_origin(&self.config.address)
        )
    }
}

impl KeyService for Vault {
    fn name(&self) -> &str {
        &self.name
    }

    fn interval(&self) -> Duration {
        // A reload may bring a token with a shorter lifetime, so the first check is due at once.
        let lifetime = *self.lifetime.lock();
        lifetime.map_or(Duration::ZERO, |lifetime| {
            lifetime.check_interval(self.config.renew_interval)
        })
    }

    fn encrypt<'a>(&'a self, key: &'a MasterKey) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        Box::pin(async {
            let request = json!({"plaintext": BASE64_STANDARD.encode(key.expose())});
            let data = self.transit(Method::POST, "encrypt", Some(request)).await?;
            data["ciphertext"]
                .as_str()
                .map(Into::into)
                .ok_or_else(|| self.unexpected("ciphertext"))
        })
    }

    fn decrypt<'a>(&'a self, sealed: &'a [u8]) -> BoxFuture<'a, Result<MasterKey, String>> {
        Box::pin(async {
            let request = json!({"ciphertext": String::from_utf8_lossy(sealed)});
            let data = self.transit(Method::POST, "decrypt", Some(request)).await?;
            let bytes = data["plaintext"]
                .as_str()
                .and_then(|text| BASE64_STANDARD.decode(text).ok())
                .map(Zeroizing::new);
            let key = bytes.and_then(|bytes| MasterKey::new(bytes.as_slice().try_into().ok()?).ok());
            key.ok_or_else(|| self.unexpected("plaintext"))
        })
    }

    fn with_key(&self, name: &str) -> Result<Arc<dyn KeyService>, String> {
        // The name becomes part of a URL.
        KeyName::new(name).map_err(|error| format!("invalid name of a Transit key: {}", error.rule))?;
        if name.eq_ignore_ascii_case(&self.config.key_name) {
            return Err(format!(
                "Transit key {name} is for the master key; create another one in Vault"
            ));
        }
        Ok(Arc::new(Self {
            name: format!("vault:{}/{name}", self.config.mount_path),
            config: VaultConfig {
                key_name: name.to_owned(),
                ..self.config.clone()
            },
            lifetime: Default::default(),
            client: self.client.clone(),
        }))
    }

    fn check_exists(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            let found = self.transit(Method::GET, "keys", None).await;
            found.map(drop).map_err(|error| {
                let name = &self.config.key_name;
                format!("Transit key {name} must exist, and the token must be allowed to read it: {error}")
            })
        })
    }

    fn credential_problem(&self) -> Option<String> {
        let left = self.lifetime.lock().and_then(Lifetime::expires_in)?;
        let remedy = match self.config.token {
            TokenSource::Text(_) => "cannot be renewed; replace it and reload",
            TokenSource::File(_) => "was not renewed; check the agent that writes token_file",
        };
        Some(format!(
            "its Vault token expires in {} and {remedy}",
            node_common::human::span(left * 1000)
        ))
    }

    fn maintain<'a>(&'a self, sealed: &'a [u8]) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async {
            self.maintain_token().await;
            let latest = self.transit(Method::GET, "keys", None).await?["latest_version"].as_u64();
            let latest = latest.ok_or_else(|| self.unexpected("latest_version"))?;
            // A ciphertext has the form `vault:v3:...`.
            let used = str::from_utf8(sealed)
                .ok()
                .and_then(|text| text.strip_prefix("vault:v")?.split_once(':')?.0.parse().ok());
            Ok(used.is_some_and(|used: u64| used < latest))
        })
    }
}
