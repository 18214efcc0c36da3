//! Fast path for latency-sensitive gets, heads and puts of whole bodies, bypassing the SDK's orchestrator (ADR 38).
//!
//! Endpoint resolution and request signing still use the SDK.

use std::fmt::Display;
use std::time::SystemTime;

use aws_sdk_s3::config::endpoint::{DefaultResolver, Params, ResolveEndpoint};
use aws_sdk_s3::error::BoxError;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
    UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4::SigningParams;
use aws_smithy_types::body::SdkBody;
use bytes::Bytes;
use http::header::{AsHeaderName, CONTENT_LENGTH, USER_AGENT};
use http::{HeaderMap, HeaderValue, Method, Request, Response};
use http_body_util::{BodyExt, Limited};
use hyper::body::Incoming;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, PercentEncode, utf8_percent_encode};

use super::S3Backend;
use super::access_key::KeySource;
use super::failure::Refusal;
use super::options::{Payload, S3Options};
use crate::error::{Operation, Result};
use crate::key::BackendKey;

/// Maximum size of an error response body to read. S3 errors have a few hundred bytes.
const MAX_REFUSAL: usize = 64 << 10;
/// Some firewalls reject requests without a `User-Agent`.
pub(super) const AGENT: HeaderValue =
    HeaderValue::from_static(concat!("holdfast/", env!("CARGO_PKG_VERSION")));
/// The characters that SigV4 escapes in a path.
pub(super) const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'/')
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// A request for one key.
pub(super) struct Call<'a> {
    pub(super) method: Method,
    pub(super) key: &'a BackendKey,
    /// Headers without a value are omitted.
    pub(super) headers: &'a [(&'static str, Option<&'a str>)],
    pub(super) body: Bytes,
}

/// Builds and signs the requests for one bucket.
#[derive(Debug, Clone)]
pub(super) struct Signer {
    /// The bucket's URL, without a trailing slash.
    bucket: String,
    service: String,
    region: String,
    payload: Payload,
    keys: KeySource,
}

impl Signer {
    /// Resolves the endpoint once with the SDK's rules, which the SDK would evaluate for every request.
    pub(super) async fn new(options: &S3Options, keys: KeySource) -> Result<Self, BoxError> {
        let params = Params::builder()
            .endpoint(options.endpoint.url(options.endpoint.scheme()))
            .region(&options.region)
            .set_bucket((!options.bucket.is_empty()).then(|| options.bucket.clone()))
            .force_path_style(options.is_path_style())
            .disable_s3_express_session_auth(true)
            .build()?;
        let resolver = DefaultResolver::new();
        let endpoint = ResolveEndpoint::resolve_endpoint(&resolver, &params).await?;
        let scheme = endpoint
            .auth_schemes()
            .iter()
            .find(|scheme| scheme.name() == "sigv4");
        let told = |name| scheme?.get(name)?.as_string();
        Ok(Self {
            bucket: endpoint.url().trim_end_matches('/').to_owned(),
            service: told("signingName").unwrap_or("s3").to_owned(),
            region: told("signingRegion").unwrap_or(&options.region).to_owned(),
            payload: options.payload,
            keys,
        })
    }

    /// A signer with the same credentials.
    pub(super) async fn for_bucket(&self, options: &S3Options) -> Result<Self, BoxError> {
        Self::new(options, self.keys.clone()).await
    }

    pub(super) async fn request(&self, call: Call<'_>) -> Result<Request<SdkBody>, BoxError> {
        self.sign(call.method, escaped(call.key), call.headers, call.body)
            .await
    }

    /// `target` is an encoded key, which a query may follow.
    pub(super) async fn sign(
        &self,
        method: Method,
        target: impl Display,
        headers: &[(&'static str, Option<&str>)],
        content: Bytes,
    ) -> Result<Request<SdkBody>, BoxError> {
        let identity = self.keys.credentials().await?.into();
        let url = format!("{}/{target}", self.bucket);
        let headers = || {
            headers
                .iter()
                .filter_map(|(name, value)| Some((*name, (*value)?)))
        };
        let body = match self.payload {
            Payload::Unsigned if method == Method::PUT => SignableBody::UnsignedPayload,
            _ => SignableBody::Bytes(&content),
        };
        let params = SigningParams::builder()
            .identity(&identity)
            .name(&self.service)
            .region(&self.region)
            .time(SystemTime::now())
            .settings(settings())
            .build()?;
        let signable = SignableRequest::new(method.as_str(), url.as_str(), headers(), body)?;
        let (signature, _) = sign(signable, &params.into())?.into_parts();

        let mut request = Request::builder().uri(&url).header(USER_AGENT, AGENT);
        if method == Method::PUT {
            // hyper names no length for an empty body, and S3 answers that with 411.
            request = request.header(CONTENT_LENGTH, content.len());
        }
        let request = headers().fold(request, |request, (name, value)| request.header(name, value));
        let mut request = request.method(method).body(SdkBody::from(content))?;
        signature.apply_to_request_http1x(&mut request);
        Ok(request)
    }
}

impl S3Backend {
    /// Sends a request and returns a successful response with its body unread.
    pub(super) async fn call(&self, operation: Operation, call: Call<'_>) -> Result<Response<Incoming>> {
        let request = self.signer.request(call).await;
        let request = request.map_err(|cause| self.unanswered(operation, cause).unsent())?;
        self.send_signed(operation, request).await
    }

    pub(super) async fn send_signed(
        &self,
        operation: Operation,
        request: Request<SdkBody>,
    ) -> Result<Response<Incoming>> {
        let response = self.connector.send(request).await;
        let response = response.map_err(|cause| self.unanswered(operation, cause.into()))?;
        if response.status().is_success() {
            return Ok(response);
        }
        let (head, body) = response.into_parts();
        let refusal = Refusal::read(&head, &self.words(operation, body).await?);
        Err(self.refused(operation, refusal))
    }

    /// Sends a request and returns only the response headers.
    pub(super) async fn call_for_headers(&self, operation: Operation, call: Call<'_>) -> Result<HeaderMap> {
        let charged = (operation, Some(call.key), call.body.len() as u64);
        let answered = async {
            let (head, body) = self.call(operation, call).await?.into_parts();
            // S3 may fail after it has sent a 200.
            let refusal = Refusal::read(&head, &self.words(operation, body).await?);
            if refusal.code.is_empty() {
                return Ok(head.headers);
            }
            Err(self.refused(operation, refusal))
        };
        let answered = self.tab.send(charged, Box::pin(answered));
        let Some(deadline) = self.deadline else {
            return answered.await;
        };
        let answered = tokio::time::timeout(deadline, answered).await;
        answered.map_err(|cause| self.unanswered(operation, cause.into()))?
    }

    async fn words(&self, operation: Operation, body: Incoming) -> Result<Bytes> {
        let words = Limited::new(body, MAX_REFUSAL).collect().await;
        Ok(words
            .map_err(|cause| self.unanswered(operation, cause))?
            .to_bytes())
    }
}

/// The signing settings in which S3 differs from other AWS services.
pub(super) fn settings() -> SigningSettings {
    let mut settings = SigningSettings::default();
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    settings
}

/// Percent-encodes a key for a URL.
pub(super) fn escaped(key: &BackendKey) -> PercentEncode<'_> {
    utf8_percent_encode(key.as_str(), ESCAPED)
}

/// A response header, if it is present and valid text.
pub(super) fn header(headers: &HeaderMap, name: impl AsHeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}
