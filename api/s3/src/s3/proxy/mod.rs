//! The front end of pass-through buckets, whose provider holds the names and the bytes.
//!
//! [`ProxyService`] authenticates a request, authorizes it, and hands it to a [`Provider`] as a [`Forward`]. The
//! provider builds its URL from the decoded bucket and key that were authorized, never from the client's URL.

mod access;
pub mod document;
mod headers;
mod listing;
mod location;
mod service;
mod upload;

use std::borrow::Cow;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use http::{HeaderMap, Method};

pub use access::is_reachable;
pub use service::{ProxyAnswer, ProxyConfig, ProxyService};

use super::code::ErrorCode;
use super::error::S3Error;
use super::request::RangeSpec;
use crate::port::{ByteRange, Credential};

/// The largest XML response that is buffered. A page of the longest keys needs a third of this.
pub const MAX_DOCUMENT: usize = 16 << 20;

/// Who may do what.
pub trait Users: Send + Sync + 'static {
    /// Called before each request is authenticated. Fails if the permissions are too old and cannot be updated.
    fn refresh(&self) -> BoxFuture<'_, Result<(), crate::port::Error>> {
        Box::pin(std::future::ready(Ok(())))
    }

    /// The credential of an access key.
    fn credential(&self, access_key: &str) -> Option<Arc<Credential>>;

    /// Whether the user may use a bucket.
    fn may_use(&self, credential: &Credential, bucket: &str) -> bool;

    /// Whether the user may change who else has access, and bypass governance retention.
    fn is_access_admin(&self, credential: &Credential) -> bool;
}

/// Executes authorized requests.
pub trait Provider: Send + Sync + 'static {
    /// Returns the provider's response, which may be an S3 error.
    fn send(&self, request: Forward) -> BoxFuture<'_, Result<Response, Failure>>;

    /// Whether the bytes that are stored are the client's, so that its checksums apply to them.
    fn stores_plaintext(&self) -> bool {
        true
    }
}

/// A provider's response.
pub type Response = http::Response<Body>;

/// An authorized request without the client's signature. All names are decoded.
#[derive(Default)]
pub struct Forward {
    /// The method.
    pub method: Method,
    /// The bucket; empty for ListBuckets.
    pub bucket: String,
    /// The key; empty for a bucket operation.
    pub key: String,
    /// The query parameters.
    pub query: Vec<(String, String)>,
    /// The headers, without `x-amz-copy-source`.
    pub headers: HeaderMap,
    /// The source of a copy, as a GET.
    pub source: Option<Box<Forward>>,
    /// The body. It ends with an error before its last byte if it fails verification.
    pub body: Body,
}

impl Forward {
    /// A request without query, headers and body.
    pub fn new(method: Method, bucket: &str, key: &str) -> Self {
        Self {
            method,
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            ..Self::default()
        }
    }

    /// The value of a query parameter.
    pub fn parameter(&self, name: &str) -> Option<&str> {
        self.query
            .iter()
            .find(|(known, _)| known == name)
            .map(|(_, value)| value.as_str())
    }
}

/// A streamed body.
pub struct Body {
    /// Known for every request body.
    pub length: Option<u64>,
    /// The bytes.
    pub stream: BoxStream<'static, Result<Bytes, Failure>>,
}

impl Body {
    /// Reads the body into memory.
    ///
    /// # Errors
    /// It breaks off, or is longer than `limit`.
    pub async fn collect(mut self, limit: usize) -> Result<BytesMut, Failure> {
        let mut all = BytesMut::with_capacity(self.length.unwrap_or(0).min(limit as u64) as usize);
        while let Some(bytes) = self.stream.try_next().await? {
            if all.len() + bytes.len() > limit {
                return Err(Failure::new(
                    ErrorCode::InternalError,
                    "The provider's response is too long.",
                ));
            }
            all.extend_from_slice(&bytes);
        }
        Ok(all)
    }

    /// Reads an XML document of up to [`MAX_DOCUMENT`] bytes.
    ///
    /// # Errors
    /// As for [`collect`](Self::collect), or it is not UTF-8.
    pub async fn text(self) -> Result<String, Failure> {
        String::from_utf8(self.collect(MAX_DOCUMENT).await?.into()).map_err(|_| document::MALFORMED)
    }
}

impl<B: Into<Bytes>> From<B> for Body {
    fn from(bytes: B) -> Self {
        let bytes = bytes.into();
        Self {
            length: Some(bytes.len() as u64),
            stream: stream::iter((!bytes.is_empty()).then_some(Ok(bytes))).boxed(),
        }
    }
}

impl Default for Body {
    fn default() -> Self {
        Bytes::new().into()
    }
}

/// An error that Holdfast reports itself.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    code: ErrorCode,
    message: Cow<'static, str>,
}

impl Failure {
    /// A failure with a message for the client.
    pub const fn new(code: ErrorCode, message: &'static str) -> Self {
        Self {
            code,
            message: Cow::Borrowed(message),
        }
    }
}

impl From<ErrorCode> for Failure {
    fn from(code: ErrorCode) -> Self {
        Self::new(code, code.message())
    }
}

impl From<Failure> for S3Error {
    fn from(failure: Failure) -> Self {
        Self::with_message(failure.code, failure.message)
    }
}

/// The bytes that a `Range` header selects of `size` bytes; `None` if S3 ignores the header.
///
/// # Errors
/// The range lies beyond the end.
pub fn resolve_range(header: &str, size: u64) -> Result<Option<ByteRange>, Failure> {
    let range = RangeSpec::parse(header).map(|range| range.resolve(size));
    range.transpose().map_err(|_| ErrorCode::InvalidRange.into())
}
