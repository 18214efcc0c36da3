//! Signs and sends arbitrary S3 requests to a provider account.

use std::sync::Arc;
use std::time::Duration;

use aws_sdk_s3::error::BoxError;
use aws_sigv4::http_request::{SignableBody, SignableRequest, sign};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_types::body::SdkBody;
use bytes::Bytes;
use http::header::USER_AGENT;
use http::{HeaderMap, Method, Request, Response};
use hyper::body::Incoming;

use super::connector::{Connector, system_roots};
use super::direct::{AGENT, settings};
use super::{Endpoint, KeySource};
use crate::https::Trust;

/// Prefixes of the headers that are signed. A provider's own proxies may rewrite others, such as `Accept-Encoding`.
const SIGNED: &[&str] = &[
    "cache-control",
    "content-",
    "expires",
    "if-",
    "range",
    "x-amz-",
    "x-goog-",
];

/// A provider account with its own connection pool. Buckets are addressed in path style.
#[derive(Debug)]
pub struct Account {
    url: String,
    host: String,
    region: String,
    keys: KeySource,
    connector: Connector,
}

impl Account {
    /// Sends no request yet. `timeout` bounds how long the provider may leave sent bytes unacknowledged.
    ///
    /// # Errors
    /// The endpoint uses TLS and this machine has no trusted CA certificates.
    pub async fn open(
        endpoint: &Endpoint,
        region: &str,
        keys: KeySource,
        timeout: Duration,
    ) -> Result<Self, BoxError> {
        let roots = if endpoint.is_plain() {
            Arc::new(Trust::empty())
        } else {
            system_roots().await?
        };
        Ok(Self {
            url: endpoint.url(endpoint.scheme()),
            host: endpoint.host().to_owned(),
            region: region.to_owned(),
            keys,
            connector: Connector::new(Some(endpoint.scheme().clone()), roots, timeout)?,
        })
    }

    /// The host name and credentials, which must not be shown to clients.
    pub async fn private_strings(&self) -> Vec<String> {
        let mut strings = vec![self.host.clone()];
        if let Ok(credentials) = self.keys.credentials().await {
            strings.push(credentials.access_key_id().to_owned());
            strings.extend(credentials.session_token().map(str::to_owned));
        }
        strings
    }

    /// Sends a request to `target`, an encoded path without its leading slash and a query. The payload is unsigned,
    /// and framed as `x-amz-content-sha256` says if `headers` has that. A CORS preflight is sent without a signature.
    ///
    /// # Errors
    /// There is no response.
    pub async fn send<B>(
        &self,
        method: Method,
        target: &str,
        mut headers: HeaderMap,
        body: B,
    ) -> Result<Response<Incoming>, BoxError>
    where
        B: http_body::Body<Data = Bytes, Error: Into<BoxError>> + Send + Sync + 'static,
    {
        let identity = self.keys.credentials().await?.into();
        let url = format!("{}{target}", self.url);
        let payload = match headers.remove("x-amz-content-sha256") {
            Some(framing) => SignableBody::Precomputed(framing.to_str()?.to_owned()),
            None => SignableBody::UnsignedPayload,
        };
        let params = SigningParams::builder()
            .identity(&identity)
            .name("s3")
            .region(&self.region)
            .time(raft_time::wall())
            .settings(settings())
            .build()?;
        let signed = headers
            .iter()
            .filter(|(name, _)| SIGNED.iter().any(|prefix| name.as_str().starts_with(prefix)))
            .filter_map(|(name, value)| Some((name.as_str(), str::from_utf8(value.as_bytes()).ok()?)));
        let (signature, _) = sign(
            SignableRequest::new(method.as_str(), &url, signed, payload)?,
            &params.into(),
        )?
        .into_parts();
        let mut request = Request::builder()
            .method(method)
            .uri(url)
            .body(SdkBody::from_body_1_x(body))?;
        headers.insert(USER_AGENT, AGENT);
        *request.headers_mut() = headers;
        if request.method() != Method::OPTIONS {
            signature.apply_to_request_http1x(&mut request);
        }
        self.connector.send(request).await
    }
}
