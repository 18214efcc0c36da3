//! A client for the four Vault requests that Holdfast makes: encrypt, decrypt, read the key and renew the token.

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use http::{HeaderValue, Method, Request};
use http_body_util::{BodyExt, Full, Limited};
use hyper_rustls::{HttpsConnector, HttpsConnectorBuilder};
use hyper_util::client::legacy::Client;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioExecutor;
use node_crypto::keys::MasterKey;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject;
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};
use zeroize::Zeroizing;

use crate::config::{TokenSource, VaultConfig};
use crate::keys::KeyService;
use crate::lifecycle::{AssembleError, chain};

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE: usize = 1 << 20;
const MAX_ERROR_CHARS: usize = 200;
/// Seconds before its expiry from which a token is reported.
const TOKEN_NOTICE: u64 = 14 * 86_400;

pub(super) struct Vault {
    name: String,
    config: VaultConfig,
    /// Seconds that the token had left at the last check, if renewals do not extend it.
    final_ttl: parking_lot::Mutex<Option<u64>>,
    client: Client<HttpsConnector<HttpConnector>, Full<Bytes>>,
}

impl Vault {
    pub(super) fn new(config: &VaultConfig) -> Result<Self, String> {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(match &config.ca_cert {
            Some(path) => CertificateDer::pem_file_iter(path)
                .and_then(Iterator::collect)
                .map_err(|error| format!("cannot read ca_cert {}: {error}", path.display()))?,
            None => rustls_native_certs::load_native_certs().certs,
        });
        let tls =
            ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()));
        let tls = tls
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?;
        let tls = tls.with_root_certificates(roots).with_no_client_auth();
        let connector = HttpsConnectorBuilder::new()
            .with_tls_config(tls)
            .https_or_http()
            .enable_http1()
            .build();
        Ok(Self {
            name: format!("vault:{}/{}", config.mount_path, config.key_name),
            config: config.clone(),
            final_ttl: Default::default(),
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
    async fn renew_token(&self) {
        let renewal = self.call(Method::POST, "auth/token/renew-self", None).await;
        if let Err(error) = &renewal {
            tracing::debug!(error, "the Vault token was not renewed");
        }
        let token = self
            .call(Method::GET, "auth/token/lookup-self", None)
            .await
            .unwrap_or_default();
        // A renewal restores the initial TTL until the token approaches its maximum.
        let initial = token["data"]["creation_ttl"].as_u64().unwrap_or(0);
        let left = token["data"]["ttl"].as_u64().filter(|ttl| *ttl > 0);
        *self.final_ttl.lock() = left.filter(|left| renewal.is_err() || *left < initial / 2);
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

    async fn send(&self, method: Method, url: &str, body: Option<Value>) -> Result<Value, AssembleError> {
        let token = Zeroizing::new(match &self.config.token {
            TokenSource::Text(token) => token.expose().to_owned(),
            TokenSource::File(path) => tokio::fs::read_to_string(path)
                .await
                .map_err(|error| format!("cannot read token_file {}: {error}", path.display()))?,
        });
        let mut token =
            HeaderValue::try_from(token.trim()).map_err(|_| "the token contains invalid characters")?;
        token.set_sensitive(true);
        let mut request = Request::builder()
            .method(method)
            .uri(url)
            .header("x-vault-token", token);
        if let Some(namespace) = &self.config.namespace {
            request = request.header("x-vault-namespace", namespace);
        }
        let body = body.map_or_else(Full::default, |body| body.to_string().into());
        let (head, body) = self.client.request(request.body(body)?).await?.into_parts();
        let body = Limited::new(body, MAX_RESPONSE).collect().await?.to_bytes();
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        if head.status.is_success() {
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
        let remedy = if head.status == http::StatusCode::FORBIDDEN {
            "; check the token, its policy and key_name"
        } else {
            ""
        };
        Err(format!("{}: {said}{remedy}", head.status).into())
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
        self.config.renew_interval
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

    fn credential_problem(&self) -> Option<String> {
        let left = self.final_ttl.lock().filter(|left| *left < TOKEN_NOTICE)?;
        Some(format!(
            "its Vault token expires in {} and cannot be renewed; replace it and reload",
            crate::human::span(left * 1000)
        ))
    }

    fn maintain<'a>(&'a self, sealed: &'a [u8]) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async {
            // An agent replaces the token in a file.
            if matches!(self.config.token, TokenSource::Text(_)) {
                self.renew_token().await;
            }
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
