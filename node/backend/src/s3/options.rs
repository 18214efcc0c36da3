//! S3 backend options: bucket location and provider-specific request settings.

use std::net::IpAddr;
use std::str::FromStr;

use http::Uri;
use http::uri::{Authority, Scheme};

use crate::key::KeyPrefix;

/// Everything about a bucket but the key to it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct S3Options {
    /// Where the provider listens.
    pub endpoint: Endpoint,
    /// The region that signatures name.
    pub region: String,
    /// The bucket; it must exist.
    pub bucket: String,
    /// What callers put before every key, and the probe before its own.
    pub prefix: KeyPrefix,
    /// Where a request names the bucket.
    pub addressing: Addressing,
    /// Whether signatures cover bodies.
    pub payload: Payload,
    /// Whether checksums may be sent.
    pub checksums: Checksums,
    /// Whether the SDK may speak of itself.
    pub sdk_headers: SdkHeaders,
}

impl S3Options {
    /// No wildcard certificate covers the host of a bucket with a dot. The SDK knows that, but only under `https`, and
    /// the scheme that it is told is not always that of the endpoint.
    pub(super) fn is_path_style(&self) -> bool {
        self.addressing == Addressing::Path || self.bucket.contains('.')
    }
}

/// Where a request names the bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Addressing {
    /// In the name of the host, where bucket and endpoint allow that.
    VirtualHost,
    /// In the path.
    Path,
}

/// Whether signatures cover bodies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Payload {
    /// They do; a streamed one chunk by chunk, which needs a provider that takes trailers.
    Signed,
    /// They do not, which saves a pass of SHA-256.
    Unsigned,
}

/// Whether checksums may be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checksums {
    /// Where the probe finds that they are checked.
    Probed,
    /// Never, not by the probe either.
    Disabled,
}

/// What becomes of the headers and the parameter by which the SDK speaks of itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SdkHeaders {
    /// They are sent.
    Kept,
    /// They are removed, for providers that stumble over them.
    Stripped,
}

/// The URL of a provider. Its scheme is always spelled out: nothing falls back to plain HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    scheme: Scheme,
    authority: Authority,
    path: String,
}

/// A text that is no [`Endpoint`]. It is not repeated, since it may hold a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "must be a URL such as https://s3.example.com, without user info or query; use http:// for plain HTTP"
)]
pub struct InvalidEndpoint;

impl Endpoint {
    /// Whether it is spoken to without TLS.
    pub fn is_plain(&self) -> bool {
        self.scheme == Scheme::HTTP
    }

    /// The name or address of its server.
    pub fn host(&self) -> &str {
        self.authority.host()
    }

    /// Whether it is on this machine.
    pub fn is_loopback(&self) -> bool {
        let host = self.authority.host().trim_matches(['[', ']']);
        host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }

    pub(super) fn scheme(&self) -> &Scheme {
        &self.scheme
    }

    /// The same place under another scheme.
    pub(super) fn url(&self, scheme: &Scheme) -> String {
        // The SDK appends the bucket to a path as it is.
        format!("{scheme}://{}{}/", self.authority, self.path)
    }
}

impl FromStr for Endpoint {
    type Err = InvalidEndpoint;

    fn from_str(text: &str) -> Result<Self, InvalidEndpoint> {
        let uri: Uri = text.parse().map_err(|_| InvalidEndpoint)?;
        let (scheme, usual_port) = match uri.scheme_str() {
            Some("https") => (Scheme::HTTPS, 443),
            Some("http") => (Scheme::HTTP, 80),
            _ => return Err(InvalidEndpoint),
        };
        let authority = uri.authority().ok_or(InvalidEndpoint)?;
        let host = authority.host();
        if host.is_empty() || text.contains(['@', '?', '#']) {
            return Err(InvalidEndpoint);
        }
        let authority = match authority.port_u16() {
            Some(port) if port == usual_port => host.parse().map_err(|_| InvalidEndpoint)?,
            None if authority.as_str() != host => return Err(InvalidEndpoint),
            _ => authority.clone(),
        };
        Ok(Self {
            scheme,
            authority,
            path: uri.path().trim_end_matches('/').to_owned(),
        })
    }
}
