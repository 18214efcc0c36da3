//! What policy conditions know of a request's sender, beyond its [`Connection`](super::Connection).

use std::time::Duration;

use http::header::{REFERER, USER_AGENT};
use http::{Extensions, HeaderMap, HeaderValue};

/// The sender of a request.
#[derive(Debug, Clone, Default)]
pub struct Client {
    /// The `Referer` header.
    pub referer: Option<HeaderValue>,
    /// The `User-Agent` header.
    pub user_agent: Option<HeaderValue>,
    /// `None` unless the client's TLS connection ends at this node.
    pub tls_version: Option<TlsVersion>,
    /// `None` for an anonymous request.
    pub auth_type: Option<AuthType>,
    /// The time since the request was signed. `None` for a URL or form with Signature Version 2.
    pub signature_age: Option<Duration>,
}

/// The TLS version of a connection. The listener adds it to a request's extensions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsVersion {
    /// TLS 1.2.
    V1_2,
    /// TLS 1.3.
    V1_3,
}

/// Where a request carries its proof of identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthType {
    /// In a header: a signed request or a console session.
    Header,
    /// In the URL: a presigned request or a share link.
    Query,
    /// In the fields of a form.
    Form,
}

impl Client {
    /// The sender of an HTTP request that is not authenticated yet.
    #[must_use]
    pub fn of(headers: &HeaderMap, extensions: &Extensions) -> Self {
        Self {
            referer: headers.get(REFERER).cloned(),
            user_agent: headers.get(USER_AGENT).cloned(),
            tls_version: extensions.get().copied(),
            ..Self::default()
        }
    }
}
