//! S3 backend options: bucket location and provider-specific request settings.

use std::net::IpAddr;
use std::str::FromStr;

use http::Uri;
use http::uri::{Authority, Scheme};

use crate::key::KeyPrefix;

/// The options of an S3 backend, except for its credentials.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct S3Options {
    /// The provider's endpoint.
    pub endpoint: Endpoint,
    /// The region used for signing.
    pub region: String,
    /// The bucket; it must exist. Empty for a remote that stands for a whole account.
    pub bucket: String,
    /// The prefix that callers add to every key. The probe uses it for its own keys too.
    pub prefix: KeyPrefix,
    /// The bucket addressing style.
    pub addressing: Addressing,
    /// Whether signatures cover bodies.
    pub payload: Payload,
    /// Whether checksums may be sent.
    pub checksums: Checksums,
    /// Whether to send the SDK's own headers.
    pub sdk_headers: SdkHeaders,
}

impl S3Options {
    /// The most widely supported options, for plain objects in any bucket at an endpoint.
    pub fn of_account(endpoint: Endpoint) -> Self {
        Self {
            endpoint,
            region: "us-east-1".to_owned(),
            bucket: String::new(),
            prefix: KeyPrefix::root(),
            addressing: Addressing::Path,
            payload: Payload::Unsigned,
            checksums: Checksums::Disabled,
            sdk_headers: SdkHeaders::Stripped,
        }
    }

    /// A bucket name with a dot needs path style, because no wildcard certificate covers its host name. The SDK handles
    /// this only for `https`.
    pub(super) fn is_path_style(&self) -> bool {
        self.addressing == Addressing::Path || self.bucket.contains('.')
    }
}

/// The bucket addressing style.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Addressing {
    /// Virtual-hosted style, if the bucket name and the endpoint allow it.
    VirtualHost,
    /// Path style.
    Path,
}

/// Whether signatures cover bodies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Payload {
    /// Bodies are signed. Streamed bodies are signed chunk by chunk, which requires trailer support.
    Signed,
    /// Bodies are not signed, which saves a SHA-256 pass.
    Unsigned,
}

/// Whether checksums may be sent.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Checksums {
    /// Send checksums if the probe finds that the provider verifies them.
    Probed,
    /// Never send checksums, even in the probe.
    Disabled,
}

/// Whether to send the headers and the query parameter that the SDK adds for its own use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SdkHeaders {
    /// They are sent.
    Kept,
    /// They are removed, for providers that reject them.
    Stripped,
}

/// A provider's URL. The scheme must be explicit; there is no fallback to plain HTTP.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Endpoint {
    scheme: Scheme,
    authority: Authority,
    path: String,
}

/// An invalid [`Endpoint`]. The error omits the input, which may contain a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error(
    "must be a URL such as https://s3.example.com, without user info or query; use http:// for plain HTTP"
)]
pub struct InvalidEndpoint;

impl Endpoint {
    /// Whether the endpoint uses plain HTTP.
    pub fn is_plain(&self) -> bool {
        self.scheme == Scheme::HTTP
    }

    /// The host name or IP address.
    pub fn host(&self) -> &str {
        self.authority.host()
    }

    /// Whether the host is `localhost` or a loopback address.
    pub fn is_loopback(&self) -> bool {
        let host = self.authority.host().trim_matches(['[', ']']);
        host == "localhost" || host.parse().is_ok_and(|address: IpAddr| address.is_loopback())
    }

    /// Host, port and path, spelled alike for URLs that are known to reach the same buckets.
    pub fn canonical(&self) -> String {
        let host = self.host().to_ascii_lowercase();
        let host = match host.trim_end_matches('.') {
            "127.0.0.1" | "[::1]" => "localhost",
            host if host.starts_with("s3") && host.ends_with(".amazonaws.com") => "s3.amazonaws.com",
            host => host,
        };
        match self.authority.port_u16() {
            Some(port) => format!("{host}:{port}{}", self.path),
            None => format!("{host}{}", self.path),
        }
    }

    /// The URL without its path.
    pub fn origin(&self) -> String {
        format!("{}://{}", self.scheme, self.authority)
    }

    pub(super) fn scheme(&self) -> &Scheme {
        &self.scheme
    }

    /// The endpoint's URL with `scheme` in place of its own.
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
